//! Whether enough masters answer and vote, so that one leads and the API serves.

use jiff::Timestamp;

use super::{Cluster, Problem, error, masters::RECOVER, warning};

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, master) in &cluster.masters {
        if let Err(silence) = master {
            problems.push(error(format!("master {name} is not responding: {silence}"), cluster.remedy_for_lost(name)));
        } else if cluster.part_of(name) == "learns" {
            let remedy = "wait for the master to catch up; `stay status` will then show it as a voter";
            problems.push(error(format!("master {name} is not a voting member yet"), remedy));
        }
    }
    let leads = cluster.stores().any(|(_, store)| store.members.iter().any(|member| member.leads));
    if cluster.stores().next().is_some() && !leads {
        let remedy = format!(
            "more than half of the masters must be running and able to reach each other on the store's port (2380); {RECOVER}"
        );
        problems.push(error("the masters have no leader, so the cluster cannot accept writes", remedy));
    }
    if let Some(reason) = &cluster.api {
        let remedy = format!(
            "start more than half of the masters (check each master's log to see why it is not running); {RECOVER}"
        );
        problems.push(error(format!("the API is not responding: {reason}"), remedy));
    }
    // These problems have one cause, and a recovery is the last resort.
    for problem in problems.iter_mut().filter(|problem| problem.remedy.ends_with(RECOVER)).skip(1) {
        problem.remedy = problem.remedy.replace(&format!("; {RECOVER}"), "");
    }
    if cluster.masters.len() > 1 && cluster.masters.len().is_multiple_of(2) && cluster.witness().is_none() {
        let (count, less) = (cluster.masters.len(), cluster.masters.len() - 1);
        problems.push(warning(
            format!("{count} masters provide no more fault tolerance than {less}"),
            "add another master: run `forestay token create --for master --print-join-command` on a master to get the join command (`--for machine` for a master that also runs pods); alternatively, use `--for witness` to add a witness, which stores no data and can run on a small machine",
        ));
    }
    problems
}
