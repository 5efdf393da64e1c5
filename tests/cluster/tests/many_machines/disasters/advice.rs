//! Decides what an operator does about a problem that `stay doctor` prints. Commands are taken from its text.

use super::site::{Name, Role};

#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub is_error: bool,
    pub what: String,
    pub remedy: String,
}

/// What the operator knows without asking the cluster.
pub struct Facts {
    pub machines: Vec<Name>,
    pub destroyed: Vec<Name>,
    /// The machine whose disk has the database's files, unless it was destroyed.
    pub database_node: Option<Name>,
    pub is_database_down: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// On the first master.
    Run(String),
    RestoreClaim(Name, String),
    ResetMasterAndJoin(Name, String),
    Join(Name, Role),
    DeleteCa(Name),
    Reconnect(Name),
    FreeSpace(Name),
}

/// `None` means waiting: the problem should pass, or its remedy does not apply.
pub fn action(problem: &Problem, facts: &Facts) -> Option<Action> {
    let commands = || problem.remedy.split('`').skip(1).step_by(2).map(str::to_owned);
    let command = |start: &str| commands().find(|command| command.starts_with(start));
    let resume = command("forestay keys rotate-").or(command("stay upgrade --resume"));
    if problem.what.contains("unfinished") || problem.what.contains("in progress") {
        return resume.map(Action::Run);
    }
    if facts.is_database_down {
        let adopts_database = |command: &String| {
            facts.database_node.is_some_and(|node| command.contains(&format!("--node {node} --claim data-db-0 ")))
        };
        // The operator knows that the directories which a move has set aside are outdated.
        let is_current = |command: &String| !command.contains(".moved-") && !command.contains(".replaced-");
        if let Some(adopt) = commands().filter(is_current).find(adopts_database) {
            return Some(Action::Run(adopt));
        }
    }
    let mut words = problem.what.split(|character: char| !character.is_alphanumeric());
    let machine = *words.find_map(|word| facts.machines.iter().find(|name| **name == word))?;
    if !problem.is_error {
        return None;
    }
    if let Some(restore) = command("forestay restore").filter(|_| facts.database_node.is_none()) {
        let named = facts.machines.iter().find(|name| problem.remedy.contains(&format!("`{restore}` on {name},")));
        return Some(Action::RestoreClaim(named.copied().unwrap_or(super::site::FIRST_MASTER), restore));
    }
    if facts.destroyed.contains(&machine) {
        let delete = command("stay delete node").filter(|_| facts.database_node.is_some());
        return command("forestay members --remove").or(delete).map(Action::Run);
    }
    if problem.what.contains(&format!("the disk on {machine} is full")) {
        return Some(Action::FreeSpace(machine));
    }
    if let Some(reset) = command("forestay reset").filter(|_| machine != super::site::FIRST_MASTER) {
        return Some(Action::ResetMasterAndJoin(machine, reset));
    }
    let join = command("forestay token create --print-join-command").map(|_| Action::Join(machine, Role::Node));
    join.or(command("forestay reconnect").map(|_| Action::Reconnect(machine)))
}

/// A node that first joined after a CA rotation cannot recognize the restored CA, and says what to do.
pub fn after_failed_join(node: Name, error: &str) -> Option<Action> {
    error.contains("or a restore, delete pki/ca.crt from the data directory").then_some(Action::DeleteCa(node))
}
