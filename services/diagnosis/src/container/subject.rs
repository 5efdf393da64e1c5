//! [`Subject`]: a container under diagnosis, with its variables and mounts resolved.

use std::{collections::BTreeMap, fmt, path::Path};

use objects::{
    pod::{container_status, spec},
    resources::{Amount, Resources},
};
use proto::{
    Kind,
    forestay::node::v1::ContainerCounters,
    k8s::core::v1::{ConfigMap, Container, KeyToPath, LocalObjectReference, Pod, Secret, VolumeMount, VolumeSource},
};
use shell_command::{Command, command};

use crate::{
    remedies::{self, argument},
    report::ObjectRef,
    snapshot::Snapshot,
};

/// Memory for the variables of `envFrom`, whose number is the product of its entries and their keys.
const IMPORTED_BYTES_MAX: usize = 2 << 20;

/// Displayed as `"web" of pod/web-1`.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    pub snapshot: &'a Snapshot,
    pub pod: &'a Pod,
    pub container: &'a Container,
}

pub struct Variable<'a> {
    pub name: String,
    /// `None` if it is missing or not known. Must not be shown: it may come from a Secret.
    pub value: Option<&'a [u8]>,
    /// The ConfigMap or Secret, and the key.
    pub source: Option<(ObjectRef, String)>,
}

/// Displayed as the ConfigMap, Secret, claim or volume that is mounted.
pub struct Mount<'a> {
    pub at: &'a VolumeMount,
    pub volume: &'a VolumeSource,
    /// The ConfigMap or Secret.
    pub source: Option<ObjectRef>,
    pub mode: Option<i32>,
    items: &'a [KeyToPath],
}

type Data<'a> = BTreeMap<&'a str, &'a [u8]>;

impl<'a> Subject<'a> {
    pub fn namespace(self) -> &'a str {
        &self.pod.meta().namespace
    }

    /// The path of a container field in the pod template.
    pub fn field(self, path: &str) -> String {
        let name = &self.container.name;
        let is_init = spec(self.pod).init_containers.iter().any(|init| init.name == *name);
        remedies::field(self.pod, &format!("{}[{name}].{path}", if is_init { "initContainers" } else { "containers" }))
    }

    pub fn logs_command(self) -> Command {
        let deleted = Command::from(if self.snapshot.is_deleted(self.pod) { "--deleted" } else { "" });
        command!("stay logs {} -c {} {}", argument(&ObjectRef::of(self.pod)), self.container.name, deleted)
    }

    pub fn arguments(self) -> impl Iterator<Item = &'a str> {
        self.container.command.iter().chain(&self.container.args).map(String::as_str)
    }

    pub fn limit(self, resource: &str) -> Option<Amount> {
        Some(Resources::of(&self.container.resources.as_ref()?.limits).get(resource)).filter(|limit| !limit.is_zero())
    }

    pub fn counters(self) -> Option<&'a ContainerCounters> {
        self.snapshot.observation(self.pod)?.containers.iter().find(|counters| counters.name == self.container.name)
    }

    /// Returns `None` unless the container is running.
    pub fn running_seconds(self) -> Option<i64> {
        let running = container_status(self.pod, &self.container.name)?.state.as_ref()?.running.as_ref()?;
        Some(running.started_at.as_ref().map_or(0, |time| self.snapshot.now - time.seconds).max(0))
    }

    pub fn run_as_user(self) -> Option<i64> {
        let own = self.container.security_context.as_ref().and_then(|context| context.run_as_user);
        own.or_else(|| spec(self.pod).security_context.as_ref()?.run_as_user)
    }

    fn named<K: Kind>(self, reference: Option<&LocalObjectReference>) -> ObjectRef {
        ObjectRef::named::<K>(self.namespace(), reference.map_or("", |reference| &reference.name))
    }

    /// The content of a ConfigMap or Secret; `None` if it is absent or unreadable.
    pub fn data(self, source: &ObjectRef) -> Option<Data<'a>> {
        let binary = |(key, value): (&'a String, &'a Vec<u8>)| (key.as_str(), value.as_slice());
        if source.kind == Secret::KIND {
            return Some(
                self.snapshot
                    .get::<Secret>(self.namespace(), &source.name)
                    .present()?
                    .data
                    .iter()
                    .map(binary)
                    .collect(),
            );
        }
        let map = self.snapshot.get::<ConfigMap>(self.namespace(), &source.name).present()?;
        let text = map.data.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
        Some(text.chain(map.binary_data.iter().map(binary)).collect())
    }

    pub fn is_absent(self, source: &ObjectRef) -> bool {
        match source.kind == Secret::KIND {
            true => self.snapshot.get::<Secret>(self.namespace(), &source.name).is_absent(),
            false => self.snapshot.get::<ConfigMap>(self.namespace(), &source.name).is_absent(),
        }
    }

    /// The sources of `envFrom`, each with its prefix.
    pub fn imports(self) -> impl Iterator<Item = (ObjectRef, &'a str)> {
        self.container.env_from.iter().filter_map(move |from| {
            let map =
                from.config_map_ref.as_ref().map(|it| self.named::<ConfigMap>(it.local_object_reference.as_ref()));
            let secret = from.secret_ref.as_ref().map(|it| self.named::<Secret>(it.local_object_reference.as_ref()));
            Some((map.or(secret)?, from.prefix.as_str()))
        })
    }

    fn value(self, source: &ObjectRef, key: &str) -> Option<&'a [u8]> {
        if source.kind == Secret::KIND {
            return self
                .snapshot
                .get::<Secret>(self.namespace(), &source.name)
                .present()?
                .data
                .get(key)
                .map(Vec::as_slice);
        }
        let map = self.snapshot.get::<ConfigMap>(self.namespace(), &source.name).present()?;
        map.data.get(key).map(String::as_bytes).or_else(|| map.binary_data.get(key).map(Vec::as_slice))
    }

    /// The variables that the spec defines, sorted by name. Secrets are read only with `reads_secrets`.
    pub fn variables(self, reads_secrets: bool) -> Vec<Variable<'a>> {
        let may_read = |source: &ObjectRef| reads_secrets || source.kind != Secret::KIND;
        let (mut found, mut bytes) = (BTreeMap::new(), 0);
        'imports: for (source, prefix) in self.imports().filter(|(source, _)| may_read(source)) {
            for (key, value) in self.data(&source).unwrap_or_default() {
                bytes += size_of::<Variable<'_>>() + prefix.len() + 2 * key.len() + source.name.len();
                if bytes > IMPORTED_BYTES_MAX {
                    self.snapshot.note_unusable("some variables of containers that import too many");
                    break 'imports;
                }
                found.insert(format!("{prefix}{key}"), (Some(value), Some((source.clone(), key.to_owned()))));
            }
        }
        for variable in &self.container.env {
            let Some(from) = &variable.value_from else {
                found.insert(variable.name.clone(), (Some(variable.value.as_bytes()), None));
                continue;
            };
            let source = match (&from.config_map_key_ref, &from.secret_key_ref) {
                (Some(it), _) => Some((self.named::<ConfigMap>(it.local_object_reference.as_ref()), it.key.clone())),
                (_, Some(it)) => Some((self.named::<Secret>(it.local_object_reference.as_ref()), it.key.clone())),
                _ => None,
            };
            let value = source
                .as_ref()
                .filter(|(source, _)| may_read(source))
                .and_then(|(source, key)| self.value(source, key));
            found.insert(variable.name.clone(), (value, source));
        }
        found.into_iter().map(|(name, (value, source))| Variable { name, value, source }).collect()
    }

    pub fn mounts(self) -> impl Iterator<Item = Mount<'a>> {
        self.container.volume_mounts.iter().filter_map(move |at| {
            let volume = spec(self.pod).volumes.iter().find(|volume| volume.name == at.name)?.volume_source.as_ref()?;
            let (source, mode, items) = match (&volume.config_map, &volume.secret) {
                (Some(it), _) => {
                    (Some(self.named::<ConfigMap>(it.local_object_reference.as_ref())), it.default_mode, &it.items[..])
                }
                (_, Some(it)) => (
                    Some(ObjectRef::named::<Secret>(self.namespace(), &it.secret_name)),
                    it.default_mode,
                    &it.items[..],
                ),
                _ => (None, None, &[][..]),
            };
            Some(Mount { at, volume, source, mode, items })
        })
    }

    /// The innermost mount that contains the path.
    pub fn mount_of(self, path: &str) -> Option<Mount<'a>> {
        let containing = self.mounts().filter(|mount| Path::new(path).starts_with(&mount.at.mount_path));
        containing.max_by_key(|mount| mount.at.mount_path.len())
    }

    /// The files of a ConfigMap or Secret volume, by their paths in it.
    pub fn files(self, mount: &Mount<'a>) -> Option<Data<'a>> {
        let data = self.data(mount.source.as_ref()?)?;
        if mount.items.is_empty() {
            return Some(data);
        }
        Some(mount.items.iter().filter_map(|item| Some((item.path.as_str(), *data.get(item.key.as_str())?))).collect())
    }
}

impl Mount<'_> {
    /// Converts a path in the container to the path in the volume.
    pub fn inner(&self, path: &str) -> String {
        let rest = path.strip_prefix(self.at.mount_path.trim_end_matches('/')).unwrap_or_default();
        format!("{}{rest}", self.at.sub_path).trim_matches('/').to_owned()
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?} of {}", self.container.name, ObjectRef::of(self.pod))
    }
}

impl fmt::Display for Mount<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.at.name;
        match (&self.source, &self.volume.persistent_volume_claim, &self.volume.host_path) {
            (Some(source), ..) => write!(out, "{source}"),
            (_, Some(claim), _) => write!(out, "the claim {:?}", claim.claim_name),
            (.., Some(host)) => write!(out, "the volume {name:?} (hostPath {})", host.path),
            _ if self.volume.empty_dir.is_some() => write!(out, "the emptyDir volume {name:?}"),
            _ => write!(out, "the volume {name:?}"),
        }
    }
}
