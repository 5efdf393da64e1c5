//! Command line grammar, compatible with kubectl: one struct per verb.

mod refused;
mod templates;

use std::ffi::OsString;

use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::{flags::Connection, verb};

const HELP: manual::Help = manual::Help {
    groups: &[
        ("Basic commands", "get apply create delete edit run expose"),
        ("Troubleshooting and recovery", "why undo history doctor describe logs events exec top"),
        ("Deployment", "plan diff rollout scale autoscale set wait"),
        (
            "Cluster management",
            "status ui cluster cluster-info upgrade cordon uncordon drain taint image volume certificate notify migrate",
        ),
        ("Debugging", "debug attach port-forward cp auth support-bundle"),
        ("Advanced commands", "label annotate patch replace"),
    ],
    common_flags: "image dry-run atomic wait timeout at host port target-port type name env rm restart command tail since \
                   deleted all force server-side prune sort-by show-labels field-selector target copy-to profile",
};

/// Manage a Forestay (Kubernetes) cluster.
#[derive(Debug, Parser)]
#[command(name = "stay", max_term_width = 110, args_override_self = true)]
pub struct Args {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub verb: Verb,
}

/// Parses a command line. The last occurrence of a flag wins, so that flags of shell aliases can be overridden.
///
/// # Errors
/// For invalid command lines and requests for help; the error prints itself.
pub fn parse(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<Args, clap::Error> {
    let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
    let shown = || own_flags_only(grammar());
    let with_help = HELP.grammar_for(&words, shown).unwrap_or_else(shown);
    let matches = templates::with_values(with_help, &words).try_get_matches_from(&words);
    let matches = matches.map_err(|error| refused::explain(error, &grammar(), &words))?;
    let mut args = Args::from_arg_matches(&matches)?;
    if let Verb::Config(config) = &mut args.verb
        && matches.value_source("insecure_skip_tls_verify") == Some(clap::parser::ValueSource::CommandLine)
    {
        config.insecure = Some(args.connection.insecure_skip_tls_verify);
    }
    if matches!(&args.verb, Verb::Create(create) if create.binds_users()) {
        // Here `--user` is a subject of the binding, not a user of the kubeconfig.
        args.connection.user = None;
    }
    Ok(args)
}

/// The whole grammar, as man pages and completion show it.
pub fn grammar() -> Command {
    quiet_switches(templates::add_flags(Args::command()))
}

/// The help of a verb.
pub fn help_of(verb: &str) -> String {
    let mut grammar = own_flags_only(grammar());
    grammar.build();
    grammar.find_subcommand_mut(verb).map(|verb| verb.render_help().to_string()).unwrap_or_default()
}

/// Hides the flags of all commands in help, and says where they are listed.
fn own_flags_only(command: Command) -> Command {
    let own = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command
        .mut_args(|arg| if Connection::has(&arg) { arg.hide(true) } else { arg })
        .after_help(format!(
            "{own}`stay options` lists the flags that all commands accept, such as -n and --kubeconfig."
        ))
        .mut_subcommands(own_flags_only)
}

/// Hides the values `true` and `false` of switches in help.
fn quiet_switches(command: Command) -> Command {
    let quiet = |arg: Arg| match is_switch(&arg) {
        true => arg.value_name("BOOL").hide_default_value(true).hide_possible_values(true),
        false => arg,
    };
    command.mut_args(quiet).mut_subcommands(quiet_switches)
}

fn is_switch(arg: &Arg) -> bool {
    arg.get_possible_values().iter().map(|value| value.get_name()).eq(["true", "false"])
}

/// One verb, one file in `verb/`.
#[derive(Debug, Subcommand)]
pub enum Verb {
    Apply(verb::apply::Apply),
    Create(verb::create::Create),
    Get(verb::get::Get),
    Describe(verb::describe::Describe),
    Delete(verb::delete::Delete),
    Scale(verb::scale::Scale),
    Rollout(verb::rollout::Rollout),
    Set(verb::set::Set),
    Autoscale(verb::autoscale::Autoscale),
    Top(verb::top::Top),
    Logs(verb::logs::Logs),
    Exec(verb::exec::Exec),
    Attach(verb::attach::Attach),
    Debug(verb::debug::Debug),
    PortForward(verb::port_forward::PortForward),
    Cp(verb::cp::Cp),
    Run(verb::run::Run),
    Expose(verb::expose::Expose),
    Label(verb::label::Label),
    Annotate(verb::annotate::Annotate),
    Patch(verb::patch::Patch),
    Edit(verb::edit::Edit),
    Replace(verb::replace::Replace),
    Diff(verb::diff::Diff),
    Plan(verb::plan::Plan),
    Why(verb::why::Why),
    History(verb::history::History),
    Undo(verb::undo::Undo),
    Wait(verb::wait::Wait),
    Events(verb::events::Events),
    Cordon(verb::cordon::Cordon),
    Uncordon(verb::cordon::Uncordon),
    Drain(verb::drain::Drain),
    Taint(verb::taint::Taint),
    Image(verb::image::Image),
    Volume(verb::volume::Volume),
    Auth(verb::auth::Auth),
    Certificate(verb::certificate::Certificate),
    Config(verb::config::Config),
    Cluster(verb::cluster::Cluster),
    ClusterInfo(verb::cluster_info::ClusterInfo),
    Explain(verb::explain::Explain),
    ApiResources(verb::api_resources::ApiResources),
    ApiVersions(verb::api_versions::ApiVersions),
    Version(verb::version::Version),
    Ui(verb::ui::Ui),
    Status(verb::status::Status),
    Doctor(verb::doctor::Doctor),
    Notify(verb::notify::Notify),
    SupportBundle(verb::support_bundle::SupportBundle),
    Upgrade(verb::upgrade::Upgrade),
    Migrate(verb::migrate::Migrate),
    Completion(verb::completion::Completion),
    Options(verb::options::Options),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Args, clap::Error> {
        parse(line.split_whitespace())
    }

    #[test]
    fn the_grammar_has_no_contradictions() {
        grammar().debug_assert();
    }

    #[test]
    fn short_help_of_every_command_fits_on_a_screen() {
        assert_eq!(HELP.problems(own_flags_only(grammar())), Vec::<String>::new());
    }

    #[test]
    fn the_flag_reference_is_current() {
        expect_test::expect_file!["../../docs/reference/flags-stay.md"].assert_eq(&manual::flag_reference(&grammar()));
    }

    #[test]
    fn command_lines_of_the_release_keep_working() {
        compatibility::commands::check(grammar(), compatibility::commands::released::STAY);
    }

    #[test]
    fn the_help_of_a_verb_lists_its_commands() {
        let help = help_of("top");
        assert!(help.contains("Usage: stay top ") && help.contains("  nodes   Show resource usage"), "{help}");
    }

    #[tokio::test]
    async fn flags_of_all_commands_are_listed_by_options_alone() {
        for (command, own) in [("", "options"), ("get", "--output"), ("create rolebinding", "--user")] {
            let help = parsed(&format!("stay {command} --help")).unwrap_err().to_string();
            assert!(help.contains(own) && help.contains("stay options") && !help.contains("--as-group"), "{help}");
        }
        let listed = verb::fixture::Fixture::new().await.run("options").await;
        assert!(listed.contains("--as-group") && listed.contains("-n, --namespace"), "{listed}");
    }

    #[test]
    fn of_a_flag_given_twice_the_last_counts() {
        let args = parsed("stay -n a get pods -n b -o yaml -o name").unwrap();
        assert_eq!(args.connection.namespace.as_deref(), Some("b"));
        let Verb::Get(get) = args.verb else { panic!("{:?}", args.verb) };
        assert_eq!(get.print_flags.output, Some(crate::output::Format::Name));
        let Verb::Apply(apply) = parsed("stay apply -f a -f b,c").unwrap().verb else { panic!() };
        assert_eq!(apply.files.filenames, ["a", "b", "c"]);
    }

    #[test]
    fn the_user_of_a_role_binding_is_not_that_of_the_kubeconfig() {
        let args = parsed("stay create rolebinding b --role=r --user=ann").unwrap();
        assert_eq!(args.connection.user, None);
        assert_eq!(parsed("stay create ns b --user=ann").unwrap().connection.user.as_deref(), Some("ann"));
    }

    #[test]
    fn a_flag_that_a_verb_does_not_heed_is_refused() {
        for line in [
            "logs -l a=b -A",
            "logs -l a=b --field-selector x=y",
            "delete pod a --show-managed-fields",
            "logs a --tail=-2",
        ] {
            assert!(parsed(&format!("stay {line}")).is_err(), "{line}");
        }
    }

    /// Every argument is documented, and switches do not list their values.
    #[test]
    fn help_is_whole_and_short() {
        fn check(command: &mut Command) {
            let help = command.render_long_help().to_string();
            assert!(!help.contains("possible values: true, false"), "{help}");
            assert!(command.get_about().is_some(), "{}", command.get_name());
            for arg in command.get_arguments() {
                assert!(arg.get_help().is_some(), "{} {}", command.get_name(), arg.get_id());
            }
            command.get_subcommands_mut().filter(|inner| inner.get_name() != "help").for_each(check);
        }
        let mut grammar = grammar();
        grammar.build();
        check(&mut grammar);
    }
}
