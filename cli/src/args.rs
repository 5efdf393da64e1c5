//! Command line grammar, compatible with kubectl: one struct per verb, and shared flags.

mod refused;
mod templates;

use std::{ffi::OsString, time::Duration};

use clap::{Arg, Args as ClapArgs, Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};

use crate::{duration, verb};

/// Controls a Forestay (Kubernetes) cluster.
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
    let matches = templates::with_values(grammar(), &words).try_get_matches_from(&words);
    let mut args = Args::from_arg_matches(&matches.map_err(|error| refused::explain(error, &grammar(), &words))?)?;
    if matches!(&args.verb, Verb::Create(create) if create.binds_users()) {
        // Here `--user` is a subject of the binding, not a user of the kubeconfig.
        args.connection.user = None;
    }
    Ok(args)
}

/// The whole grammar, as help and completion show it.
pub fn grammar() -> Command {
    quiet_switches(templates::add_flags(Args::command()))
}

/// The help of a verb.
pub fn help_of(verb: &str) -> String {
    let mut grammar = grammar();
    grammar.build();
    grammar.find_subcommand_mut(verb).map(|verb| verb.render_help().to_string()).unwrap_or_default()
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
    Wait(verb::wait::Wait),
    Events(verb::events::Events),
    Cordon(verb::cordon::Cordon),
    Uncordon(verb::cordon::Uncordon),
    Drain(verb::drain::Drain),
    Taint(verb::taint::Taint),
    Image(verb::image::Image),
    Auth(verb::auth::Auth),
    Certificate(verb::certificate::Certificate),
    Config(verb::config::Config),
    ClusterInfo(verb::cluster_info::ClusterInfo),
    Explain(verb::explain::Explain),
    ApiResources(verb::api_resources::ApiResources),
    ApiVersions(verb::api_versions::ApiVersions),
    Version(verb::version::Version),
    Ui(verb::ui::Ui),
    Status(verb::status::Status),
    Doctor(verb::doctor::Doctor),
    Completion(verb::completion::Completion),
}

/// Cluster, credentials and namespace.
#[derive(Clone, Debug, Default, PartialEq, ClapArgs)]
#[command(next_help_heading = "Connection")]
pub struct Connection {
    /// Path to the kubeconfig file [default: $KUBECONFIG, ~/.kube/config, /var/lib/forestay/admin.kubeconfig]
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// The context of the kubeconfig file to use
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// The cluster of the kubeconfig file to use
    #[arg(long, global = true)]
    pub cluster: Option<String>,
    /// The user of the kubeconfig file to use
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// Address of the API server; several, separated by commas, are tried in turn
    #[arg(short, long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// The namespace
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// File of the certificate authority that signed the server's certificate
    #[arg(long, global = true, value_name = "FILE")]
    pub certificate_authority: Option<String>,
    /// File of the client certificate
    #[arg(long, global = true, value_name = "FILE")]
    pub client_certificate: Option<String>,
    /// File of the client certificate's key
    #[arg(long, global = true, value_name = "FILE")]
    pub client_key: Option<String>,
    /// Bearer token, in place of the user's other credentials
    #[arg(long, global = true, value_name = "TOKEN")]
    pub token: Option<String>,
    /// Act as this user; system:serviceaccount:NAMESPACE:NAME is a service account
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Act as a member of this group; can be repeated
    #[arg(long, global = true, value_name = "GROUP")]
    pub as_group: Vec<String>,
    /// Act as the user with this uid
    #[arg(long, global = true, value_name = "UID")]
    pub as_uid: Option<String>,
    /// Act as a user with this extra attribute; can be repeated
    #[arg(long, global = true, value_name = "KEY=VALUE")]
    pub as_user_extra: Vec<String>,
    /// The name that the server's certificate must have, in place of its host
    #[arg(long, global = true, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Accept any certificate of the server; whoever answers can then read and change all requests
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub insecure_skip_tls_verify: bool,
    /// How long the server may take to begin an answer: 500ms, 5s; 0 sets no limit
    #[arg(long, global = true, value_name = "SPAN", default_value = "0", value_parser = duration::limit)]
    pub request_timeout: Duration,
    /// From 6 on, requests for objects are printed to standard error
    #[arg(short = 'v', long = "v", global = true, value_name = "LEVEL", default_value_t = 0)]
    pub verbosity: u32,
    /// Exit with 1 if the server has sent a warning
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub warnings_as_errors: bool,
}

/// Manifests to read.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct Filenames {
    /// Files or directories of manifests; - for standard input
    #[arg(short = 'f', long = "filename", value_name = "FILE", value_delimiter = ',')]
    pub filenames: Vec<String>,
    /// Process directories recursively
    #[arg(short = 'R', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub recursive: bool,
    /// The manifests that kustomize builds from this directory; needs kustomize or kubectl
    #[arg(short = 'k', long, value_name = "DIR")]
    pub kustomize: Option<String>,
}

impl Filenames {
    pub fn is_empty(&self) -> bool {
        self.filenames.is_empty() && self.kustomize.is_none()
    }
}

/// Selectors of objects.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct SelectorFlags {
    /// Label selector: key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Field selector: status.phase=Running,spec.nodeName!=n1
    #[arg(long, value_name = "FIELDS")]
    pub field_selector: Option<String>,
    /// In all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
}

/// Flags of commands that write.
#[derive(Clone, Debug, ClapArgs)]
pub struct WriteFlags {
    /// Print what would be done: "client" sends no request, "server" runs all checks without storing
    #[arg(long, global = true, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Name of the field manager
    #[arg(long, global = true, default_value = "stay")]
    pub field_manager: String,
    /// Unknown and duplicate fields: "strict" (true) fails, "warn" prints warnings, "ignore" (false) accepts
    #[arg(long, global = true, value_enum, num_args = 0..=1, require_equals = true, default_value = "strict", default_missing_value = "strict")]
    pub validate: Validate,
}

/// Flags of commands that modify existing objects.
#[derive(Clone, Debug, ClapArgs)]
pub struct PatchFlags {
    /// Print what would be done: "client" sends no request, "server" runs all checks without storing
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Name of the field manager
    #[arg(long, default_value = "stay")]
    pub field_manager: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DryRun {
    None,
    Client,
    Server,
}

impl DryRun {
    /// kubectl's suffix of result lines.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Client => " (dry run)",
            Self::Server => " (server dry run)",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Validate {
    #[value(alias = "true")]
    Strict,
    Warn,
    #[value(alias = "false")]
    Ignore,
}

/// Output flags.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct PrintFlags {
    /// Output format: wide, yaml, kyaml, json, name, jsonpath=TEMPLATE, jsonpath-as-json=TEMPLATE, go-template=TEMPLATE,
    /// custom-columns=TITLE:PATH,...; jsonpath-file=, go-template-file= and custom-columns-file= read a file
    #[arg(short = 'o', long = "output", global = true, value_name = "FORMAT")]
    pub output: Option<crate::output::Format>,
    /// Show managedFields in YAML and JSON
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_managed_fields: bool,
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
    fn the_flag_reference_is_current() {
        expect_test::expect_file!["../../docs/flags-stay.md"].assert_eq(&manual::flag_reference(&grammar()));
    }

    #[test]
    fn command_lines_of_the_release_keep_working() {
        compatibility::commands::check(grammar(), compatibility::commands::released::STAY);
    }

    #[test]
    fn the_help_of_a_verb_lists_its_commands() {
        let help = help_of("top");
        assert!(help.contains("Usage: stay top ") && help.contains("  nodes  Usage of nodes"), "{help}");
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
