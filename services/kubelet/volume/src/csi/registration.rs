//! Registration of CSI drivers. The API learns from the node's CSINode what a driver calls this node and how many volumes
//! it can have here, and from the labels of the Node which volumes are in reach.

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use api_client::{Cache, Client};
use async_trait::async_trait;
use futures::future::join_all;
use kubelet_host::{
    plugin_api::csi::v1::NodeGetInfoResponse,
    plugin_registration::{Plugin, PluginHandler, Rejection},
    retry::Retry,
};
use process_runtime::{shutdown::Shutdown, tick};
use proto::{
    Kind,
    k8s::{
        core::v1::Node,
        meta::v1::{DeleteOptions, ObjectMeta, OwnerReference, Preconditions},
        storage::v1::{CsiDriver, CsiNode, CsiNodeDriver, VolumeNodeResources},
    },
};
use tokio::time::Instant;
use tracing::warn;

use super::driver::{Driver, Drivers, explain};

/// On a Node: what each driver calls it, as JSON.
const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";
/// Writes of one object while others change it.
const ATTEMPTS: usize = 10;
/// How often is checked whether a driver has to be asked again. No driver may want it more often.
const INTERVAL: Duration = Duration::from_secs(10);

/// Registers CSI drivers.
pub struct Registration {
    pub client: Client,
    /// The name of this node.
    pub node: String,
    pub nodes: Cache<Node>,
    pub driver_objects: Cache<CsiDriver>,
    pub drivers: Arc<Drivers>,
}

#[async_trait]
impl PluginHandler for Registration {
    fn kind(&self) -> &'static str {
        "CSIPlugin"
    }

    async fn register(&self, plugin: &Plugin) -> Result<(), Rejection> {
        check_name(&plugin.name)?;
        check_versions(plugin)?;
        let socket = socket(plugin);
        let driver = Arc::new(Driver::new(&socket));
        let info = driver.info().await.map_err(|status| Rejection::Failed(explain(&status)))?;
        self.report(&plugin.name, &info).await.map_err(Rejection::Failed)?;
        self.drivers.add(&plugin.name, &socket, driver);
        Ok(())
    }

    async fn deregister(&self, plugin: &Plugin) {
        if !self.drivers.remove(&plugin.name, &socket(plugin)) {
            return;
        }
        let mut retry = Retry::new(INTERVAL / 10, INTERVAL);
        while self.drivers.get(&plugin.name).is_err()
            && let Err(error) = self.withdraw(&plugin.name).await
        {
            if retry.should_log(&error) {
                warn!(driver = plugin.name, error, "cannot remove a CSI driver from the node's CSINode, retrying");
            }
            tokio::time::sleep(retry.wait()).await;
        }
    }
}

fn socket(plugin: &Plugin) -> PathBuf {
    plugin.endpoint.strip_prefix("unix:").map_or_else(|_| plugin.endpoint.clone(), |path| Path::new("/").join(path))
}

/// # Errors
/// CSI allows no such name. It becomes that of a folder.
fn check_name(name: &str) -> Result<(), Rejection> {
    const LENGTH_MAX: usize = 63;
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
    let has_beginning = name.starts_with(|letter: char| letter.is_ascii_alphanumeric());
    if has_beginning && name.len() <= LENGTH_MAX && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(Rejection::Unsupported(format!(
        "CSI driver name {name:?} must be a domain name of at most {LENGTH_MAX} characters"
    )))
}

/// # Errors
/// The driver speaks no version of CSI that this kubelet knows.
fn check_versions(plugin: &Plugin) -> Result<(), Rejection> {
    let is_known = |version: &String| version.trim_start_matches('v').split('.').next() == Some("1");
    if plugin.versions.iter().any(is_known) {
        return Ok(());
    }
    let versions = plugin.versions.join(", ");
    Err(Rejection::Unsupported(format!(
        "CSI driver {:?} supports versions [{versions}], but 1.x is required",
        plugin.name
    )))
}

impl Registration {
    /// Repeats what drivers say about this node until shutdown: the number of volumes may change, and a Node that was
    /// deleted comes back without labels.
    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.triggered() => return,
            () = self.create_csi_node() => {}
        }
        let mut asked: HashMap<String, Instant> = HashMap::new();
        let mut retry = Retry::new(INTERVAL, INTERVAL);
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tick::sleep(INTERVAL) => {}
            }
            let mut due = Vec::new();
            for name in self.drivers.names() {
                let period = self.update_period(&name);
                let is_due =
                    period.is_some_and(|period| asked.get(&name).is_none_or(|asked_at| asked_at.elapsed() >= period));
                if !self.drivers.take_stale(&name) && !is_due && self.is_reported(&name) {
                    continue;
                }
                asked.insert(name.clone(), Instant::now());
                due.push(name);
            }
            let outcomes = join_all(due.iter().map(|name| self.ask_again(name))).await;
            for (name, outcome) in due.into_iter().zip(outcomes) {
                let Err(error) = outcome else { continue };
                self.drivers.mark_stale(&name);
                if retry.should_log(&error) {
                    warn!(driver = name, error, "cannot update a CSI driver's node information, retrying");
                }
            }
        }
    }

    /// A node has a CSINode even if it has no drivers.
    async fn create_csi_node(&self) {
        let mut retry = Retry::new(INTERVAL / 100, INTERVAL);
        loop {
            if let Some(node) = self.nodes.get("", &self.node) {
                let Err(error) = self.change_csi_node(&node, |_| {}).await else { return };
                tracing::debug!(error, "cannot create the node's CSINode, retrying");
            }
            tokio::time::sleep(retry.wait()).await;
        }
    }

    fn update_period(&self, driver: &str) -> Option<Duration> {
        let seconds = self.driver_objects.get("", driver)?.spec.as_ref()?.node_allocatable_update_period_seconds?;
        u64::try_from(seconds).ok().filter(|seconds| *seconds > 0).map(Duration::from_secs)
    }

    fn is_reported(&self, driver: &str) -> bool {
        self.nodes.get("", &self.node).is_none_or(|node| node_ids(node.meta()).contains_key(driver))
    }

    async fn ask_again(&self, name: &str) -> Result<(), String> {
        let info = self.drivers.get(name)?.info().await.map_err(|status| explain(&status))?;
        self.report(name, &info).await
    }

    async fn report(&self, driver: &str, info: &NodeGetInfoResponse) -> Result<(), String> {
        if info.node_id.is_empty() {
            return Err("the driver did not return a node ID".to_owned());
        }
        let node = self.change_node(|meta| add_to_node(meta, driver, info)).await?;
        let wanted = csi_node_driver(driver, info);
        self.change_csi_node(&node, |drivers| set_driver(drivers, &wanted)).await
    }

    /// Labels stay, as in Kubernetes: volumes that the driver made still name them.
    async fn withdraw(&self, driver: &str) -> Result<(), String> {
        let remove = |meta: &mut ObjectMeta| {
            let mut ids = node_ids(meta);
            ids.remove(driver);
            set_node_ids(meta, &ids);
            Ok(())
        };
        let node = self.change_node(remove).await?;
        let remove = |drivers: &mut Vec<CsiNodeDriver>| drivers.retain(|known| known.name != driver);
        self.change_csi_node(&node, remove).await
    }

    async fn change_node(&self, change: impl Fn(&mut ObjectMeta) -> Result<(), String>) -> Result<Node, String> {
        for _ in 0..ATTEMPTS {
            let node = self
                .client
                .get::<Node>("", &self.node)
                .await
                .map_err(|error| format!("cannot get the node: {error}"))?;
            let mut changed = node.clone();
            change(changed.meta_mut())?;
            if changed == node {
                return Ok(node);
            }
            match self.client.update(&changed).await {
                Err(error) if error.is_conflict() => {}
                written => return written.map_err(|error| format!("cannot update the node: {error}")),
            }
        }
        Err("cannot update the node: too many conflicting updates".to_owned())
    }

    /// Writes the node's CSINode until `change` changes nothing.
    async fn change_csi_node(&self, node: &Node, change: impl Fn(&mut Vec<CsiNodeDriver>)) -> Result<(), String> {
        for _ in 0..ATTEMPTS {
            let known = match self.client.get::<CsiNode>("", &self.node).await {
                Ok(known) => known,
                Err(error) if error.is_not_found() => new_csi_node(node),
                Err(error) => return Err(format!("cannot get the CSINode: {error}")),
            };
            if known.meta().owner_references.iter().all(|owner| owner.uid != node.meta().uid) {
                // That of an earlier machine of this name.
                let uid = Some(known.meta().uid.clone());
                let preconditions = Some(Preconditions { uid, resource_version: None });
                let options = DeleteOptions { preconditions, ..Default::default() };
                match self.client.delete::<CsiNode>("", &self.node, options).await {
                    Err(error) if !error.is_not_found() && !error.is_conflict() => {
                        return Err(format!("cannot delete the CSINode left by an earlier node: {error}"));
                    }
                    _ => continue,
                }
            }
            // The API leaves out a spec without drivers.
            let known = CsiNode { spec: Some(known.spec.unwrap_or_default()), ..known };
            let mut changed = known.clone();
            change(&mut changed.spec.get_or_insert_default().drivers);
            let written = match known.meta().resource_version.is_empty() {
                true => self.client.create(&changed).await,
                false if changed == known => return Ok(()),
                false => self.client.update(&changed).await,
            };
            if let Err(error) = written.map(drop)
                && !error.is_conflict()
                && !error.is_already_exists()
            {
                return Err(format!("cannot write the CSINode: {error}"));
            }
        }
        Err("cannot write the CSINode: too many conflicting updates".to_owned())
    }
}

fn new_csi_node(node: &Node) -> CsiNode {
    let owner = OwnerReference {
        api_version: Node::API_VERSION.to_owned(),
        kind: Node::KIND.to_owned(),
        name: node.meta().name.clone(),
        uid: node.meta().uid.clone(),
        ..Default::default()
    };
    let mut csi_node = CsiNode { spec: Some(Default::default()), ..Default::default() };
    csi_node.meta_mut().name.clone_from(&node.meta().name);
    csi_node.meta_mut().owner_references = vec![owner];
    csi_node
}

fn node_ids(meta: &ObjectMeta) -> BTreeMap<String, String> {
    meta.annotations.get(NODE_IDS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

fn set_node_ids(meta: &mut ObjectMeta, ids: &BTreeMap<String, String>) {
    if ids.is_empty() {
        meta.annotations.remove(NODE_IDS);
    } else {
        meta.annotations.insert(NODE_IDS.to_owned(), serde_json::json!(ids).to_string());
    }
}

/// # Errors
/// The node is already somewhere else, as another driver or a person says.
fn add_to_node(meta: &mut ObjectMeta, driver: &str, info: &NodeGetInfoResponse) -> Result<(), String> {
    let mut ids = node_ids(meta);
    ids.insert(driver.to_owned(), info.node_id.clone());
    set_node_ids(meta, &ids);
    for (key, value) in info.accessible_topology.iter().flat_map(|topology| &topology.segments) {
        let present = meta.labels.entry(key.clone()).or_insert_with(|| value.clone());
        if present != value {
            return Err(format!(
                "detected topology value collision: driver reported {key:?}:{value:?} but existing label is \
                 {key:?}:{present:?}"
            ));
        }
    }
    Ok(())
}

fn csi_node_driver(name: &str, info: &NodeGetInfoResponse) -> CsiNodeDriver {
    let count = i32::try_from(info.max_volumes_per_node).unwrap_or(i32::MAX);
    CsiNodeDriver {
        name: name.to_owned(),
        node_id: info.node_id.clone(),
        topology_keys: info.accessible_topology.iter().flat_map(|topology| topology.segments.keys()).cloned().collect(),
        allocatable: (info.max_volumes_per_node > 0).then_some(VolumeNodeResources { count: Some(count) }),
    }
}

/// Adds or updates a driver. One with another id is removed first: the API lets nobody change that.
fn set_driver(drivers: &mut Vec<CsiNodeDriver>, wanted: &CsiNodeDriver) {
    let Some(at) = drivers.iter().position(|known| known.name == wanted.name) else {
        return drivers.push(wanted.clone());
    };
    let known = &mut drivers[at];
    if (&known.node_id, &known.topology_keys) == (&wanted.node_id, &wanted.topology_keys) {
        known.allocatable.clone_from(&wanted.allocatable);
    } else {
        drivers.remove(at);
    }
}

#[cfg(test)]
mod tests {
    use kubelet_host::plugin_api::csi::v1::Topology;

    use super::*;

    fn info(id: &str, zone: &str, volumes: i64) -> NodeGetInfoResponse {
        let segments = [("example.org/zone".to_owned(), zone.to_owned())].into();
        NodeGetInfoResponse {
            node_id: id.into(),
            max_volumes_per_node: volumes,
            accessible_topology: Some(Topology { segments }),
        }
    }

    #[test]
    fn a_driver_with_another_id_is_removed_and_added_again() {
        let mut drivers = Vec::new();
        set_driver(&mut drivers, &csi_node_driver("d", &info("one", "a", 0)));
        assert_eq!(drivers[0].allocatable, None);
        set_driver(&mut drivers, &csi_node_driver("d", &info("one", "a", 9)));
        assert_eq!(drivers[0].allocatable.as_ref().unwrap().count, Some(9));
        let wanted = csi_node_driver("d", &info("two", "a", 9));
        set_driver(&mut drivers, &wanted);
        assert!(drivers.is_empty());
        set_driver(&mut drivers, &wanted);
        assert_eq!(drivers, [wanted]);
    }

    #[test]
    fn a_node_is_in_one_place_only() {
        let mut meta = ObjectMeta::default();
        add_to_node(&mut meta, "d", &info("one", "a", 0)).unwrap();
        add_to_node(&mut meta, "e", &info("two", "a", 0)).unwrap();
        assert_eq!(meta.labels["example.org/zone"], "a");
        assert_eq!(meta.annotations[NODE_IDS], r#"{"d":"one","e":"two"}"#);
        let refused = add_to_node(&mut meta, "f", &info("three", "b", 0)).unwrap_err();
        assert!(refused.contains("topology value collision"), "{refused}");
    }

    #[test]
    fn sockets_and_versions_are_understood_as_registrars_write_them() {
        let plugin = |endpoint: &str, versions: &[&str]| Plugin {
            endpoint: endpoint.into(),
            versions: versions.iter().map(|version| (*version).to_owned()).collect(),
            ..Default::default()
        };
        assert_eq!(socket(&plugin("/csi/csi.sock", &[])), Path::new("/csi/csi.sock"));
        assert_eq!(socket(&plugin("unix:///csi/csi.sock", &[])), Path::new("/csi/csi.sock"));
        assert!(check_versions(&plugin("/a", &["0.3.0", "v1.11.0"])).is_ok());
        assert!(check_versions(&plugin("/a", &["0.3.0", "10.0"])).is_err());
        assert!(check_versions(&plugin("/a", &[])).is_err());
    }

    #[test]
    fn the_name_of_a_driver_leads_to_no_other_folder() {
        check_name("ebs.csi.AWS.com").unwrap();
        assert!(["", "..", "../../etc", "/etc", "a/b", &"a".repeat(64)].iter().all(|name| check_name(name).is_err()));
    }
}
