//! Whether pods could follow their volumes to another node.

use api_client::Error;
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolume, Pod},
};

use super::trial::Trial;
use crate::{
    read::{self, Source},
    snapshot::Snapshot,
};

/// Says why the replacements of `pods` would not run if the volumes on node `from` became `moved`.
///
/// # Errors
/// Returns an error if a response of the server cannot be decoded.
pub async fn obstacle(
    source: impl Into<Source>,
    from: &str,
    moved: &[PersistentVolume],
    pods: &[Pod],
) -> Result<Option<String>, Error> {
    // A trial replaces only scheduled pods, and these may be pending after a drain.
    let mut pods = pods.to_vec();
    for pod in &mut pods {
        from.clone_into(&mut pod.spec.get_or_insert_default().node_name);
    }
    let (source, mut snapshot): (Source, _) = (source.into(), Snapshot::unread(read::now()));
    let found = read::complete(&source, &mut snapshot, |snapshot| simulate(snapshot, from, moved, &pods)).await?;
    Ok(found.or_else(|| snapshot.unreadable().first().map(|what| format!("cannot read {what}"))))
}

fn simulate<'a>(snapshot: &'a Snapshot, from: &str, moved: &[PersistentVolume], pods: &'a [Pod]) -> Option<String> {
    let mut trial = Trial::new(snapshot);
    trial.nodes = vec![from.to_owned()];
    for volume in moved {
        trial.after.put(volume.clone());
    }
    for pod in pods {
        trial.after.remove::<Pod>(&pod.meta().namespace, &pod.meta().name);
    }
    let (_, unplaced) = trial.place(pods.iter().collect());
    if let Some((pod, replacement)) = unplaced.first() {
        return Some(format!("pod {} would not run: {}", pod.meta().name, replacement.pod.problem));
    }
    let problem = trial.impact.findings.iter().find(|found| found.is_problem)?;
    Some(format!("{} {} {}", problem.object.kind, problem.object.name, problem.finding))
}
