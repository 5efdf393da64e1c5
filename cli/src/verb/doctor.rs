//! `stay doctor`: problems of the cluster and of the network between its nodes, with their remedies.

use diagnosis::impact::{WeakPoint, weak_points};
use health::{Cluster, Problem};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::status::exit_code;
use crate::{
    output::{self, Format, Streams},
    session::Session,
};

/// Diagnose cluster problems and suggest fixes. Exits with code 1 if errors are found
#[derive(Debug, clap::Args)]
pub struct Doctor {
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl Doctor {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let (cluster, now) = (Box::pin(Cluster::examine(&session.health_source()?)).await, Timestamp::now());
        let (problems, code) = ([cluster.problems(now), cluster.stuck_pods()].concat(), exit_code(&cluster, now));
        // Possible failures would distract from an actual one.
        let notes = match code == 0 && cluster.nodes.len() > 1 {
            true => Box::pin(weak_points(session.diagnosis_source()?, cluster.voters())).await,
            false => Vec::new(),
        };
        if let Some(format) = &self.output {
            let entry = |severity: &str, what: &str, remedy: &str| json!({"severity": severity, "what": what, "remedy": remedy});
            let problems = problems.iter().map(|it| entry(it.severity.name(), &it.what, &it.remedy));
            let notes = notes.iter().map(|it| entry("note", &it.what, &it.remedy.to_string()));
            output::print_value(streams.out, format, &Value::Array(problems.chain(notes).collect()))?;
        } else {
            write!(streams.out, "{}", report(&problems))?;
            for WeakPoint { what, remedy } in notes {
                writeln!(streams.out, "note: {what}\n    {remedy}")?;
            }
        }
        Ok(code)
    }
}

pub fn report(problems: &[Problem]) -> String {
    let lines = |Problem { severity, what, remedy }: &Problem| format!("{}: {what}\n    {remedy}\n", severity.name());
    if problems.is_empty() { "No problems found.\n".to_owned() } else { problems.iter().map(lines).collect() }
}
