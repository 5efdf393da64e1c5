//! Mirror pods show static pods in the API. Their spec is that of the manifest: nobody can change a static pod there.
//!
//! [`plan`] compares both sides. It is repeated after each change, and once the API server answers again.

use std::{collections::HashMap, sync::Arc, time::Duration};

use api_client::{Cache, Client, Reflector};
use kubelet_host::retry::Retry;
use objects::annotation::{CONFIG_HASH, CONFIG_MIRROR};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Pod, PodStatus},
        meta::v1::{DeleteOptions, ObjectMeta, OwnerReference, Preconditions},
    },
};
use tracing::{info, warn};

use super::{StaticPods, manifest::is_mirror, name_of};
use crate::pod::status_change::{StatusChange, status_change};

const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Delay before a status that another writer changed is written again.
const REPEAT_DELAY: Duration = Duration::from_secs(1);

/// The last status written to each mirror pod, by its uid, and the resource version it led to.
type Sent = HashMap<String, (PodStatus, String)>;

#[derive(Clone, Debug, PartialEq)]
enum Action {
    Create(Pod),
    UpdateStatus(Pod, StatusChange),
    /// Delete the mirror of another pod, or one that somebody has begun to delete.
    Delete(Arc<Pod>),
    /// A pod that is no mirror has the name.
    Blocked(Arc<Pod>),
}

/// What makes the API's pods of this node show its static pods. Pure.
fn plan(own: &[Arc<Pod>], api: &[Arc<Pod>], node: &OwnerReference, sent: &Sent) -> Vec<Action> {
    let mut actions = Vec::new();
    for pod in own {
        let shown = api.iter().find(|shown| name_of(shown) == name_of(pod));
        let hash = pod.meta().annotations.get(CONFIG_HASH);
        actions.extend(match shown {
            None => Some(Action::Create(mirror(pod, node))),
            Some(other) if !is_mirror(other) => Some(Action::Blocked(other.clone())),
            Some(old)
                if old.meta().deletion_timestamp.is_some() || old.meta().annotations.get(CONFIG_MIRROR) != hash =>
            {
                Some(Action::Delete(old.clone()))
            }
            Some(mirror) => {
                let wanted = objects::pod::status(pod);
                let change = status_change(mirror, sent.get(&mirror.meta().uid), wanted);
                let updated = Pod { status: Some(wanted.clone()), ..Pod::clone(mirror) };
                (change != StatusChange::None).then_some(Action::UpdateStatus(updated, change))
            }
        });
    }
    let is_left = |mirror: &&Arc<Pod>| is_mirror(mirror) && own.iter().all(|pod| name_of(pod) != name_of(mirror));
    actions.extend(api.iter().filter(is_left).map(|left| Action::Delete(left.clone())));
    actions
}

fn mirror(pod: &Pod, node: &OwnerReference) -> Pod {
    let meta = pod.meta();
    let mut annotations = meta.annotations.clone();
    annotations.insert(CONFIG_MIRROR.to_owned(), annotations.get(CONFIG_HASH).cloned().unwrap_or_default());
    let metadata = ObjectMeta {
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        labels: meta.labels.clone(),
        annotations,
        owner_references: vec![node.clone()],
        ..Default::default()
    };
    let mut spec = pod.spec.clone();
    // The API server has it from the pod's class.
    spec.get_or_insert_default().priority = None;
    Pod { metadata: Some(metadata), spec, status: None }
}

/// Keeps the mirror pods of one node.
pub struct MirrorPods {
    pub node: String,
    pub pods: Arc<StaticPods>,
    /// Has this node's pods, and its Node object.
    pub reflector: Reflector,
    pub client: Client,
}

impl MirrorPods {
    /// Runs until `shutdown`.
    pub async fn run(self, shutdown: Shutdown) {
        let mut changes = self.pods.changes.subscribe();
        tokio::select! {
            () = shutdown.triggered() => return,
            () = self.reflector.synced() => {}
        }
        let (mut sent, mut retry) = (Sent::new(), Retry::new(RETRY, RETRY_MAX));
        loop {
            changes.borrow_and_update();
            let mut pause = Duration::MAX;
            match self.reconcile(&mut sent).await {
                Ok(()) => _ = retry.reset(),
                Err(error) => {
                    if retry.should_log(&error) {
                        warn!(error, "cannot update one or more mirror pods, retrying");
                    }
                    pause = retry.wait();
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                _ = changes.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// # Errors
    /// The first problem. The other pods are taken care of all the same.
    async fn reconcile(&self, sent: &mut Sent) -> Result<(), String> {
        let (pods, nodes): (Cache<Pod>, Cache<Node>) = (self.reflector.cache(), self.reflector.cache());
        let (Some(own), api) = (self.pods.shown(), pods.list()) else { return Ok(()) };
        if own.is_empty() && !api.iter().any(|pod| is_mirror(pod)) {
            return Ok(());
        }
        let node = nodes.get("", &self.node).ok_or("the node is not registered")?;
        let owner = OwnerReference {
            api_version: "v1".to_owned(),
            kind: Node::KIND.to_owned(),
            name: self.node.clone(),
            uid: node.meta().uid.clone(),
            controller: Some(true),
            block_owner_deletion: None,
        };
        sent.retain(|uid, _| api.iter().any(|pod| pod.meta().uid == *uid));
        let mut first = Ok(());
        for action in plan(&own, &api, &owner, sent) {
            let done = match action {
                // The garbage collector would delete it again.
                Action::Create(_) if objects::meta::is_deleting(node.meta()) => {
                    Err("the Node is being deleted".to_owned())
                }
                action => self.perform(action, sent).await,
            };
            first = first.and(done);
        }
        first
    }

    async fn perform(&self, action: Action, sent: &mut Sent) -> Result<(), String> {
        match action {
            Action::Create(pod) => {
                let (namespace, name) = name_of(&pod);
                match self.client.create(&pod).await {
                    Ok(_) => info!(namespace, name, "created a mirror pod"),
                    // The watch has not delivered it yet.
                    Err(error) if error.is_already_exists() => {}
                    Err(error) => return Err(format!("cannot create the mirror pod {namespace}/{name}: {error}")),
                }
            }
            Action::UpdateStatus(pod, change) => {
                if change == StatusChange::Overwritten {
                    tokio::time::sleep(REPEAT_DELAY).await;
                }
                let (namespace, name) = name_of(&pod);
                match self.client.update_status(&pod).await {
                    Ok(written) => {
                        let version = written.meta().resource_version.clone();
                        sent.insert(pod.meta().uid.clone(), (pod.status.clone().unwrap_or_default(), version));
                    }
                    // The watch delivers the newer state, or the deletion.
                    Err(error) if error.is_conflict() || error.is_not_found() => {}
                    Err(error) => {
                        return Err(format!("cannot update the status of the mirror pod {namespace}/{name}: {error}"));
                    }
                }
            }
            Action::Delete(pod) => {
                let (namespace, name) = name_of(&pod);
                let options = DeleteOptions {
                    grace_period_seconds: Some(0),
                    preconditions: Some(Preconditions { uid: Some(pod.meta().uid.clone()), resource_version: None }),
                    ..Default::default()
                };
                match self.client.delete::<Pod>(namespace, name, options).await {
                    Err(error) if !error.is_not_found() && !error.is_conflict() => {
                        return Err(format!("cannot delete the mirror pod {namespace}/{name}: {error}"));
                    }
                    _ => info!(namespace, name, "deleted an orphaned mirror pod"),
                }
            }
            Action::Blocked(pod) => {
                let (namespace, name) = name_of(&pod);
                return Err(format!(
                    "{namespace}/{name} has the same name as a static pod: delete the conflicting pod, or rename the static pod"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use jiff::Timestamp;
    use proto::k8s::meta::v1::Time;

    use super::*;
    use crate::static_pods::manifest;

    fn read(name: &str, image: &str) -> Arc<Pod> {
        let text = format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{containers: [{{name: c, image: {image}}}]}}}}"
        );
        Arc::new(manifest::read(&text, "f", "n1", Timestamp::UNIX_EPOCH).unwrap().pod)
    }

    fn node() -> OwnerReference {
        OwnerReference { name: "n1".into(), controller: Some(true), ..Default::default() }
    }

    fn planned(own: &[Arc<Pod>], api: &[Pod]) -> String {
        let api: Vec<Arc<Pod>> = api.iter().cloned().map(Arc::new).collect();
        let line = |action| match action {
            Action::Create(pod) => format!("create {}", pod.meta().name),
            Action::UpdateStatus(pod, _) => format!("update {} to {}", pod.meta().name, objects::pod::phase(&pod)),
            Action::Delete(pod) => format!("delete {}", pod.meta().name),
            Action::Blocked(pod) => format!("blocked by {}", pod.meta().name),
        };
        plan(own, &api, &node(), &Sent::new()).into_iter().map(line).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn mirrors_follow_the_static_pods() {
        let web = read("web", "web:1");
        assert_eq!(planned(from_ref(&web), &[]), "create web-n1");
        let mut shown = mirror(&web, &node());
        shown.status = Some(PodStatus { phase: "Pending".into(), ..Default::default() });
        assert_eq!(planned(from_ref(&web), &[shown.clone()]), "");
        let running = PodStatus { phase: "Running".into(), ..Default::default() };
        let running = Arc::new(Pod { status: Some(running), ..Pod::clone(&web) });
        assert_eq!(planned(&[running], &[shown.clone()]), "update web-n1 to Running");
        assert_eq!(planned(&[read("web", "web:2")], &[shown.clone()]), "delete web-n1");
        assert_eq!(planned(&[], &[shown.clone(), Pod::default()]), "delete web-n1");
        shown.meta_mut().deletion_timestamp = Some(Time::default());
        assert_eq!(planned(from_ref(&web), &[shown.clone()]), "delete web-n1");
        shown.meta_mut().annotations.clear();
        assert_eq!(planned(&[web], &[shown]), "blocked by web-n1");
    }

    /// As NodeRestriction wants it.
    #[test]
    fn a_mirror_belongs_to_its_node_and_has_the_priority_of_its_class() {
        let web = read("web", "web:1");
        let mirror = mirror(&web, &node());
        assert_eq!((&mirror.meta().annotations[CONFIG_MIRROR], mirror.meta().uid.as_str()), (&web.meta().uid, ""));
        assert_eq!(
            (mirror.meta().owner_references.as_slice(), objects::pod::spec(&mirror).priority),
            (&[node()][..], None)
        );
    }
}
