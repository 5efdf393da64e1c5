//! Explains errors by the container's variables and arguments. The values of variables are never shown.

use std::cell::LazyCell;

use objects::pod::spec;
use proto::{
    Kind,
    forestay::api::v1::{Change, change::Operation},
    k8s::core::v1::{Secret, Service},
};
use shell_command::command;

use super::{
    dependency,
    subject::{Subject, Variable},
};
use crate::{
    configuration, deleted,
    log::{self, Fault},
    outdated,
    remedies::argument,
    report::ObjectRef,
    steps::{ABSENT, Cause, Steps, similar},
};

const CREDENTIAL_WORDS: [&str; 5] = ["PASS", "AUTH", "TOKEN", "SECRET", "PWD"];
/// Variables of a client, and of its server, that are compared.
const CREDENTIALS_MAX: usize = 100;

fn is_name_char(char: char) -> bool {
    char.is_ascii_uppercase() || char.is_ascii_digit() || char == '_'
}

/// The error repeats a reference to a variable, so nothing has replaced it.
pub fn unexpanded(subject: Subject<'_>, error: &str) -> Option<Cause> {
    error.split('$').skip(1).find_map(|rest| {
        let opening = rest.get(..1).filter(|first| ["(", "{"].contains(first)).unwrap_or_default();
        let name = rest[opening.len()..].split(|char| !is_name_char(char)).next().filter(|name| name.len() > 1)?;
        let values = subject.container.env.iter().map(|variable| variable.value.as_str());
        subject.arguments().chain(values).find(|text| text.contains(&format!("${opening}{name}")))?;
        Some(match opening {
            "(" => {
                Cause::new(format!("$({name}) was not expanded because {name} is not defined before it is referenced."))
                    .advise(format!("Define {name} earlier in {}", subject.field("env")))
            }
            _ => Cause::new(format!(
                "${name} was not expanded: without a shell, only the $({name}) syntax is supported."
            ))
            .advise(format!("Write $({name}) in the container's command, args and env")),
        })
    })
}

/// The error repeats the value that Kubernetes gives NAME_PORT for each Service.
pub fn service_link(subject: Subject<'_>, error: &str) -> Option<Cause> {
    let is_network = Fault::of(error).is_some_and(|fault| fault == Fault::Connection);
    if is_network || spec(subject.pod).enable_service_links == Some(false) || !error.contains("tcp://") {
        return None;
    }
    let services = subject.snapshot.list::<Service>(subject.namespace())?;
    let is_quoted = |service: &Service| {
        service.spec.as_ref().is_some_and(|it| error.contains(&format!("tcp://{}:", it.cluster_ip)))
    };
    let name = &services.into_iter().find(|service| is_quoted(service))?.meta().name;
    let variable = format!("{}_PORT", name.to_uppercase().replace('-', "_"));
    let text = format!(
        "{variable} is a tcp:// URL, not a number: it is set automatically for service/{name} (enableServiceLinks)."
    );
    Some(
        Cause::new(text)
            .advise(format!("Set {variable} in {}, or set enableServiceLinks to false", subject.field("env"))),
    )
}

/// The error names a variable that has no value.
pub fn unset(subject: Subject<'_>, error: &str, steps: &mut Steps) -> Option<Cause> {
    let mut names = error.split(|char| !is_name_char(char)).filter(|word| word.len() > 3 && word.contains('_'));
    let variables = LazyCell::new(|| subject.variables(true));
    names.find_map(|name| {
        let defined = variables.iter().find(|variable| variable.name == name);
        let sources: Vec<ObjectRef> = match defined {
            Some(variable) => variable.source.iter().map(|(source, _)| source.clone()).collect(),
            None => subject.imports().map(|(source, _)| source).collect(),
        };
        let text = match (defined, sources.into_iter().find(|source| subject.is_absent(source))) {
            (_, Some(source)) => {
                steps.problem(source.clone(), ABSENT);
                format!("{name} is not set, and the optional {source} does not exist.")
            }
            (Some(Variable { value: None, source: Some((source, key)), .. }), _) if subject.data(source).is_some() => {
                format!("{name} is not set because {source} does not contain the optional key {key:?}.")
            }
            (Some(variable), _) if variable.value.is_some_and(<[u8]>::is_empty) => {
                format!("{} is empty.", described(variable))
            }
            (Some(_), _) => return None,
            (None, _) => {
                let other = similar(name, variables.iter().map(|variable| variable.name.as_str()))?;
                format!("{name} is not set, but {other} is.")
            }
        };
        Some(Cause::new(text).advise(format!("Correct {}", subject.field("env"))))
    })
}

/// `PASSWORD (key "password" of secret/db)`
fn described(variable: &Variable) -> String {
    match &variable.source {
        Some((source, key)) => format!("{} (key {key:?} of {source})", variable.name),
        None => variable.name.clone(),
    }
}

fn credentials(subject: Subject<'_>) -> Vec<Variable<'_>> {
    let mut variables = subject.variables(true);
    let is_named =
        |variable: &Variable| CREDENTIAL_WORDS.iter().any(|word| variable.name.to_uppercase().contains(word));
    variables.retain(|it| is_named(it) || it.source.as_ref().is_some_and(|(source, _)| source.kind == Secret::KIND));
    variables.sort_by_key(|variable| !is_named(variable));
    variables.truncate(CREDENTIALS_MAX);
    variables
}

/// A server has rejected the container's credentials.
pub fn rejected(subject: Subject<'_>, line: &str, steps: &mut Steps) -> Option<Cause> {
    let (snapshot, own) = (subject.snapshot, credentials(subject));
    let server = dependency::server(subject, log::address::in_log(line));
    let of_server = server
        .into_iter()
        .flat_map(|pod| spec(pod).containers.iter().map(move |container| Subject { snapshot, pod, container }));
    let of_server: Vec<Variable> = of_server.flat_map(credentials).take(CREDENTIALS_MAX).collect();
    let has_newline = |it: &&Variable| {
        it.value.and_then(|value| value.strip_suffix(b"\n")).is_some_and(|line| !line.contains(&b'\n'))
    };
    if let Some(variable) = own.iter().chain(&of_server).find(has_newline) {
        let cause = Cause::new(format!("The value of {} ends with a newline.", described(variable)));
        return Some(cause.advise("Store the value without the newline (echo -n), and restart the pods that use it"));
    }
    let first = own.first()?;
    for (source, _) in own.iter().filter_map(|variable| variable.source.as_ref()) {
        let mut pods = [subject.pod].into_iter().chain(server);
        let stale = pods.find(|pod| configuration::outdated(snapshot, pod).iter().any(|it| it.source == *source));
        let changes = snapshot.changes(deleted::target(source)?);
        let is_new_value = |it: &&Change| it.operation() == Operation::Delete || it.before.contains("\"data\"");
        let Some(change) = changes.iter().find(is_new_value) else { continue };
        steps.problem(source.clone(), "has changed");
        let cause = Cause::new(deleted::sentence(snapshot, change));
        let stored = "If the server stores the password with its data, change the password on the server too, or undo the change";
        return Some(match stale {
            Some(pod) => cause
                .followed_by(format!("{} still uses the previous value.", ObjectRef::of(pod)))
                .with([outdated::remedy(pod)])
                .advise(stored),
            None => cause.followed_by("The server may still expect the previous value.").advise(stored),
        });
    }
    let differs = |other: &&Variable| {
        other.value.is_some() && own.iter().all(|own| own.value.is_some() && own.value != other.value)
    };
    let text = match server.zip(of_server.first().filter(differs)) {
        Some((pod, other)) => {
            format!("{} differs from {} in {}.", described(first), described(other), ObjectRef::of(pod))
        }
        None => format!("A login attempt was rejected; the container has credentials in {}.", described(first)),
    };
    Some(match &first.source {
        Some((source, _)) => Cause::new(text).run("Check the credentials", command!("stay edit {}", argument(source))),
        None => Cause::new(text).advise(format!("Check the credentials in {}", subject.field("env"))),
    })
}

/// Arguments that are split differently than their author meant.
pub fn arguments(subject: Subject<'_>, error: &str) -> Option<Cause> {
    let all: Vec<&str> = subject.arguments().collect();
    let is_joined = |(at, text): &(usize, &str)| {
        let Some((first, _)) = text.split_once(' ') else { return false };
        (*at == 0 || first.starts_with('-')) && !first.contains('=') && error.contains(text.trim_start_matches('-'))
    };
    let text = match (&all[..], all.iter().copied().enumerate().find(is_joined)) {
        ([shell, "-c", script, _, ..], _) if shell.ends_with("sh") && !script.contains([' ', '\n', '$']) => {
            format!(
                "{shell} -c runs only {script:?} and ignores the arguments after it: the script must be one string."
            )
        }
        ([flag, ..], _) if flag.starts_with('-') && !subject.container.command.is_empty() => {
            "The command begins with a flag: command replaces the image's entrypoint, and flags belong in args."
                .to_owned()
        }
        (_, Some((_, text))) => {
            format!("{text:?} is passed as one string, but each argument must be a separate list item.")
        }
        _ => return None,
    };
    Some(Cause::new(text).advise(format!("Correct {}, or the container's args", subject.field("command"))))
}
