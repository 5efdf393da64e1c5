//! Explains file errors by the container's mounts and security context.

use std::path::Path;

use objects::{
    pod::{container_status, containers, is_terminal, spec},
    resources::Amount,
    volume::claims_of,
};
use proto::{Kind, k8s::core::v1::Pod};
use shell_command::command;

use super::subject::{Mount, Subject};
use crate::{
    log, remedies,
    report::ObjectRef,
    steps::{ABSENT, Cause, Steps, listed},
};

const SHARED_MEMORY: &str = "/dev/shm";
/// Words for operations, and the capability that each requires.
const CAPABILITIES: [(&[&str], &str); 6] = [
    (&["chown", "ownership"], "CHOWN"),
    (&["setgid", "setgroups", "setresgid", "initgroups", "set groups"], "SETGID"),
    (&["setuid", "setresuid"], "SETUID"),
    (&["chmod"], "FOWNER"),
    (&["iptables", "rtnetlink", "siocs"], "NET_ADMIN"),
    (&["ping:", "raw socket"], "NET_RAW"),
];

fn is_read_only(mount: &Mount<'_>) -> bool {
    mount.at.read_only || mount.volume.persistent_volume_claim.as_ref().is_some_and(|claim| claim.read_only)
}

pub fn read_only(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let path = log::paths(line).first().copied();
    let context = subject.container.security_context.as_ref();
    let is_root_read_only = context.is_some_and(|context| context.read_only_root_filesystem());
    let mount = match path {
        Some(path) => subject.mount_of(path),
        None => subject
            .mounts()
            .find(|mount| is_read_only(mount) && mount.source.is_none() && mount.volume.projected.is_none()),
    };
    let Some(mount) = mount else {
        let path = path.unwrap_or("The container's file system");
        return is_root_read_only.then(|| {
            Cause::new(format!("{path} is not writable because readOnlyRootFilesystem is set."))
                .advise(format!("Add an emptyDir mount for that directory to {}", subject.field("volumeMounts")))
        });
    };
    let at = &mount.at.mount_path;
    if mount.source.is_some() || mount.volume.projected.is_some() {
        let text = format!("{at} is mounted from {mount}, and such volumes are always read-only.");
        return Some(
            Cause::new(text)
                .advise("Copy the files to an emptyDir volume in an init container, and mount that volume instead"),
        );
    }
    is_read_only(&mount).then(|| {
        Cause::new(format!("{at} is not writable because {mount} is mounted with readOnly: true."))
            .advise(format!("Remove readOnly from {}, or from the volume", subject.field("volumeMounts")))
    })
}

/// "user 1000 (runAsUser)"; `None` for root or an unknown user.
pub fn unprivileged_user(subject: Subject<'_>) -> Option<String> {
    let reported = || Some(container_status(subject.pod, &subject.container.name)?.user.as_ref()?.linux.as_ref()?.uid);
    let origin = if subject.run_as_user().is_some() { "runAsUser" } else { "set by the image" };
    subject.run_as_user().or_else(reported).filter(|uid| *uid != 0).map(|uid| format!("user {uid} ({origin})"))
}

/// EACCES or EPERM.
pub fn denied(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let (path, user) = (log::paths(line).first().copied(), unprivileged_user(subject));
    let mount = path.and_then(|path| subject.mount_of(path));
    if let (Some(path), Some(mount @ Mount { mode: Some(mode), .. })) = (path, &mount) {
        let field = remedies::field(subject.pod, &format!("volumes[{}]", mount.at.name));
        let user = user.map_or_else(String::new, |user| format!(", and the container runs as {user}"));
        let text = format!("{path} is mounted from {mount} with owner root and defaultMode {mode:04o}{user}.");
        return Some(Cause::new(text).advise(format!(
            "Set defaultMode in {field}: 0555 for scripts, or 0440 with securityContext.fsGroup for private files"
        )));
    }
    match (user, mount) {
        (Some(user), Some(mount)) => {
            let has_group =
                spec(subject.pod).security_context.as_ref().is_some_and(|context| context.fs_group.is_some());
            let (at, group) = (&mount.at.mount_path, if has_group { "" } else { ", and the pod has no fsGroup" });
            let field = remedies::field(subject.pod, "securityContext.fsGroup");
            Some(
                Cause::new(format!("The container runs as {user}, which lacks permissions on {mount} at {at}{group}."))
                    .advise(format!("Set {field} and use a subdirectory, or change the owner in an init container")),
            )
        }
        (Some(user), None) => Some(
            Cause::new(format!(
                "The container runs as {user}, which lacks permissions for {}.",
                path.unwrap_or("an operation")
            ))
            .advise("Run the container as the user that the image expects, or mount emptyDir volumes at the paths it writes to"),
        ),
        (None, mount) => capability(subject, line).or_else(|| {
            let text = format!("The owner or mode of {} in {} does not allow access.", path?, mount?);
            Some(Cause::new(text).advise("Correct the owner and mode of the files, for example in an init container"))
        }),
    }
}

fn capability(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let lower = line.to_lowercase();
    let needed = CAPABILITIES.iter().find(|(words, _)| words.iter().any(|word| lower.contains(word))).map(|it| it.1);
    let set = subject.container.security_context.as_ref().and_then(|it| it.capabilities.clone()).unwrap_or_default();
    let needed = needed.filter(|needed| !set.add.iter().any(|added| added == needed));
    let text = match (needed, listed(&set.drop).as_str()) {
        (Some(needed @ "NET_ADMIN"), "") => format!("The container lacks the capability {needed}."),
        (_, "") => return None,
        (Some(needed), dropped) => {
            format!("The container needs the capability {needed}, and its securityContext drops {dropped}.")
        }
        (None, dropped) => format!("The container's securityContext drops capabilities ({dropped})."),
    };
    let field = subject.field("securityContext.capabilities.add");
    Some(Cause::new(text).advise(format!("Add {} to {field}", needed.unwrap_or("the required capabilities"))))
}

pub fn missing(subject: Subject<'_>, line: &str, steps: &mut Steps) -> Option<Cause> {
    let path = *log::paths(line).first()?;
    let Some(mount) = subject.mount_of(path) else { return unmounted(subject, path) };
    let (at, inner, field) = (&mount.at.mount_path, mount.inner(path), subject.field("volumeMounts"));
    if let Some(source) = mount.source.as_ref().filter(|source| subject.is_absent(source)) {
        steps.problem(source.clone(), ABSENT);
        return Some(
            Cause::new(format!("{at} is empty because the optional {source} does not exist.")).advise("Create it"),
        );
    }
    let Some(files) = subject.files(&mount) else {
        let text = format!("{path} is in {mount}, which is mounted at {at} and hides the image's files there.");
        return Some(Cause::new(text).advise(format!("Put the file into the volume, or correct {field}")));
    };
    if files.contains_key(inner.as_str()) {
        return None;
    }
    let names = if files.is_empty() {
        "no files".to_owned()
    } else {
        format!("only {}", listed(&Vec::from_iter(files.keys())))
    };
    let text = match inner.as_str() {
        "" => format!("{at} is a directory containing {names}, because {mount} is mounted there without subPath."),
        _ => format!(
            "{path} does not exist: {mount} is mounted at {at}, hides the image's files there, and contains {names}."
        ),
    };
    Some(
        Cause::new(text)
            .advise(format!("Correct the key or the path, or mount individual files with subPath in {field}")),
    )
}

/// The path is outside all mounts.
fn unmounted(subject: Subject<'_>, path: &str) -> Option<Cause> {
    if path.contains("/secrets/kubernetes.io/serviceaccount") {
        let field = remedies::field(subject.pod, "automountServiceAccountToken");
        let cause = Cause::new("The pod has no ServiceAccount token because automountServiceAccountToken is false.");
        return Some(cause.advise(format!("Set {field} to true")));
    }
    let name = path.rsplit('/').next()?;
    let elsewhere = subject.mounts().find(|mount| subject.files(mount).is_some_and(|files| files.contains_key(name)));
    let text = match elsewhere {
        Some(mount) => {
            format!("{path} does not exist: {mount}, which contains {name}, is mounted at {}.", mount.at.mount_path)
        }
        None => containers(subject.pod).find_map(|container| {
            let mount = Subject { container, ..subject }.mount_of(path)?;
            Some(format!("{path} is in {mount}, which only container {:?} mounts there.", container.name))
        })?,
    };
    Some(Cause::new(text).advise(format!("Correct {}", subject.field("volumeMounts"))))
}

pub fn no_space(subject: Subject<'_>, line: &str) -> Option<Cause> {
    let path = if line.contains("shared memory") { Some(SHARED_MEMORY) } else { log::paths(line).first().copied() };
    let size = |mount: &Mount<'_>| Amount::of(mount.volume.empty_dir.as_ref()?.size_limit.as_ref()?);
    let mount = match path {
        Some(path) => subject.mount_of(path),
        None => subject.mounts().find(|mount| size(mount).is_some() || mount.volume.persistent_volume_claim.is_some()),
    };
    let Some(mount) = mount else {
        return Path::new(path?).starts_with(SHARED_MEMORY).then(|| {
            Cause::new("/dev/shm is full: its default size is 64Mi.")
                .advise("Mount an emptyDir volume with medium: Memory at /dev/shm")
        });
    };
    let limit = size(&mount).map_or_else(String::new, |size| format!(": its sizeLimit is {size}"));
    let text = format!("At {}, {mount} is full{limit}.", mount.at.mount_path);
    Some(Cause::new(text).advise("Expand the volume, or delete files from it"))
}

/// The kubelet mounts an empty directory for a subPath that a ConfigMap or Secret lacks.
pub fn wrong_sub_path(subject: Subject<'_>, error: &str) -> Option<Cause> {
    let is_named = |mount: &Mount<'_>| mount.at.mount_path.rsplit('/').next().is_some_and(|name| error.contains(name));
    let is_possible = |mount: &Mount<'_>| is_named(mount) || !log::is_error(error) || error.contains("directory");
    subject.mounts().filter(|mount| !mount.at.sub_path.is_empty() && is_possible(mount)).find_map(|mount| {
        let (files, wanted) = (subject.files(&mount)?, mount.at.sub_path.trim_start_matches("./"));
        (!files.keys().any(|file| Path::new(file).starts_with(wanted))).then(|| {
            let (names, at) = (listed(&Vec::from_iter(files.keys())), &mount.at.mount_path);
            Cause::new(format!(
                "The subPath {wanted:?} is not a key in {mount} (which contains {names}), so a directory is mounted at {at}."
            ))
            .advise(format!("Correct subPath in {}", subject.field("volumeMounts")))
        })
    })
}

/// Names the ConfigMap or Secret of a file that the error or the command refers to.
pub fn origin(subject: Subject<'_>, error: &str) -> Option<Cause> {
    let logged = log::paths(error);
    logged.iter().copied().chain(subject.arguments().flat_map(log::paths)).find_map(|path| {
        let mount = subject.mount_of(path)?;
        let content = *subject.files(&mount)?.get(mount.inner(path).as_str())?;
        let first_line = content.split(|byte| *byte == b'\n').next()?;
        let interpreter = first_line.strip_prefix(b"#!").map(String::from_utf8_lossy);
        let is_run = subject.arguments().next() == Some(path) && error.contains("exec");
        let text = match interpreter {
            _ if first_line.ends_with(b"\r") && (is_run || path.ends_with(".sh")) => {
                format!("The script {path} from {mount} has Windows line endings (CRLF).")
            }
            Some(program) if is_run && log::Fault::of(error) == Some(log::Fault::NoFile) => {
                format!(
                    "The image lacks {}, the interpreter of {path} from {mount}.",
                    program.split_whitespace().next()?
                )
            }
            None if is_run && !content.starts_with(b"\x7fELF") => {
                format!("The script {path} from {mount} has no shebang (#!) line.")
            }
            _ if logged.contains(&path) || error.to_lowercase().contains("config") => {
                format!("The error refers to {path}, which comes from {mount}.")
            }
            _ => return None,
        };
        Some(
            Cause::new(text)
                .run("Correct the file", command!("stay edit {}", remedies::argument(mount.source.as_ref()?))),
        )
    })
}

/// A lock error, while another pod uses the same claim.
pub fn shared_claim(subject: Subject<'_>, error: &str) -> Option<Cause> {
    let is_lock = |word: &str| ["lock", "locked", "flock"].contains(&word.to_lowercase().as_str());
    let own = Some(claims_of(subject.pod)).filter(|_| error.split(|char: char| !char.is_alphabetic()).any(is_lock))?;
    let pods = subject.snapshot.list::<Pod>(subject.namespace())?;
    pods.iter().filter(|other| other.meta().uid != subject.pod.meta().uid && !is_terminal(other)).find_map(|other| {
        let claim = claims_of(other).into_iter().find(|used| own.iter().any(|own| own.claim == used.claim))?.claim;
        let cause = Cause::new(format!("{} uses the same claim, {claim:?}.", ObjectRef::of(&***other)));
        Some(cause.advise("Run one replica with the Recreate strategy, or use a StatefulSet with a claim for each pod"))
    })
}
