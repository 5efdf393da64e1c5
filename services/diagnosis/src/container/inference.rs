//! Relates a container's error messages to the setting or object that causes them.

use objects::pod::{containers, is_sidecar, spec};
use shell_command::command;

use super::{
    dependency::{self, Verdict},
    environment, files,
    subject::Subject,
};
use crate::{
    log::{self, Fault},
    remedies,
    steps::{Cause, Steps, listed},
};

const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Returns `None` if the cluster knows no more than the messages say.
pub fn infer(subject: Subject<'_>, messages: &[String], steps: &mut Steps) -> Option<Cause> {
    // Today's objects say nothing about a pod of the past.
    if subject.snapshot.is_deleted(subject.pod) {
        return None;
    }
    let all = messages.join("\n");
    let is_unclassified = messages.iter().all(|line| Fault::of(line).is_none());
    environment::unexpanded(subject, &all)
        .or_else(|| environment::service_link(subject, &all))
        .or_else(|| environment::arguments(subject, &all))
        .or_else(|| files::wrong_sub_path(subject, &all))
        .or_else(|| messages.iter().rev().find_map(|line| of_line(subject, line, steps)))
        .or_else(|| environment::unset(subject, &all, steps))
        .or_else(|| files::shared_claim(subject, &all))
        .or_else(|| files::origin(subject, &all))
        .or_else(|| if is_unclassified { dependency::mentioned(subject, &all, steps) } else { None })
}

fn of_line(subject: Subject<'_>, line: &str, steps: &mut Steps) -> Option<Cause> {
    let lower = line.to_lowercase();
    let Some(fault) = Fault::of(line) else {
        return if lower.contains("not found") { files::missing(subject, line, steps) } else { user(subject, &lower) };
    };
    match fault {
        Fault::UnknownHost | Fault::Connection | Fault::ServerError => match dependency::of_error(subject, line, steps)
        {
            Verdict::Broken(cause) => Some(cause),
            Verdict::WorksSince(_) | Verdict::Unknown => None,
        },
        Fault::Credentials => environment::rejected(subject, line, steps),
        Fault::AddressInUse => port_in_use(subject, line),
        Fault::AddressNotAvailable => lower.contains("bind").then(|| {
            Cause::new("The application is trying to bind to an IP address that is not assigned to the pod.")
                .advise("Configure the application to listen on 0.0.0.0")
        }),
        Fault::ReadOnly => files::read_only(subject, line),
        Fault::NoSpace => files::no_space(subject, line),
        Fault::NoMemory => lower.contains("heap").then(|| heap_limit(subject)),
        Fault::Denied if (lower.contains("bind") || lower.contains("listen")) && log::paths(line).is_empty() => {
            privileged_port(subject, line)
        }
        Fault::Denied => files::denied(subject, line).or_else(|| user(subject, &lower)),
        Fault::NoFile => files::missing(subject, line, steps),
        Fault::Forbidden => api_access(subject, line).or_else(|| files::missing(subject, line, steps)),
        Fault::Exhausted | Fault::Tls => None,
    }
}

fn heap_limit(subject: Subject<'_>) -> Cause {
    let values = subject.container.env.iter().map(|variable| variable.value.as_str());
    let settings = Vec::from_iter(subject.arguments().chain(values)).join(" ");
    let flag = ["--max-old-space-size", "-Xmx"].into_iter().find(|flag| settings.contains(flag));
    let set_by = flag.map_or_else(String::new, |flag| format!(", which is set by {flag}"));
    Cause::new(format!("The application reached its own heap limit{set_by}."))
        .advise("Raise the heap limit, and keep it below the container's memory limit")
}

/// The error is about the user that the container runs as.
fn user(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let has = |wanted: &str| line.split(|char: char| !char.is_alphanumeric() && char != '/').any(|word| word == wanted);
    let is_about_running = log::is_error(line) && ["run", "running", "execution", "started"].into_iter().any(has);
    let text = match subject.run_as_user() {
        Some(uid) if uid != 0 && has(&uid.to_string()) && (has("user") || has("uid")) => {
            format!("The container runs as user {uid} (runAsUser).")
        }
        _ if !has("root") || !is_about_running || files::unprivileged_user(subject).is_some() => return None,
        _ if subject.container.command.is_empty() => "The container runs as root.".to_owned(),
        _ => "The container runs as root, and its command replaces the image's entrypoint.".to_owned(),
    };
    Some(
        Cause::new(text)
            .advise(format!("Set {} to the user that the image expects", subject.field("securityContext.runAsUser"))),
    )
}

/// The port in `0.0.0.0:80`, `*:80` or `:80`.
fn bound_port(line: &str) -> Option<u16> {
    line.split_whitespace().find_map(|word| word.trim_end_matches([':', ',']).rsplit_once(':')?.1.parse().ok())
}

fn privileged_port(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let user = files::unprivileged_user(subject)
        .map_or_else(String::new, |user| format!(", and the container runs as {user}"));
    bound_port(line).is_none_or(|port| port < FIRST_UNPRIVILEGED_PORT).then(|| {
        let field = remedies::field(subject.pod, "securityContext.sysctls");
        Cause::new(format!("Ports below 1024 require root with the capability NET_BIND_SERVICE{user}."))
            .advise(format!("Listen on a higher port, or set net.ipv4.ip_unprivileged_port_start to 0 in {field}"))
    })
}

fn port_in_use(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let (pod, port) =
        (spec(subject.pod), bound_port(line).map_or_else(|| "A port".to_owned(), |port| format!("Port {port}")));
    let running = containers(subject.pod).filter(|other| is_sidecar(other) || pod.containers.contains(other));
    let others: Vec<String> =
        running.filter(|it| it.name != subject.container.name).map(|it| format!("{:?}", it.name)).collect();
    let text = match (pod.host_network, others.is_empty()) {
        (true, _) => {
            format!("{port} is already in use on {}, whose ports the pod shares (hostNetwork).", pod.node_name)
        }
        (_, false) => {
            format!("{port} is already in use in the pod, whose ports are shared with container {}.", listed(&others))
        }
        _ => return None,
    };
    Some(Cause::new(text).advise("Give each process its own port"))
}

fn api_access(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let calls_api =
        subject.arguments().any(|text| text.contains("kubernetes.default") || text.contains("KUBERNETES_SERVICE"));
    let (account, namespace) = (&spec(subject.pod).service_account_name, subject.namespace());
    (calls_api || line.contains("system:serviceaccount:")).then(|| {
        Cause::new(format!("The ServiceAccount {account:?} lacks an RBAC permission.")).run(
            "Bind a Role that allows the request",
            command!(
                "stay create rolebinding NAME -n {} --role=ROLE --serviceaccount={}:{}",
                namespace,
                namespace,
                account
            ),
        )
    })
}
