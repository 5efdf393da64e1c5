//! componentstatuses: health of scheduler, controller-manager and store. Computed for each request, not stored.

use apiserver_kinds::Filter;
use apiserver_request::{
    ListOptions, ObjectList, RequestContext, StoredObject, Target,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::keys;
use objects::condition::{FALSE, TRUE};
use prost::Message;
use proto::{
    Resource,
    codec::ResourceInfo,
    k8s::{
        coordination::v1::Lease,
        core::v1::{ComponentCondition, ComponentStatus},
        meta::v1::ObjectMeta,
    },
};

use crate::{handlers::Api, heartbeats::Carrier};

/// Components with leader election: name in Kubernetes, and leader election lease.
const ELECTED: [(&str, &str); 2] = [("controller-manager", "kube-controller-manager"), ("scheduler", "kube-scheduler")];
const STORE: &str = "etcd-0";

/// Tolerated clock difference between masters.
const CLOCK_SKEW_SECONDS: i64 = 60;

pub(super) fn is_component_status(info: &ResourceInfo) -> bool {
    info.arm == <ComponentStatus as proto::Kind>::ARM
}

impl Api {
    pub(super) async fn get_component_status(
        &self,
        context: &RequestContext,
        target: Target<'_>,
    ) -> Result<StoredObject> {
        self.authorize(context, Verb::Get, &target).await?;
        let found = self.component_health().await.into_iter().find(|(name, _)| *name == target.name);
        let (name, health) = found.ok_or_else(|| StatusError::not_found(target.resource, target.name))?;
        Ok(component_status(target.resource, name, health))
    }

    pub(super) async fn list_component_statuses(
        &self,
        context: &RequestContext,
        target: Target<'_>,
        options: &ListOptions,
    ) -> Result<ObjectList> {
        self.authorize(context, Verb::List, &target).await?;
        let filter = Filter::compile_unstored(target.resource, &options.selection)?;
        let all = self
            .component_health()
            .await
            .into_iter()
            .map(|(name, health)| component_status(target.resource, name, health));
        let items = all.filter(|status| filter.matches_object(&status.raw)).collect();
        Ok(ObjectList { revision: self.watch_cache.head(), items, ..ObjectList::default() })
    }

    /// Name and health of every component.
    async fn component_health(&self) -> Vec<(&'static str, Result<(), String>)> {
        self.options.heartbeats.before_read(&self.objects, Carrier::Leases).await;
        let mut all = Vec::new();
        for (name, lease) in ELECTED {
            all.push((name, self.check_leader(lease).await));
        }
        all.push((STORE, self.check_store().await.map_err(|error| error.message().to_owned())));
        all
    }

    async fn check_leader(&self, lease: &str) -> Result<(), String> {
        let leases = self.catalog.find(Lease::GROUP, Lease::PLURAL).ok_or("leases are not served")?;
        let entry = self.objects.get(&keys::object(leases.info, "kube-system", lease)).await;
        let entry = entry.map_err(|error| error.message().to_owned())?;
        let lease = entry.map(|entry| Lease::decode(entry.raw)).transpose().map_err(|error| error.to_string())?;
        lease_health(lease.as_ref(), self.now_seconds())
    }
}

/// Whether a leader holds and renews the lease; `now` in seconds since 1970.
fn lease_health(lease: Option<&Lease>, now: i64) -> Result<(), String> {
    let spec = lease.and_then(|lease| lease.spec.as_ref()).ok_or("no leader has been elected")?;
    let holder = spec.holder_identity.as_deref().filter(|holder| !holder.is_empty()).ok_or("there is no leader")?;
    let age = now - spec.renew_time.map_or(0, |time| time.seconds);
    if age > i64::from(spec.lease_duration_seconds.unwrap_or(0)) + CLOCK_SKEW_SECONDS {
        return Err(format!("the leader {holder} has not renewed its lease for {age} s"));
    }
    Ok(())
}

fn component_status(resource: &'static ResourceInfo, name: &str, health: Result<(), String>) -> StoredObject {
    let mut condition = ComponentCondition { r#type: "Healthy".to_owned(), ..ComponentCondition::default() };
    match health {
        Ok(()) => (condition.status, condition.message) = (TRUE.to_owned(), "ok".to_owned()),
        Err(why) => (condition.status, condition.error) = (FALSE.to_owned(), why),
    }
    let metadata = ObjectMeta { name: name.to_owned(), ..ObjectMeta::default() };
    let status = ComponentStatus { metadata: Some(metadata), conditions: vec![condition] };
    StoredObject::new(resource, 0, status.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use proto::k8s::{coordination::v1::LeaseSpec, meta::v1::MicroTime};

    use super::*;

    #[test]
    fn a_component_is_healthy_while_its_leader_renews_the_lease() {
        let lease = |holder: &str| Lease {
            spec: Some(LeaseSpec {
                holder_identity: Some(holder.to_owned()),
                lease_duration_seconds: Some(6),
                renew_time: Some(MicroTime { seconds: 100, nanos: 0 }),
                ..LeaseSpec::default()
            }),
            ..Lease::default()
        };
        assert_eq!(lease_health(Some(&lease("m1")), 106), Ok(()));
        let expired = lease_health(Some(&lease("m1")), 167).unwrap_err();
        assert_eq!(expired, "the leader m1 has not renewed its lease for 67 s");
        assert_eq!(lease_health(Some(&lease("")), 100).unwrap_err(), "there is no leader");
        assert!(lease_health(None, 100).is_err());
    }
}
