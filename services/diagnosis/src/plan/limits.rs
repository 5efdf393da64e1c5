//! How large a plan may be. Its pods are counted before any is made: a few bytes declare millions.

use api_client::{Error, error::failure};
use model::footprint::Footprint;
use proto::{Kind, Object, codec::schema, envelope};

use super::{Declared, pods::Workload};

/// The longest name of an object. Each pod and claim repeats its owner's.
const NAME_BYTES_MAX: usize = 253;

/// What a plan may take.
#[derive(Clone, Copy)]
pub struct Limits {
    /// New pods of all objects, and the claims that are created for them.
    pub pods_and_claims_max: usize,
    /// Memory of the objects, and that of their pods and claims.
    pub bytes_max: usize,
}

impl Limits {
    /// For a plan in its user's own process: as many pods as the largest clusters have.
    pub const LOCAL: Self = Self { pods_and_claims_max: 150_000, bytes_max: 4 << 30 };

    /// Checks the objects before they are decoded.
    pub(super) fn check_objects(&self, declared: &[Declared]) -> Result<(), Error> {
        self.check_bytes(declared.iter().map(|one| bytes_of_object(&one.object)).sum())?;
        for one in declared.iter().filter(|one| one.refusal.is_empty()) {
            let meta = envelope::metadata(&one.object.raw).unwrap_or_default();
            let longest = meta.name.len().max(meta.namespace.len());
            if longest > NAME_BYTES_MAX && pods_may_have_name_of(&one.object) {
                let why =
                    format!("a name or namespace is {longest} bytes long, but at most {NAME_BYTES_MAX} are allowed");
                return Err(Error::from_status(failure(400, "BadRequest", why)));
            }
        }
        Ok(())
    }

    pub(super) fn check_workloads(&self, workloads: &[Option<Workload>]) -> Result<(), Error> {
        let (mut count, mut bytes) = (0_usize, 0_usize);
        for workload in workloads.iter().flatten() {
            let Some((pod, claims)) = workload.pods().next() else { continue };
            count = count.saturating_add(workload.count().saturating_mul(1 + claims.len()));
            let each = bytes_of(&pod) + claims.iter().map(bytes_of).sum::<usize>();
            bytes = bytes.saturating_add(workload.count().saturating_mul(each));
        }
        if count > self.pods_and_claims_max {
            let limit = self.pods_and_claims_max;
            return Err(too_large(&format!("would have {count} new pods and claims, but at most {limit} are allowed")));
        }
        self.check_bytes(bytes)
    }

    fn check_bytes(&self, bytes: usize) -> Result<(), Error> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let (needed, limit) = (bytes.div_ceil(1 << 20), self.bytes_max >> 20);
        Err(too_large(&format!("would need {needed} MiB of memory, but the limit is {limit} MiB")))
    }
}

fn too_large(why: &str) -> Error {
    let message = format!("the plan {why}: plan fewer objects or replicas");
    Error::from_status(failure(413, "RequestEntityTooLarge", message))
}

/// The names of roles and their bindings have no limit.
fn pods_may_have_name_of(object: &Object) -> bool {
    matches!(object.api_version.as_str(), "v1" | "apps/v1" | "batch/v1")
}

fn bytes_of<K: Kind>(object: &K) -> usize {
    bytes_of_object(&Object::of(object))
}

fn bytes_of_object(object: &Object) -> usize {
    let message = schema().kind(&object.api_version, &object.kind);
    message.map_or(object.raw.len(), |message| Footprint::of(message, &object.raw).bytes)
}
