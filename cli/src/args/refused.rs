//! Commands and flags of kubectl that `stay` does not have, each with the way round.

use std::ffi::OsString;

use clap::{
    Command,
    error::{ContextKind, ContextValue, ErrorKind},
};

const NO_CACHE: &str = "stay does not use a cache: omit the flag";
const NO_MANAGED_FIELDS: &str = "this output does not include managedFields: omit the flag";
const LAST_APPLIED: &str = "the configuration is stored in the kubectl.kubernetes.io/last-applied-configuration annotation: use `stay get`, \
                            `stay edit` or `stay apply`";

/// Commands, separated by commas, or none for all; their flags or subcommands; what to do in their place.
const REFUSED: &[(&str, &str, &str)] = &[
    ("", "proxy", "use `stay get --raw PATH` for individual requests, or run `stay ui`"),
    ("", "kustomize", "run `kustomize build DIR`, or pass -k DIR to a command"),
    ("", "plugin", "run kubectl-NAME directly"),
    ("", "kuberc --kuberc", "stay does not read kuberc: use shell aliases"),
    ("", "alpha", "use kubectl for its experimental commands"),
    ("", "--cache-dir", NO_CACHE),
    ("", "--disable-compression", "stay does not request compression: omit the flag"),
    ("", "--match-server-version", "compare the versions that `stay version` prints"),
    ("", "--username --password", "the API server does not accept passwords: use --token or a client certificate"),
    ("", "--profile --profile-output", "Go profiling does not apply to stay: use perf"),
    ("", "--log-flush-frequency --vmodule", "use -v=6, which prints each request immediately"),
    ("", "--record", "set the kubernetes.io/change-cause annotation"),
    ("api-resources", "--cached", NO_CACHE),
    ("api-resources, auth whoami, config view", "--show-managed-fields", NO_MANAGED_FIELDS),
    ("apply", "view-last-applied set-last-applied edit-last-applied", LAST_APPLIED),
    ("apply", "--openapi-patch", "stay knows the merge keys of all built-in kinds: omit the flag"),
    ("apply", "--applyset", "use --prune with -l"),
    (
        "attach, run",
        "--detach-keys",
        "to detach, stop the stay process from another terminal; the container keeps running",
    ),
    ("cluster-info", "dump", "use `stay support-bundle`"),
    ("config set-credentials", "--auth-provider --auth-provider-arg", "use a credential plugin with --exec-command"),
    ("config view", "--merge", "pass --kubeconfig to view a single file"),
    ("cp", "--retries", "if the copy fails, run the command again"),
    ("create", "--edit", "write the object to a file with --dry-run=client -o yaml, then edit the file"),
    ("create, edit", "--windows-line-endings", "let the editor convert line endings: LF and CRLF are both accepted"),
    ("describe, drain, events", "--chunk-size", "the server paginates long lists automatically: omit the flag"),
    ("diff", "--concurrency", "objects are compared sequentially: omit the flag"),
    ("edit", "--output-patch", "edit a manifest file, then preview the change with `stay diff -f FILE`"),
    ("edit", "--save-config", "edit a manifest file, then run `stay apply -f FILE`"),
    ("edit, taint", "--validate", "the change is always validated: omit the flag"),
    ("exec", "--filename -f", "specify a pod name or TYPE/NAME"),
    (
        "explain",
        "--output -o",
        "only one output format is available; run `stay get --raw /openapi/v3` to list the schemas",
    ),
    (
        "expose",
        "--overrides --override-type",
        "pipe the output of --dry-run=client -o yaml into `stay patch --local -f -`",
    ),
    ("get", "--server-print", "choose columns with -o custom-columns"),
    ("logs", "--insecure-skip-tls-verify-backend", "run `stay doctor` to diagnose problems with a node's certificate"),
    ("run", "--filename -f --kustomize -k --recursive -R", "use `stay create` to create objects from manifests"),
    ("run", "--cascade --force --grace-period --timeout --wait", "omit --rm, and pass this flag to `stay delete pod`"),
    ("set", "selector subject", "use `stay edit` or `stay patch`"),
    ("top node, top nodes, top pod, top pods", "--show-swap", "read /proc/swaps on the node"),
    ("top node, top nodes, top pod, top pods", "--use-protocol-buffers", "stay always uses protobuf: omit the flag"),
    ("wait", "--local", "read the file with `stay patch --local -f FILE -p '{}' -o jsonpath=...`"),
];

/// Replaces the error about an unknown word by the way round, if kubectl knows the word.
pub fn explain(error: clap::Error, grammar: &Command, words: &[OsString]) -> clap::Error {
    let unknown = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        _ => None,
    };
    let Some(ContextValue::String(unknown)) = unknown else { return error };
    let (mut command, mut path) = (grammar, Vec::new());
    for word in words.iter().skip(1) {
        if let Some(inner) = command.find_subcommand(word) {
            path.push(inner.get_name());
            command = inner;
        }
    }
    let (path, unknown) = (path.join(" "), unknown.split('=').next().unwrap_or_default());
    let is_meant = |commands: &str| match commands {
        "" => path.is_empty() || unknown.starts_with('-'),
        _ => commands.split(", ").any(|name| name == path),
    };
    match REFUSED.iter().find(|(commands, names, _)| is_meant(commands) && names.split(' ').any(|name| name == unknown))
    {
        Some((.., remedy)) => {
            clap::Error::raw(error.kind(), format!("kubectl's {unknown} is not supported: {remedy}\n"))
        }
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    fn is_refused(words: &[&str], name: &str) -> bool {
        let error = args::parse(["stay"].iter().chain(words).copied()).err().map(|error| error.to_string());
        error.is_some_and(|error| error.contains(&format!("kubectl's {name} is not supported: ")))
    }

    /// Whether a flag is read as kubectl reads it: a switch takes no value from the next word.
    fn has_flag(command: &Command, spellings: &str, is_switch: bool) -> bool {
        let (long, short) =
            spellings.split_once(',').map_or((spellings, None), |(long, short)| (long, short.chars().nth(1)));
        command.get_arguments().any(|arg| {
            let mut longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
            let is_alone = arg.get_num_args().is_some_and(|count| count.min_values() == 0);
            longs.any(|name| name == &long[2..])
                && (short.is_none() || arg.get_short() == short)
                && (is_alone || !is_switch)
        })
    }

    /// `testdata/record.py` writes a line for each command of kubectl, with its flags; `=` marks those with a value.
    #[test]
    fn each_command_and_flag_of_kubectl_is_there_or_refused_by_name() {
        let mut grammar = args::grammar();
        grammar.build();
        let mut missing = Vec::new();
        'lines: for line in include_str!("../../testdata/flags.txt").lines().filter(|line| !line.starts_with('#')) {
            let (path, flags) = line.split_once(':').unwrap();
            let (mut command, path) = (&grammar, path.split(' ').skip(1).collect::<Vec<_>>());
            for (at, name) in path.iter().enumerate() {
                let Some(inner) = command.find_subcommand(name) else {
                    missing.extend((!is_refused(&path[..=at], name)).then(|| path.join(" ")));
                    continue 'lines;
                };
                command = inner;
            }
            for flag in flags.split_whitespace() {
                let spellings = flag.trim_end_matches('=');
                let is_told = |name: &str| is_refused(&[&path[..], &[name]].concat(), name);
                if !has_flag(command, spellings, !flag.ends_with('=')) && !spellings.split(',').all(is_told) {
                    missing.push(format!("{} {flag}", path.join(" ")));
                }
            }
        }
        assert!(missing.is_empty(), "{missing:#?}");
    }

    #[test]
    fn a_refusal_names_the_way_round() {
        let error = args::parse("stay -n a describe pods --chunk-size=5".split(' ')).unwrap_err().to_string();
        assert_eq!(
            error,
            "error: kubectl's --chunk-size is not supported: the server paginates long lists automatically: omit the flag\n"
        );
    }
}
