//! Whether enough masters answer and vote, so that one leads and the API serves.

use jiff::Timestamp;

use super::{Cluster, Problem, error, masters::RECOVER, warning};

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, master) in &cluster.masters {
        if let Err(silence) = master {
            problems.push(error(format!("master {name} does not answer: {silence}"), cluster.remedy_for_lost(name)));
        } else if cluster.part_of(name) == "learns" {
            let remedy = "wait until it has caught up: `stay status` says then that it votes";
            problems.push(error(format!("master {name} does not vote yet"), remedy));
        }
    }
    let leads = cluster.stores().any(|(_, store)| store.members.iter().any(|member| member.leads));
    if cluster.stores().next().is_some() && !leads {
        let remedy = format!(
            "more than half of the masters have to run and reach each other on the port of their stores, 2380; {RECOVER}"
        );
        problems.push(error("no master leads: nothing can be written", remedy));
    }
    if let Some(reason) = &cluster.api {
        let remedy =
            format!("start more than half of the masters: the log of each says why one does not run; {RECOVER}");
        problems.push(error(format!("the API does not answer: {reason}"), remedy));
    }
    if cluster.masters.len() > 1 && cluster.masters.len().is_multiple_of(2) && cluster.witness().is_none() {
        let (count, less) = (cluster.masters.len(), cluster.masters.len() - 1);
        problems.push(warning(
            format!("{count} masters survive no more losses than {less}"),
            "join one more: `forestay token create --for master --print-join-command` on a master says how; with `--for witness`, a small machine without data will do",
        ));
    }
    problems
}
