//! What all parts of a kubelet are started with.

use std::sync::Arc;

use api_client::{Builder, Client, Reflector, Selection, events::Recorder};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::Pod;
use tokio::sync::mpsc;

use super::Host;
use crate::{
    Options,
    events::Events,
    node::Profile,
    runtime::Runtime,
    static_pods::{Change, NodePods, StaticPods, manifest::is_mirror},
};

pub struct Context<'a> {
    pub options: &'a Options,
    pub client: Client,
    pub runtime: Arc<dyn Runtime>,
    pub profile: Arc<Profile>,
    pub reflector: Reflector,
    pub pods: NodePods,
    pub recorder: Recorder,
    pub events: Events,
    pub tasks: &'a Tasks,
    pub shutdown: Shutdown,
}

impl<'a> Context<'a> {
    /// Starts the watch and the recorder of Events. Also returns the changes of this node's pods.
    pub fn start(
        host: &dyn Host,
        options: &'a Options,
        client: Client,
        runtime: Arc<dyn Runtime>,
        profile: Profile,
        tasks: &'a Tasks,
        shutdown: &Shutdown,
    ) -> (Self, mpsc::UnboundedReceiver<Change>) {
        let (node, static_pods) = (&options.node_name, Arc::new(StaticPods::default()));
        let (sender, changes) = mpsc::unbounded_channel();
        let watches = host.add_watches(watch_pods(client.clone(), node, static_pods.clone(), sender), node);
        let reflector = watches.isolate_failures().start(tasks, shutdown.clone());
        let recorder = Recorder::start(client.clone(), "kubelet", node, tasks, shutdown.clone());
        let context = Self {
            options,
            client,
            runtime,
            profile: Arc::new(profile),
            pods: NodePods::new(reflector.cache(), static_pods),
            reflector,
            events: host.events(recorder.clone()),
            recorder,
            tasks,
            shutdown: shutdown.clone(),
        };
        (context, changes)
    }
}

/// Changes of mirror pods go to `static_pods`, those of other pods to `changes`.
fn watch_pods(
    client: Client,
    node: &str,
    static_pods: Arc<StaticPods>,
    changes: mpsc::UnboundedSender<Change>,
) -> Builder {
    let selection = Selection { fields: format!("spec.nodeName={node}"), ..Default::default() };
    Reflector::builder(client).watch::<Pod>(selection).on::<Pod>(move |_, before, after| {
        if before.or(after).is_some_and(|pod| is_mirror(pod)) || after.is_some_and(|pod| is_mirror(pod)) {
            static_pods.notify();
        }
        let own = |pod: Option<&Arc<Pod>>| pod.filter(|pod| !is_mirror(pod)).cloned();
        let change = (own(before), own(after));
        if change != (None, None) {
            // The receiver lives as long as the kubelet.
            let _ = changes.send(change);
        }
    })
}
