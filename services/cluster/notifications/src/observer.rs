//! Combines the parts of a check. If the cluster cannot be checked as a whole, smaller parts confine the failure.

use std::time::Duration;

use anyhow::Result;
use diagnosis::alerts::Scope;
use tokio::time::Instant;

use crate::{
    check::{Part, Report},
    findings::{Observation, is_duplicate, of_failure},
};

/// After this time or this many findings, the remaining namespaces wait for the next check.
const NAMESPACES_TIME: Duration = Duration::from_secs(180);
const FINDINGS_MAX: usize = 4000;

#[derive(Default)]
pub struct Observer {
    /// The next check continues after this namespace, so that slow ones cannot starve the rest.
    last_namespace: String,
}

impl Observer {
    pub async fn observe<F: Future<Output = Result<Report>>>(&mut self, run: impl Fn(Part) -> F) -> Observation {
        let mut seen = Observation::default();
        match run(Part::Doctor).await {
            Ok(report) => add(&mut seen, report),
            Err(error) => {
                seen.is_cluster_partial = true;
                seen.findings.push(of_failure("", "volumes and the pod network", &error, "stay doctor".into()));
                match run(Part::Machines).await {
                    Ok(report) => add(&mut seen, report),
                    Err(error) => seen.diagnosis_error = Some(format!("{error:#}")),
                }
            }
        }
        if let Ok(report) = run(Part::Survey(Scope::Cluster)).await {
            add(&mut seen, report);
        } else if let Err(error) = self.survey_parts(run, &mut seen).await {
            seen.diagnosis_error = Some(format!("{error:#}"));
        }
        seen
    }

    async fn survey_parts<F: Future<Output = Result<Report>>>(
        &mut self,
        run: impl Fn(Part) -> F,
        seen: &mut Observation,
    ) -> Result<()> {
        let mut namespaces = run(Part::ListNamespaces).await?.namespaces;
        namespaces.sort_by_cached_key(|name| (*name <= self.last_namespace, name.clone()));
        match run(Part::Survey(Scope::Nodes)).await {
            Ok(report) => add(seen, report),
            Err(error) => {
                seen.is_cluster_partial = true;
                seen.findings.push(of_failure("", "the nodes", &error, "stay why -A".into()));
            }
        }
        let deadline = Instant::now() + NAMESPACES_TIME;
        for name in namespaces {
            if Instant::now() >= deadline || seen.findings.len() >= FINDINGS_MAX {
                seen.unchecked.insert(name);
                continue;
            }
            self.last_namespace.clone_from(&name);
            match run(Part::Survey(Scope::Namespace(name.clone()))).await {
                Ok(report) => add(seen, report),
                Err(error) => {
                    let command = shell_command::command!("stay why -n {}", name);
                    seen.findings.push(of_failure(&name, "this namespace", &error, command));
                    seen.unchecked.insert(name);
                }
            }
        }
        Ok(())
    }
}

fn add(seen: &mut Observation, mut report: Report) {
    report.findings.retain(|finding| !is_duplicate(finding, &seen.findings));
    seen.findings.extend(report.findings);
    seen.unreachable.extend(report.unreachable);
    seen.unverified.extend(report.unverified);
    seen.is_partial |= report.is_partial;
    seen.is_cluster_partial |= report.truncated.iter().any(String::is_empty);
    seen.unchecked.extend(report.truncated.into_iter().filter(|name| !name.is_empty()));
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;
    use crate::findings::Finding;

    fn finding(namespace: &str) -> Finding {
        Finding { namespace: namespace.into(), object: "pod/p".into(), ..Finding::default() }
    }

    /// All parts time out that include one of the namespaces before "z".
    async fn run(part: Part) -> Result<Report> {
        Ok(match part {
            Part::ListNamespaces => {
                Report { namespaces: ["a", "b", "c", "d", "z"].map(String::from).into(), ..Report::default() }
            }
            Part::Machines => Report { unreachable: vec!["m2".into()], ..Report::default() },
            Part::Survey(Scope::Nodes) => Report::default(),
            Part::Survey(Scope::Namespace(name)) if name == "z" => {
                Report { findings: vec![finding("z")], ..Report::default() }
            }
            _ => {
                tokio::time::advance(Duration::from_secs(60)).await;
                bail!("timed out")
            }
        })
    }

    #[tokio::test(start_paused = true)]
    async fn failing_namespaces_are_reported_and_hide_no_others() {
        let mut observer = Observer::default();
        let first = observer.observe(run).await;
        assert!(first.findings.iter().any(|found| found.object == "namespace/a" && found.cause.contains("timed out")));
        assert!(first.unreachable == ["m2"] && !first.covers(&finding("a")) && !first.covers(&finding("z")));
        let second = observer.observe(run).await;
        assert!(second.findings.contains(&finding("z")) && second.covers(&finding("z")));
    }
}
