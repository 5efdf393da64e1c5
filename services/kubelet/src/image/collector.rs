//! Removes unused images: periodically by a [plan](super::gc_policy::plan), and all of them when the node needs the
//! disk.
//!
//! Only images that the kubelet has pulled are removed. One that was imported exists nowhere else, perhaps.

use std::{
    collections::{BTreeSet, HashMap},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use kubelet_host::{machine_info::DiskSpace, retry::Retry};
use parking_lot::Mutex;
use process_runtime::{shutdown::Shutdown, tick};
use proto::k8s::core::v1::Node;
use tracing::{info, warn};

use super::{
    CollectionPolicy,
    gc_policy::{self, UnusedImage},
    pull_records::PullRecords,
};
use crate::{
    events::Events,
    runtime::{Error, Image, Runtime},
};

const INTERVAL: Duration = Duration::from_secs(300);

/// What is known of an image since the kubelet was started.
#[derive(Clone, Copy, Debug)]
struct ImageHistory {
    first: Timestamp,
    last_used: Option<Timestamp>,
}

pub struct ImageCollector {
    runtime: Arc<dyn Runtime>,
    records: Arc<PullRecords>,
    policy: CollectionPolicy,
    /// A folder on the file system of images.
    folder: PathBuf,
    events: Events,
    node: Node,
    started: Timestamp,
    /// By image id.
    seen: Mutex<HashMap<String, ImageHistory>>,
}

impl ImageCollector {
    pub fn new(
        runtime: Arc<dyn Runtime>,
        records: Arc<PullRecords>,
        policy: CollectionPolicy,
        folder: PathBuf,
        events: Events,
        node: Node,
    ) -> Self {
        let seen = Mutex::default();
        Self { runtime, records, policy, folder, events, node, started: Timestamp::now(), seen }
    }

    /// Collects every five minutes until shutdown.
    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let mut retry = Retry::new(INTERVAL, INTERVAL);
        let mut has_failed = false;
        loop {
            let outcome = self.collect().await;
            let failure = outcome.as_ref().map_or_else(|error| Some(error.to_string()), Clone::clone);
            if has_failed && let Some(message) = &failure {
                self.events.node_warning(&self.node, "ImageGCFailed", message);
            }
            has_failed = failure.is_some();
            match outcome {
                Ok(_) => {
                    retry.reset();
                }
                Err(error) if retry.should_log(&error) => warn!(%error, "cannot check for unused images, retrying"),
                Err(_) => {}
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tick::sleep(INTERVAL) => {}
            }
        }
    }

    /// Returns a message if too little space was freed.
    async fn collect(&self) -> Result<Option<String>, Error> {
        let now = Timestamp::now();
        let (images, unused) = self.unused(now).await?;
        let disk = DiskSpace::of(&self.folder).unwrap_or_default();
        let plan = gc_policy::plan(unused, &disk, &self.policy, self.started, now);
        let mut freed = self.remove(&images, &plan.images).await;
        for spare in &plan.spare {
            if freed < plan.wanted_bytes {
                freed += self.remove(&images, std::slice::from_ref(spare)).await;
            }
        }
        let shortage = (freed < plan.wanted_bytes).then(|| insufficient(&disk, freed));
        Ok(shortage.inspect(|message| self.events.node_warning(&self.node, "FreeDiskSpaceFailed", message)))
    }

    /// Removes all unused images but the newest, which may be for a pod that is about to start.
    ///
    /// # Errors
    /// The runtime does not answer.
    pub async fn remove_unused(&self) -> Result<(), Error> {
        let now = Timestamp::now();
        let (images, mut unused) = self.unused(now).await?;
        unused.retain(|image| now.duration_since(image.first_seen).unsigned_abs() >= self.policy.min_age);
        self.remove(&images, &unused).await;
        Ok(())
    }

    /// All images, and those that no container uses.
    async fn unused(&self, now: Timestamp) -> Result<(Vec<Image>, Vec<UnusedImage>), Error> {
        // In this order: a container that is created meanwhile counts.
        let images = self.runtime.images().await?;
        let in_use = self.runtime.images_in_use().await?;
        let present: BTreeSet<&str> = images.iter().map(|image| image.id.as_str()).collect();
        self.records.retain(|id| present.contains(id));
        let mut seen = self.seen.lock();
        seen.retain(|id, _| present.contains(id.as_str()));
        let mut unused = Vec::new();
        for image in &images {
            let known = seen.entry(image.id.clone()).or_insert(ImageHistory { first: now, last_used: None });
            if in_use.contains(&image.id) {
                known.last_used = Some(now);
            } else if image.is_copy || (self.records.was_pulled(&image.id) && !self.records.has_imported_name(image)) {
                unused.push(UnusedImage {
                    id: image.id.clone(),
                    size_bytes: u64::try_from(image.size_bytes).unwrap_or(0),
                    first_seen: known.first,
                    last_used: known.last_used,
                });
            }
        }
        drop(seen);
        Ok((images, unused))
    }

    /// Removes images under all their names. Returns their size in bytes.
    async fn remove(&self, images: &[Image], unused: &[UnusedImage]) -> u64 {
        let mut freed = 0;
        for image in images.iter().filter(|image| unused.iter().any(|unused| unused.id == image.id)) {
            let names = image.names.iter().chain(&image.digests).chain([&image.id]);
            let mut outcome = Ok(());
            for name in names {
                outcome = match self.runtime.delete_image(name).await {
                    // Its last name was removed before.
                    Err(error) if error.is_not_found() => Ok(()),
                    outcome => outcome,
                };
                if outcome.is_err() {
                    break;
                }
            }
            match outcome {
                Ok(()) => {
                    info!(
                        image = image.id,
                        names = image.names.join(" "),
                        bytes = image.size_bytes,
                        "removed an unused image"
                    );
                    freed += u64::try_from(image.size_bytes).unwrap_or(0);
                }
                Err(error) => warn!(image = image.id, %error, "cannot remove an unused image"),
            }
        }
        freed
    }
}

fn insufficient(disk: &DiskSpace, freed: u64) -> String {
    let used = 100 - disk.available_bytes.min(disk.capacity_bytes) * 100 / disk.capacity_bytes.max(1);
    format!(
        "Insufficient free disk space on the node's image filesystem ({used}% of {} used). Failed to free sufficient space by \
         deleting unused images (freed {freed} bytes). Investigate disk usage, as it could be used by active images, logs, \
         volumes, or other data.",
        size(disk.capacity_bytes)
    )
}

/// "1.5 GiB", as Kubernetes writes sizes in this event.
fn size(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if size < 1024.0 {
            return if unit == "B" { format!("{bytes} B") } else { format!("{size:.1} {unit}") };
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{ContainerConfig, PodKey, SandboxConfig, fake::Fake};

    fn image(id: &str) -> Image {
        Image { id: id.into(), names: vec![format!("{id}:1")], size_bytes: 5, ..Default::default() }
    }

    #[tokio::test]
    async fn only_pulled_and_copied_images_without_containers_are_removed() {
        let fake = Fake::new();
        for id in ["pulled", "used", "imported"] {
            fake.put_image(image(id));
        }
        fake.put_image(Image { is_copy: true, ..image("copied") });
        let pod = PodKey { uid: "u1".into(), ..Default::default() };
        fake.start_sandbox(&SandboxConfig { pod: pod.clone(), ..Default::default() }).await.unwrap();
        fake.create_container(&ContainerConfig { pod, image: "used:1".into(), ..Default::default() }).await.unwrap();
        let records = Arc::new(PullRecords::open(None));
        records.pulled("pulled", "docker.io/library/pulled", None);
        records.pulled("imported", "registry.example/copy", None);
        records.pulled("used", "docker.io/library/used", None);
        let collector = ImageCollector::new(
            Arc::new(fake.clone()),
            records.clone(),
            CollectionPolicy { min_age: Duration::ZERO, ..Default::default() },
            "/".into(),
            Events::unread().await,
            Node::default(),
        );
        collector.remove_unused().await.unwrap();
        let left: Vec<String> = fake.images().await.unwrap().into_iter().map(|image| image.id).collect();
        assert_eq!(left, ["imported", "used"]);
        collector.remove_unused().await.unwrap();
        assert!(!records.was_pulled("pulled"), "its record is gone, too");
    }

    #[test]
    fn the_event_says_how_full_the_disk_is() {
        let disk = DiskSpace { capacity_bytes: 3 << 29, available_bytes: 3 << 26, ..Default::default() };
        let message = insufficient(&disk, 7);
        assert!(message.contains("(88% of 1.5 GiB used)") && message.contains("(freed 7 bytes)"), "{message}");
        assert_eq!((size(12), size(2 << 40)), ("12 B".to_owned(), "2.0 TiB".to_owned()));
    }
}
