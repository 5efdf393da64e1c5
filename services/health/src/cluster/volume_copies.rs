//! Whether each volume has a recent copy that would survive the loss of its machine, and how to restore that copy.

use std::collections::BTreeMap;

use jiff::Timestamp;
use shell_command::{Command, command};

use super::{Cluster, Problem, warning};
use crate::copies::{Method, RecordedCopy, Schedule, Storage, age};

const NAMES_MAX: usize = 5;
const WARNINGS_MAX: usize = 10;
/// A copy is old after two intervals of its schedule, plus this time for copying.
const COPY_SECONDS: u64 = 600;

/// A built-in volume that has a claim and files.
pub struct BoundVolume {
    pub uid: String,
    pub claim: String,
    pub node: String,
}

pub fn problems(cluster: &Cluster, volumes: &[BoundVolume], now: Timestamp) -> Vec<Problem> {
    let saved = &cluster.saved_volumes;
    let (mut problems, mut groups) = (Vec::new(), BTreeMap::<(&str, String), Vec<&str>>::new());
    for volume in volumes {
        let (copies, claim) = (saved.copies.of(&volume.uid), volume.claim.as_str());
        let weakness = weakness(cluster, volume, &copies, now);
        let is_protected = !copies.is_empty() && weakness.is_none();
        let skipped = saved.copies.skipped.get(&volume.uid).filter(|(master, _)| is_up(cluster, master));
        // Another master may have room for the volume.
        let is_copied_elsewhere = |master: &str| copies.first().is_some_and(|copy| copy.master != master);
        let problem = match skipped {
            Some((master, reason)) if !(is_protected && is_copied_elsewhere(master)) => {
                let last = copies
                    .first()
                    .map_or("it has no copy".to_owned(), |copy| format!("its last copy was made at {copy}"));
                Some(warning(
                    format!("{master} skipped the copy of claim {claim}: {reason}; {last}"),
                    format!("fix the cause; {master} will retry within one backup interval"),
                ))
            }
            _ if is_protected => continue,
            _ => weakness.map(|what| warning(what, remedy(cluster, volume, now))),
        };
        let state = match problem {
            Some(problem) if problems.len() < WARNINGS_MAX => {
                problems.push(problem);
                continue;
            }
            Some(_) => "also lack a regular copy on another machine",
            None if saved.contains(&volume.uid) => "are in a backup whose time and place are not recorded",
            None => "are not in any backup",
        };
        groups.entry((state, remedy(cluster, volume, now))).or_default().push(claim);
    }
    for ((state, remedy), claims) in groups {
        let mut names = claims[..claims.len().min(NAMES_MAX)].join(", ");
        if claims.len() > NAMES_MAX {
            names += &format!(" and {} more claims", claims.len() - NAMES_MAX);
        }
        problems.push(warning(format!("the files of {names} {state}"), remedy));
    }
    problems
}

/// Why `copies` do not protect the volume. `None` if they do, or if there are none.
fn weakness(cluster: &Cluster, volume: &BoundVolume, copies: &[&RecordedCopy], now: Timestamp) -> Option<String> {
    let is_elsewhere = |copy: &RecordedCopy| match copy.storage {
        Storage::Remote => true,
        // An external disk is the best that a single master can do.
        Storage::OtherDisk if cluster.masters.len() == 1 => true,
        _ => copy.master != volume.node,
    };
    let copy = *copies.iter().min_by_key(|copy| (!is_elsewhere(copy), !is_available(cluster, copy)))?;
    let renews = |schedule: &&Schedule| {
        let is_own = |copy: &RecordedCopy| copy.method == schedule.method && copy.master == schedule.master;
        let has_copy_elsewhere = copies.iter().any(|copy| is_own(copy) && is_elsewhere(copy));
        let renews_this_copy = schedule.method != Method::Peer && is_own(copy);
        is_up(cluster, &schedule.master) && (schedule.master != volume.node || has_copy_elsewhere || renews_this_copy)
    };
    let interval = cluster.saved_volumes.copies.schedules.iter().filter(renews).map(|it| it.interval.as_secs()).min();
    let seconds = u64::try_from(now.duration_since(copy.time).as_secs()).unwrap_or(0);
    let (claim, unscheduled) = (&volume.claim, if interval.is_none() { ", and no schedule renews it" } else { "" });
    let what = if !is_elsewhere(copy) {
        format!("the only copy of claim {claim} is on its own machine{unscheduled}")
    } else if !is_available(cluster, copy) {
        format!("the copy of claim {claim} is on a machine that is down or has left the cluster{unscheduled}")
    } else {
        match interval {
            None => format!("no schedule renews the copy of claim {claim}"),
            Some(interval) if seconds.saturating_sub(COPY_SECONDS) / 2 > interval => {
                format!("the last copy of claim {claim} is old")
            }
            Some(_) => return None,
        }
    };
    Some(format!("{what}: it was made {}, at {copy}", age(copy.time, now)))
}

fn remedy(cluster: &Cluster, volume: &BoundVolume, now: Timestamp) -> String {
    let schedules = &cluster.saved_volumes.copies.schedules;
    let is_scheduled = |master: &str| schedules.iter().any(|schedule| schedule.master == master);
    let others = cluster.answering().map(|master| master.name.as_str()).filter(|master| *master != volume.node);
    let Some(master) = others.min_by_key(|master| !is_scheduled(master)) else {
        return format!(
            "only another master or external storage can hold a safe copy: add a machine with `forestay token create --for machine --print-join-command`, or start {} with --backup-claims and either --backup-s3 or a --backup-dir on a network share or external disk",
            volume.node
        );
    };
    let regularly = match is_scheduled(master) {
        true => format!("wait for the next scheduled copy on {master}"),
        false => {
            "run `forestay settings set volume-copies=true`, so that masters copy volumes at every --backup-interval"
                .to_owned()
        }
    };
    format!(
        "{regularly}; to make a copy now, run `forestay backup --backup-claims --to /var/lib/forestay-backup-{}` on {master}",
        now.strftime("%Y%m%d-%H%M%S")
    )
}

/// How to restore a volume's newest available copy with the additional `flags`, and what that loses.
pub fn restore_advice(cluster: &Cluster, uid: &str, claim: &str, flags: &Command, now: Timestamp) -> String {
    let copies = cluster.saved_volumes.copies.of(uid);
    let Some(copy) = copies.into_iter().min_by_key(|copy| !is_available(cluster, copy)) else {
        let restore = command!("forestay restore --to-time now --claims {} {}", claim, flags);
        return format!("run `{restore}` on a master that has a backup of the claim (none is recorded)");
    };
    let machine = match is_up(cluster, &copy.master) {
        true => copy.master.clone(),
        false => format!("a master that can read this backup ({} made it, and is unavailable)", copy.master),
    };
    format!(
        "run `{}` on {machine}, which loses everything written since the copy was made at {} ({})",
        command!("{} {}", copy.restore_command(), flags),
        copy.time,
        age(copy.time, now)
    )
}

fn is_up(cluster: &Cluster, master: &str) -> bool {
    cluster.masters.get(master).is_some_and(Result::is_ok)
}

fn is_available(cluster: &Cluster, copy: &RecordedCopy) -> bool {
    copy.storage == Storage::Remote || is_up(cluster, &copy.master)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{cluster::tests::sound, copies::tests::copy};

    /// All copies except manual ones are renewed every hour.
    fn with(copies: &[RecordedCopy]) -> Cluster {
        let (mut cluster, interval) = (sound(), Duration::from_secs(3600));
        let renewed = copies.iter().filter(|copy| copy.method != Method::Manual);
        cluster.saved_volumes.copies.schedules =
            renewed.map(|copy| Schedule { method: copy.method, master: copy.master.clone(), interval }).collect();
        cluster.saved_volumes.copies.all = copies.to_vec();
        cluster
    }

    fn report(cluster: &Cluster, hours: i64) -> String {
        let volume = BoundVolume { uid: "uid".into(), claim: "shop/db".into(), node: "m1".into() };
        let found = problems(cluster, &[volume], Timestamp::from_second(hours * 3600).unwrap());
        found.first().map(|problem| format!("{}\n{}", problem.what, problem.remedy)).unwrap_or_default()
    }

    #[test]
    fn only_a_recent_scheduled_copy_on_another_machine_protects_a_volume() {
        let in_s3 = RecordedCopy { storage: Storage::Remote, ..copy(Method::Uploaded, "m1") };
        assert_eq!(report(&with(&[copy(Method::Scheduled, "m1"), in_s3]), 2), "");
        assert_eq!(report(&with(&[copy(Method::Peer, "gone"), copy(Method::Peer, "m2")]), 2), "");
        for (method, master, expected) in [
            (Method::Manual, "m1", "is on its own machine, and no schedule renews it"),
            (Method::Scheduled, "m1", "is on its own machine: "),
            (Method::Manual, "m2", "no schedule renews the copy"),
            (Method::Peer, "gone", "has left the cluster"),
            (Method::Peer, "m2", "is old: it was made 3 hours ago, at 1970-01-01T00:00:00Z on m2 in /my backup"),
        ] {
            let text = report(&with(&[copy(method, master)]), 3);
            assert!(text.contains(expected) && text.ends_with("` on m2"), "{text}");
        }
    }

    #[test]
    fn skipped_copy_is_reported_unless_another_master_has_a_newer_one() {
        let mut cluster = with(&[copy(Method::Peer, "m2")]);
        cluster.saved_volumes.copies.skipped.insert("uid".into(), ("m3".into(), "no room".into()));
        assert_eq!(report(&cluster, 1), "");
        cluster.saved_volumes.copies.all.clear();
        assert!(report(&cluster, 1).starts_with("m3 skipped the copy of claim shop/db: no room; it has no copy"));
    }

    #[test]
    fn restore_advice_names_an_available_copy_and_its_machine() {
        let cluster = with(&[copy(Method::Peer, "gone"), copy(Method::Manual, "m3")]);
        let advice = restore_advice(&cluster, "uid", "shop/db", &Command::from("--to-node m2"), Timestamp::UNIX_EPOCH);
        let expected = "run `forestay restore --from '/my backup' --claims shop/db --to-node m2` on m3, which loses";
        assert!(advice.starts_with(expected), "{advice}");
    }
}
