//! `stay doctor`: problems of the cluster and of the network between its nodes, with their remedies.

use jiff::Timestamp;

use super::status::exit_code;
use crate::{
    health::{Cluster, reachability},
    output::{self, Format, Streams},
    session::Session,
};

/// Diagnose the cluster: print problems with their remedies; exits with 1 on errors
#[derive(Debug, clap::Args)]
pub struct Doctor {
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl Doctor {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let (mut cluster, now) = (Cluster::observe(session).await?, Timestamp::now());
        cluster.paths = reachability::observe(&session.client()?, &session.network_client()?, &cluster.nodes).await;
        let problems = cluster.problems(now);
        match &self.output {
            Some(format) => output::print_value(streams.out, format, &cluster.to_value(now)["troubles"])?,
            None if problems.is_empty() => writeln!(streams.out, "No trouble found.")?,
            None => {
                for problem in &problems {
                    writeln!(streams.out, "{}: {}\n    {}", problem.severity.name(), problem.what, problem.remedy)?;
                }
            }
        }
        Ok(exit_code(&cluster, now))
    }
}
