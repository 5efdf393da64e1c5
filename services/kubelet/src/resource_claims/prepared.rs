//! The claims that drivers have prepared on this node, and the pods that use them. Pure, but for its file.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};

use files::Durability;
use kubelet_host::state_file;
use proto::k8s::{
    core::v1::{ResourceClaim as ClaimUse, ResourceHealth, ResourceStatus},
    meta::v1::ObjectMeta,
};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::health::{DeviceKey, Health};
use crate::plugin_api::k8s::io::kubelet::pkg::apis::dra::v1::Claim;

/// A device that a driver has prepared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PreparedDevice {
    /// Empty, like the name, in checkpoints of builds that did not report health.
    pub pool: String,
    pub name: String,
    /// The requests of the claim that it is for; none: all.
    pub requests: Vec<String>,
    pub cdi_devices: Vec<String>,
    /// Which share it is of a device that several claims may have.
    pub share_id: Option<String>,
}

impl PreparedDevice {
    fn key(&self) -> DeviceKey {
        (self.pool.clone(), self.name.clone())
    }

    /// Whether a container gets it by a request; an empty one stands for all.
    fn is_for(&self, request: &str) -> bool {
        request.is_empty() || self.requests.is_empty() || self.requests.iter().any(|one| one == request)
    }

    /// What a pod's status calls it; None if it has no name of any kind.
    fn resource_id(&self, driver: &str) -> Option<String> {
        let in_pool = || (!self.name.is_empty()).then(|| format!("{driver}/{}/{}", self.pool, self.name));
        self.cdi_devices.first().cloned().or_else(in_pool)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PreparedClaim {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// The uids of the pods that use it here.
    pub pods: BTreeSet<String>,
    /// By driver. A driver without devices may have prepared something all the same.
    pub devices: BTreeMap<String, Vec<PreparedDevice>>,
    /// All drivers have answered this kubelet. The next one asks again: the node's restart may have undone their work.
    #[serde(skip)]
    pub is_ready: bool,
}

impl PreparedClaim {
    /// As drivers know it.
    pub fn reference(&self) -> Claim {
        Claim { namespace: self.namespace.clone(), uid: self.uid.clone(), name: self.name.clone() }
    }

    /// The devices that a container gets by a request; an empty one stands for all.
    pub fn cdi_devices(&self, request: &str) -> BTreeSet<String> {
        let devices = self.devices.values().flatten().filter(|device| device.is_for(request));
        devices.flat_map(|device| &device.cdi_devices).cloned().collect()
    }

    /// The health of the devices of a request. Of several with one id the first counts.
    fn health(&self, request: &str, health: &impl Fn(&str, &DeviceKey) -> Health) -> Vec<ResourceHealth> {
        let mut found: Vec<ResourceHealth> = Vec::new();
        for (driver, devices) in &self.devices {
            for device in devices.iter().filter(|device| device.is_for(request)) {
                if let Some(id) = device.resource_id(driver)
                    && found.iter().all(|known| known.resource_id != id)
                {
                    found.push(health(driver.as_str(), &device.key()).into_resource(id));
                }
            }
        }
        found
    }
}

/// The claims by their uids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct PreparedClaims(pub BTreeMap<String, PreparedClaim>);

impl PreparedClaims {
    /// The devices of a container, by what it uses of its pod's claims. `names` has the names of these claims.
    pub fn devices_of(&self, namespace: &str, uses: &[ClaimUse], names: &BTreeMap<String, String>) -> Vec<String> {
        let found = uses.iter().flat_map(|used| {
            let name = names.get(&used.name);
            let claim = self.0.values().find(|claim| claim.namespace == namespace && Some(&claim.name) == name);
            claim.map(|claim| claim.cdi_devices(&used.request)).unwrap_or_default()
        });
        found.collect::<BTreeSet<String>>().into_iter().collect()
    }

    /// The health of a container's devices, for each of its `uses` that has some. `pod` is a uid, `names` is as in
    /// [`Self::devices_of`], and `health` knows the devices of each driver.
    pub fn health_of(
        &self,
        pod: &str,
        uses: &[ClaimUse],
        names: &BTreeMap<String, String>,
        health: &impl Fn(&str, &DeviceKey) -> Health,
    ) -> Vec<ResourceStatus> {
        let status = |used: &ClaimUse| {
            let name = names.get(&used.name)?;
            let claim = self.0.values().find(|claim| claim.name == *name && claim.pods.contains(pod))?;
            let name = match used.request.as_str() {
                "" => format!("claim:{}", used.name),
                request => format!("claim:{}/{request}", used.name),
            };
            Some(ResourceStatus { name, resources: claim.health(&used.request, health) })
        };
        uses.iter().filter_map(status).filter(|status| !status.resources.is_empty()).collect()
    }

    pub fn named(&self, namespace: &str, name: &str) -> Option<&PreparedClaim> {
        self.0.values().find(|claim| claim.namespace == namespace && claim.name == name)
    }

    /// Another claim with the name of this one.
    pub fn namesake(&self, meta: &ObjectMeta) -> Option<&PreparedClaim> {
        self.named(&meta.namespace, &meta.name).filter(|_| !self.0.contains_key(&meta.uid))
    }

    /// The uids of the pods that have one of these devices of a driver.
    pub fn pods_with(&self, driver: &str, devices: &BTreeSet<DeviceKey>) -> BTreeSet<String> {
        let has_one = |claim: &&PreparedClaim| {
            claim.devices.get(driver).is_some_and(|own| own.iter().any(|device| devices.contains(&device.key())))
        };
        self.0.values().filter(has_one).flat_map(|claim| &claim.pods).cloned().collect()
    }

    /// A pod no longer uses its claims. Returns those that nobody uses any more, which drivers have to hear of.
    pub fn release(&mut self, pod: &str) -> Vec<PreparedClaim> {
        let is_last = |claim: &PreparedClaim| claim.pods.len() == 1 && claim.pods.contains(pod);
        let unused = self.0.values().filter(|claim| is_last(claim)).cloned().collect();
        self.0.values_mut().filter(|claim| !is_last(claim)).for_each(|claim| _ = claim.pods.remove(pod));
        unused
    }

    pub fn read(path: &Path) -> Self {
        let read = state_file::read(path).map(Option::unwrap_or_default);
        read.unwrap_or_else(|error| {
            warn!(path = %path.display(), %error, "cannot read the ResourceClaim checkpoint: existing claims will not be unprepared");
            Self::default()
        })
    }

    /// Durable, because drivers keep claims prepared across a reboot.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        state_file::write(path, self, Durability::Durable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(request: &str, id: &str) -> PreparedDevice {
        PreparedDevice { requests: vec![request.into()], cdi_devices: vec![id.into()], ..Default::default() }
    }

    #[test]
    fn a_container_gets_the_devices_of_its_request_and_the_last_pod_ends_a_claim() {
        let devices = [("one.example".to_owned(), vec![device("big", "gpu=0"), device("small", "gpu=1")])].into();
        let pods = ["p".to_owned(), "q".to_owned()].into();
        let claim = PreparedClaim { name: "gpus".into(), uid: "u".into(), pods, devices, ..Default::default() };
        let mut claims = PreparedClaims([("u".to_owned(), claim)].into());
        let names = [("mine".to_owned(), "gpus".to_owned())].into();
        let of = |request: &str| {
            let used = ClaimUse { name: "mine".into(), request: request.into() };
            claims.devices_of("", &[used], &names).join(" ")
        };
        assert_eq!([of("big"), of("small"), of("")], ["gpu=0", "gpu=1", "gpu=0 gpu=1"]);
        assert!(claims.release("p").is_empty());
        assert_eq!(claims.release("q")[0].uid, "u");
        assert_eq!(claims.release("q").len(), 1, "until its drivers have answered");
    }

    /// The claim "gpus" of the pod "p", with devices of the driver "d".
    fn claim_with(devices: Vec<PreparedDevice>) -> PreparedClaims {
        let (pods, devices) = (BTreeSet::from(["p".to_owned()]), BTreeMap::from([("d".to_owned(), devices)]));
        let claim = PreparedClaim { name: "gpus".into(), pods, devices, ..Default::default() };
        PreparedClaims([("u".to_owned(), claim)].into())
    }

    /// Name and ids in the status of a container that uses a request of "gpus".
    fn listed(claims: &PreparedClaims, pod: &str, request: &str) -> String {
        let names = BTreeMap::from([("mine".to_owned(), "gpus".to_owned())]);
        let used = ClaimUse { name: "mine".into(), request: request.into() };
        let mut words = Vec::new();
        for status in claims.health_of(pod, &[used], &names, &|_: &str, _: &DeviceKey| Health::default()) {
            words.push(status.name);
            words.extend(status.resources.into_iter().map(|device| device.resource_id));
        }
        words.join(" ")
    }

    #[test]
    fn a_status_names_each_device_once_by_its_cdi_id_or_its_pool() {
        let plain =
            PreparedDevice { pool: "pool".into(), name: "a".into(), cdi_devices: Vec::new(), ..device("small", "") };
        let claims = claim_with(vec![device("big", "gpu=0"), device("big", "gpu=0"), plain]);
        assert_eq!(listed(&claims, "p", ""), "claim:mine gpu=0 d/pool/a");
        assert_eq!(listed(&claims, "p", "small"), "claim:mine/small d/pool/a");
        assert_eq!(listed(&claims, "p", "other"), "");
        assert_eq!(listed(&claims, "q", ""), "", "it does not use the claim");
    }

    #[test]
    fn a_device_concerns_only_the_pods_that_have_it() {
        let claims = claim_with(vec![PreparedDevice { pool: "pool".into(), name: "a".into(), ..Default::default() }]);
        let pods = |driver: &str, name: &str| {
            claims.pods_with(driver, &BTreeSet::from([("pool".to_owned(), name.to_owned())])).len()
        };
        assert_eq!([pods("d", "a"), pods("d", "b"), pods("e", "a")], [1, 0, 0]);
    }

    #[test]
    fn a_checkpoint_without_the_names_of_devices_is_read() {
        let text = r#"{"u":{"name":"gpus","pods":["p"],"devices":{"d":[{"requests":[],"cdiDevices":["gpu=0"]},{}]}}}"#;
        let claims: PreparedClaims = serde_json::from_str(text).unwrap();
        assert_eq!(listed(&claims, "p", ""), "claim:mine gpu=0");
    }
}
