//! Problems of the masters as a whole: a lost majority, and old masters that run again after a recovery. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::{Cluster, Problem, error};

/// The way on without a majority.
pub const RECOVER: &str = "this machine may be the isolated one, so first run `stay doctor` on the other masters. Only if half or more \
    of the masters are off and permanently lost, run `forestay recover` on a surviving master; this keeps that \
    master's writes and discards any that exist only on the lost masters";

/// How to turn a master of another cluster into a member of the cluster of `successor`. `--force` is safe, because
/// `--master-only` always saves the data; it is needed because the master's former peers may be gone.
fn rejoin(old: &str, successor: &str) -> String {
    format!(
        "on {old}, stop the master and run `forestay reset --master-only --force`, which backs up the master's data and keeps pods and volumes. Then, on {successor}, run `forestay token create --for master --print-join-command` (`--for machine` for `forestay up`), and run the printed command on {old}"
    )
}

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    if cluster.stores_by_id.len() > 1 {
        let sides: Vec<String> =
            cluster.stores_by_id.values().map(|side| Vec::from_iter(side.clone()).join(", ")).collect();
        problems.push(error(
            format!(
                "the masters form {} clusters, each with its own leader and data: {}",
                sides.len(),
                sides.join("; ")
            ),
            format!(
                "choose the cluster to keep; {}",
                rejoin("each master in the other clusters", "a master that you are keeping")
            ),
        ));
    }
    problems.extend(cluster.of_old_masters());
    problems
}

impl Cluster {
    /// What to do about a master that does not answer. Removing one needs a majority.
    pub(super) fn remedy_for_lost(&self, name: &str) -> String {
        let has_majority = self.stores().any(|(_, store)| {
            let voters = || store.members.iter().filter(|member| member.votes);
            let witness = store.witness.as_ref().filter(|witness| witness.votes);
            let has_its_vote = witness.is_some_and(|witness| witness.silence.is_empty() && !witness.is_ahead);
            let votes = voters().filter(|member| member.silence.is_empty()).count() + usize::from(has_its_vote);
            votes * 2 > voters().count() + usize::from(witness.is_some())
        });
        match has_majority {
            true => format!(
                "start the master; if it is permanently lost, run `forestay members --remove {name}` on another master, then add a new master"
            ),
            false => format!("start the master; {RECOVER}"),
        }
    }

    /// The masters from before a recovery or restore that run, by name and the master on which the cluster continues;
    /// each with whether it still serves.
    pub(super) fn old_masters(&self) -> BTreeMap<(&str, &str), bool> {
        let mut found = BTreeMap::new();
        for status in self.answering() {
            let name = status.name.as_str();
            found.extend(status.old_masters.iter().map(|old| ((old.name.as_str(), name), old.serves)));
            found.extend(status.replaced_by.iter().map(|successor| ((name, successor.name.as_str()), false)));
        }
        found
    }

    /// Whether the kubeconfig leads to old masters only, so that nothing else is known of the cluster.
    pub(super) fn has_only_replaced_masters(&self) -> bool {
        self.answering().next().is_some() && self.answering().all(|status| status.replaced_by.is_some())
    }

    pub fn of_old_masters(&self) -> Vec<Problem> {
        let problem = |((old, successor), serves)| {
            let state = if serves { "it is still running and may accept writes" } else { "it has stopped serving" };
            let what = format!(
                "old master {old} belongs to a different cluster from {successor}, where this cluster was recovered or restored: {state}. It may have writes that are missing from {successor}'s cluster"
            );
            error(what, rejoin(old, successor))
        };
        self.old_masters().into_iter().map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::cluster::v1::{OtherMaster, StatusResponse};

    use super::*;
    use crate::cluster::{
        Severity,
        tests::{now, sound},
    };

    fn other(name: &str) -> OtherMaster {
        OtherMaster { name: name.into(), url: format!("https://{name}:2380"), serves: true }
    }

    #[test]
    fn a_lost_master_is_removed_with_a_majority_and_recovered_from_without() {
        let remedy = |lost: &[&str]| {
            let mut cluster = sound();
            cluster.masters.retain(|name, _| !lost.contains(&name.as_str()));
            let stores = cluster.masters.values_mut().flatten().filter_map(|master| master.store.as_mut());
            for member in stores.flat_map(|store| &mut store.members).filter(|it| lost.contains(&it.name.as_str())) {
                member.silence = "no route to host".into();
            }
            cluster.add_others();
            cluster.problems(now()).into_iter().map(|problem| problem.remedy).collect::<String>()
        };
        assert!(remedy(&["m3"]).contains("members --remove m3") && !remedy(&["m3"]).contains("recover"));
        assert_eq!(remedy(&["m2", "m3"]).matches("may be the isolated one").count(), 1);
        assert!(remedy(&["m2", "m3"]).contains("forestay recover") && !remedy(&["m2", "m3"]).contains("--remove"));
    }

    #[test]
    fn an_old_master_is_an_error_on_either_side() {
        let mut recovered = sound();
        recovered.masters.values_mut().flatten().next().unwrap().old_masters = vec![other("b")];
        let status = StatusResponse { name: "b".into(), replaced_by: Some(other("m1")), ..StatusResponse::default() };
        let old = Cluster { masters: [("b".into(), Ok(status))].into(), api: Some("refused".into()), ..sound() };
        for cluster in [recovered, old] {
            let problems = cluster.problems(now());
            assert_eq!((problems.len(), problems[0].severity), (1, Severity::Error), "{problems:?}");
            assert!(
                problems[0].what.starts_with("old master b belongs to a different cluster from m1"),
                "{problems:?}"
            );
            assert!(problems[0].what.contains("may have writes"), "{problems:?}");
            assert!(problems[0].remedy.starts_with("on b, stop the master and run `forestay reset --master-only"));
        }
    }
}
