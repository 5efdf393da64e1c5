//! File contents of configMap, secret, downwardAPI and projected volumes. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use kubelet_host::path_name::RelativePath;
use kubelet_pod::{
    env::{self, ValueSources},
    expansion::Allowance,
    lookup::ephemeral_containers,
};
use objects::pod::spec;
use proto::k8s::core::v1::{
    ConfigMap, Container, DownwardApiVolumeFile, KeyToPath, LocalObjectReference, Pod, Secret,
    ServiceAccountTokenProjection, Volume, VolumeSource,
};

pub use super::payload_sizes::POD_BYTES_MAX;
use super::{
    atomic_writer::File,
    tokens::{TokenUse, Tokens},
};

/// The content of trust bundles, certificates and keys, by volume and path.
pub type CertificateFiles = BTreeMap<(String, String), Vec<u8>>;

/// The folder of projected volumes.
pub const PROJECTED: &str = "projected";
const CONFIG_MAP: &str = "configmap";
const SECRET: &str = "secret";
const DOWNWARD_API: &str = "downward-api";
/// All values of [`directory`].
pub(crate) const DIRECTORIES: [&str; 4] = [SECRET, PROJECTED, CONFIG_MAP, DOWNWARD_API];
const DEFAULT_MODE: i32 = 0o644;
/// What each file, and each folder in its path, counts as besides its content: a block of the disk.
const ENTRY_BYTES: usize = 4096;

/// The files of a volume so far, and what the pod's volumes may still take.
struct Files<'a> {
    by_path: &'a mut BTreeMap<String, File>,
    /// Equal files share their memory.
    contents: BTreeSet<Arc<[u8]>>,
    allowance: &'a mut Allowance,
}

impl Files<'_> {
    fn insert(&mut self, path: String, file: File) -> Result<(), String> {
        count(self.allowance, Path::new(&path), file.content.len())?;
        let content = self.contents.get(&file.content).unwrap_or(&file.content).clone();
        self.contents.insert(content.clone());
        self.by_path.insert(path, File { content, ..file });
        Ok(())
    }
}

/// Counts a file or a mount point in such a volume, before it is made.
///
/// # Errors
/// It does not fit the allowance.
pub(crate) fn count(allowance: &mut Allowance, path: &Path, content_bytes: usize) -> Result<(), String> {
    allowance.take(content_bytes + path.components().count() * ENTRY_BYTES).map_err(|_| {
        let mebibytes = POD_BYTES_MAX >> 20;
        format!(
            "the combined size of the pod's configMap, secret, downwardAPI and projected volumes exceeds {mebibytes} MiB: mount fewer keys"
        )
    })
}

/// What the files of a pod's volumes are made of.
pub struct FileSources<'a> {
    pub values: ValueSources<'a>,
    /// Service-account tokens.
    pub tokens: &'a Tokens,
    /// Trust bundles, certificates and keys.
    pub certificates: &'a CertificateFiles,
}

/// The files of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    pub files: BTreeMap<String, File>,
    /// Must be stored in memory only.
    pub is_secret: bool,
}

/// The directory below `volumes` for a configMap, secret, downwardAPI or projected volume; None for other types.
pub fn directory(volume: &Volume) -> Option<&'static str> {
    match volume.volume_source.as_ref()? {
        VolumeSource { config_map: Some(_), .. } => Some(CONFIG_MAP),
        VolumeSource { secret: Some(_), .. } => Some(SECRET),
        VolumeSource { downward_api: Some(_), .. } => Some(DOWNWARD_API),
        VolumeSource { projected: Some(_), .. } => Some(PROJECTED),
        _ => None,
    }
}

/// The files of a volume that has a [`directory`].
///
/// # Errors
/// Names a missing object or key that is not optional. The files do not fit the allowance.
pub(crate) fn of_volume(
    sources: &FileSources,
    volume_name: &str,
    source: &VolumeSource,
    allowance: &mut Allowance,
) -> Result<Payload, String> {
    let mut payload = Payload::default();
    let files = &mut Files { by_path: &mut payload.files, contents: BTreeSet::new(), allowance };
    if let Some(volume) = &source.config_map {
        let mode = volume.default_mode.unwrap_or(DEFAULT_MODE);
        config_map(
            &sources.values,
            volume.local_object_reference.as_ref(),
            &volume.items,
            volume.optional(),
            mode,
            files,
        )?;
    } else if let Some(volume) = &source.secret {
        payload.is_secret = true;
        let mode = volume.default_mode.unwrap_or(DEFAULT_MODE);
        secret(&sources.values, &volume.secret_name, &volume.items, volume.optional(), mode, files)?;
    } else if let Some(volume) = &source.downward_api {
        downward_api(&sources.values, &volume.items, volume.default_mode.unwrap_or(DEFAULT_MODE), files)?;
    } else if let Some(volume) = &source.projected {
        let mode = volume.default_mode.unwrap_or(DEFAULT_MODE);
        for part in &volume.sources {
            if let Some(part) = &part.config_map {
                let reference = part.local_object_reference.as_ref();
                config_map(&sources.values, reference, &part.items, part.optional(), mode, files)?;
            }
            if let Some(part) = &part.secret {
                payload.is_secret = true;
                let name = part.local_object_reference.as_ref().map_or("", |reference| &reference.name);
                secret(&sources.values, name, &part.items, part.optional(), mode, files)?;
            }
            if let Some(part) = &part.downward_api {
                downward_api(&sources.values, &part.items, mode, files)?;
            }
            if let Some(part) = &part.service_account_token {
                payload.is_secret = true;
                files.insert(checked(&part.path)?, token(sources, part, mode)?)?;
            }
            payload.is_secret |= part.pod_certificate.is_some();
            let of_certificate = part
                .pod_certificate
                .iter()
                .flat_map(|it| [&it.credential_bundle_path, &it.key_path, &it.certificate_chain_path]);
            for path in part.cluster_trust_bundle.iter().map(|bundle| &bundle.path).chain(of_certificate) {
                if let Some(content) = sources.certificates.get(&(volume_name.to_owned(), path.clone())) {
                    files.insert(checked(path)?, private_file(sources.values.pod, content.clone(), mode))?;
                }
            }
        }
    }
    Ok(payload)
}

fn config_map(
    sources: &ValueSources,
    reference: Option<&LocalObjectReference>,
    items: &[KeyToPath],
    optional: bool,
    mode: i32,
    files: &mut Files,
) -> Result<(), String> {
    let name = reference.map_or("", |reference| reference.name.as_str());
    let Some(map) = sources.config_maps.get(name) else { return missing("configmap", name, optional) };
    let ConfigMap { data, binary_data, .. } = map;
    let content =
        |key: &str| binary_data.get(key).map(|value| &value[..]).or_else(|| data.get(key).map(String::as_bytes));
    let keys = data.keys().chain(binary_data.keys());
    select("configmap references non-existent config key", keys, content, items, optional, mode, files)
}

fn secret(
    sources: &ValueSources,
    name: &str,
    items: &[KeyToPath],
    optional: bool,
    mode: i32,
    files: &mut Files,
) -> Result<(), String> {
    let Some(Secret { data, .. }) = sources.secrets.get(name) else { return missing("secret", name, optional) };
    let content = |key: &str| data.get(key).map(|value| &value[..]);
    select("references non-existent secret key", data.keys(), content, items, optional, mode, files)
}

fn missing(kind: &str, name: &str, optional: bool) -> Result<(), String> {
    if optional { Ok(()) } else { Err(format!("{kind} \"{name}\" not found")) }
}

/// All keys, or those in `items` at their paths.
fn select<'a>(
    missing_key: &str,
    keys: impl Iterator<Item = &'a String>,
    content: impl Fn(&str) -> Option<&'a [u8]>,
    items: &[KeyToPath],
    optional: bool,
    mode: i32,
    files: &mut Files,
) -> Result<(), String> {
    if items.is_empty() {
        for key in keys {
            let content = content(key).unwrap_or_default();
            files.insert(checked(key)?, File { content: content.into(), mode: permissions(mode), owner: None })?;
        }
        return Ok(());
    }
    for item in items {
        match content(&item.key) {
            Some(content) => {
                let mode = permissions(item.mode.unwrap_or(mode));
                files.insert(checked(&item.path)?, File { content: content.into(), mode, owner: None })?;
            }
            None if optional => {}
            None => return Err(format!("{missing_key}: {}", item.key)),
        }
    }
    Ok(())
}

fn downward_api(
    sources: &ValueSources,
    items: &[DownwardApiVolumeFile],
    mode: i32,
    files: &mut Files,
) -> Result<(), String> {
    for item in items {
        let value = match (&item.field_ref, &item.resource_field_ref) {
            (Some(field), _) => env::field_value(sources, &field.field_path),
            (None, Some(field)) => env::resource_value(sources, &Container::default(), field),
            (None, None) => Ok(String::new()),
        };
        let content = value.map_err(|error| error.to_string())?.into_bytes();
        let mode = permissions(item.mode.unwrap_or(mode));
        files.insert(checked(&item.path)?, File { content: content.into(), mode, owner: None })?;
    }
    Ok(())
}

fn token(sources: &FileSources, part: &ServiceAccountTokenProjection, mode: i32) -> Result<File, String> {
    let token = sources.tokens.get(&TokenUse::from(part)).ok_or("the token has not been requested")?;
    Ok(private_file(sources.values.pod, token.clone().into_bytes(), mode))
}

/// A token, a key or certificates. If the pod says who will read them, nobody else may.
fn private_file(pod: &Pod, content: Vec<u8>, mode: i32) -> File {
    let owner = common_user(pod);
    let context = spec(pod).security_context.as_ref();
    let has_group = context.is_some_and(|context| context.fs_group.is_some());
    let mode = if owner.is_some() || has_group { 0o600 } else { permissions(mode) };
    File { content: content.into(), mode, owner }
}

/// The user whose id the pod gives to all its containers.
fn common_user(pod: &Pod) -> Option<u32> {
    let spec = spec(pod);
    let of_pod = spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let user = |container: &Container| container.security_context.as_ref().and_then(|own| own.run_as_user).or(of_pod);
    let ephemeral: Vec<Container> = ephemeral_containers(spec).collect();
    let mut users = spec.init_containers.iter().chain(&spec.containers).chain(&ephemeral).map(user);
    let first = users.next()??;
    users.all(|user| user == Some(first)).then(|| u32::try_from(first).ok())?
}

fn permissions(mode: i32) -> u32 {
    u32::try_from(mode).unwrap_or(0o644) & 0o777
}

/// Normalizes the path of a file in a volume.
fn checked(path: &str) -> Result<String, String> {
    RelativePath::parse("path", path)?;
    let normalized = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect::<Vec<_>>().join("/");
    // Names that begin with ".." belong to the atomic writer.
    if normalized.is_empty() || normalized.starts_with("..") {
        return Err(format!("path {path:?} must name a file and must not start with \"..\""));
    }
    Ok(normalized)
}

/// Names of the ConfigMaps and Secrets that a pod refers to, in its own namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct References {
    pub config_maps: BTreeSet<String>,
    pub secrets: BTreeSet<String>,
}

fn name(reference: &Option<LocalObjectReference>) -> Option<String> {
    reference.as_ref().map(|reference| reference.name.clone())
}

/// Those in the pod's volumes, environment variables and `imagePullSecrets`.
pub fn references(pod: &Pod) -> References {
    let mut found = references_of_start(pod);
    for References { config_maps, secrets } in spec(pod).volumes.iter().map(references_of_volume) {
        found.config_maps.extend(config_maps);
        found.secrets.extend(secrets);
    }
    found
}

/// Those in the pod's environment variables and `imagePullSecrets`.
pub fn references_of_start(pod: &Pod) -> References {
    let mut found = references_of_environment(pod);
    found.secrets.extend(pull_secrets(pod).map(str::to_owned));
    found
}

/// The names in `imagePullSecrets`, without the empty ones that validation allows.
pub fn pull_secrets(pod: &Pod) -> impl Iterator<Item = &str> {
    spec(pod).image_pull_secrets.iter().map(|secret| secret.name.as_str()).filter(|name| !name.is_empty())
}

pub fn references_of_volume(volume: &Volume) -> References {
    let mut found = References::default();
    if let Some(source) = &volume.volume_source {
        found.config_maps.extend(source.config_map.as_ref().and_then(|volume| name(&volume.local_object_reference)));
        found.secrets.extend(source.secret.as_ref().map(|volume| volume.secret_name.clone()));
        for part in source.projected.iter().flat_map(|volume| &volume.sources) {
            found.config_maps.extend(part.config_map.as_ref().and_then(|part| name(&part.local_object_reference)));
            found.secrets.extend(part.secret.as_ref().and_then(|part| name(&part.local_object_reference)));
        }
    }
    found
}

pub fn references_of_environment(pod: &Pod) -> References {
    let mut found = References::default();
    let ephemeral: Vec<Container> = ephemeral_containers(spec(pod)).collect();
    for container in objects::pod::containers(pod).chain(&ephemeral) {
        for from in &container.env_from {
            found.config_maps.extend(from.config_map_ref.as_ref().and_then(|r| name(&r.local_object_reference)));
            found.secrets.extend(from.secret_ref.as_ref().and_then(|r| name(&r.local_object_reference)));
        }
        for source in container.env.iter().filter_map(|variable| variable.value_from.as_ref()) {
            let map = source.config_map_key_ref.as_ref();
            found.config_maps.extend(map.and_then(|key| name(&key.local_object_reference)));
            found.secrets.extend(source.secret_key_ref.as_ref().and_then(|key| name(&key.local_object_reference)));
        }
    }
    found
}

/// Whether a file of the pod may contain its labels, annotations or resources, which can change while it runs.
pub fn uses_pod_fields(pod: &Pod) -> bool {
    let mut sources = spec(pod).volumes.iter().filter_map(|volume| volume.volume_source.as_ref());
    sources.any(|source| source.downward_api.is_some() || source.projected.is_some())
}

#[cfg(test)]
pub(super) mod tests {
    use kubelet_pod::lookup::NodeIdentity;
    use proto::Kind;
    use proto::k8s::core::v1::{PodSecurityContext, PodSpec, SecurityContext};

    use super::*;

    fn with_sources<T>(pod: &Pod, tokens: &Tokens, test: impl FnOnce(&FileSources) -> T) -> T {
        let values = ValueSources {
            pod,
            node: &NodeIdentity::default(),
            pod_ips: &[],
            config_maps: &Default::default(),
            secrets: &Default::default(),
            services: &[],
            allocatable: &BTreeMap::new(),
            env_files: None,
        };
        test(&FileSources { values, tokens, certificates: &BTreeMap::new() })
    }

    /// The files of a pod's first volume, with these tokens.
    pub(crate) fn files(pod: &Pod, tokens: &Tokens) -> BTreeMap<String, File> {
        let source = spec(pod).volumes[0].volume_source.as_ref().unwrap();
        with_sources(pod, tokens, |sources| of_volume(sources, "", source, &mut Allowance::new(POD_BYTES_MAX)))
            .unwrap()
            .files
    }

    #[test]
    fn only_the_user_and_group_of_the_pod_may_read_its_token() {
        let part = ServiceAccountTokenProjection { path: "token".into(), ..Default::default() };
        let tokens: Tokens = [(TokenUse::from(&part), "secret".to_owned())].into();
        let access = |of_pod: Option<i64>, group: Option<i64>, own: &[Option<i64>]| {
            let container = |user: &Option<i64>| {
                let context = SecurityContext { run_as_user: *user, ..Default::default() };
                Container { security_context: Some(context), ..Default::default() }
            };
            let context = PodSecurityContext { run_as_user: of_pod, fs_group: group, ..Default::default() };
            let containers = own.iter().map(container).collect();
            let spec = PodSpec { containers, security_context: Some(context), ..Default::default() };
            let pod = Pod { spec: Some(spec), ..Default::default() };
            let file = with_sources(&pod, &tokens, |sources| token(sources, &part, 0o644)).unwrap();
            (file.owner, file.mode)
        };
        assert_eq!(access(None, None, &[None]), (None, 0o644), "the image chooses the user");
        assert_eq!(access(None, Some(7), &[None]), (None, 0o600), "the group is added when it is written");
        assert_eq!(access(Some(1000), None, &[None, Some(1000)]), (Some(1000), 0o600));
        assert_eq!(access(Some(1000), None, &[None, Some(1001)]), (None, 0o644));
        assert_eq!(access(None, None, &[Some(1000), None]), (None, 0o644));
    }

    /// A pod of some kilobytes could make its kubelet hold gigabytes.
    #[test]
    fn the_volumes_of_a_pod_share_one_allowance() {
        use proto::k8s::core::v1::{DownwardApiVolumeSource, ObjectFieldSelector};
        let mut pod = Pod::default();
        pod.meta_mut().annotations.insert("large".into(), "x".repeat(100_000));
        let field_ref = Some(ObjectFieldSelector { field_path: "metadata.annotations".into(), ..Default::default() });
        let item = |index| DownwardApiVolumeFile {
            path: format!("{index}"),
            field_ref: field_ref.clone(),
            ..Default::default()
        };
        let volume = DownwardApiVolumeSource { items: (0..6).map(item).collect(), ..Default::default() };
        let source = VolumeSource { downward_api: Some(volume), ..Default::default() };
        let mut allowance = Allowance::new(1 << 20);
        let mut made =
            || with_sources(&pod, &Tokens::new(), |sources| of_volume(sources, "", &source, &mut allowance)).map(drop);
        assert_eq!(made(), Ok(()));
        assert!(made().unwrap_err().ends_with("mount fewer keys"));
    }

    #[test]
    fn last_item_sets_the_mode_and_only_optional_keys_may_be_missing() {
        let mode = |key: &str, mode: Option<i32>, optional: bool| {
            let items = [("a", Some(0o500)), (key, mode)].map(|(key, mode)| KeyToPath {
                key: key.into(),
                path: "file".into(),
                mode,
                ..Default::default()
            });
            let mut files = Files {
                by_path: &mut BTreeMap::new(),
                contents: BTreeSet::new(),
                allowance: &mut Allowance::new(POD_BYTES_MAX),
            };
            select(
                "",
                std::iter::empty(),
                |key| (key == "a").then_some("x".as_bytes()),
                &items,
                optional,
                0o640,
                &mut files,
            )
            .ok()?;
            Some(files.by_path["file"].mode)
        };
        assert_eq!([mode("a", None, false), mode("a", Some(0), false)], [Some(0o640), Some(0)]);
        assert_eq!([mode("b", None, true), mode("b", None, false)], [Some(0o500), None]);
    }

    #[test]
    fn keys_that_leave_the_volume_are_rejected() {
        let is_accepted = |key: &str| {
            let mut files = Files {
                by_path: &mut BTreeMap::new(),
                contents: BTreeSet::new(),
                allowance: &mut Allowance::new(POD_BYTES_MAX),
            };
            select("", [key.to_owned()].iter(), |_| None, &[], false, DEFAULT_MODE, &mut files).is_ok()
        };
        assert_eq!(
            [".env", "/etc/a", "../a", "a/../../b", "..data"].map(is_accepted),
            [true, false, false, false, false]
        );
    }

    #[test]
    fn item_paths_are_normalized() {
        for (path, expected) in [("./a.conf", "a.conf"), ("a//b/./c/", "a/b/c"), ("a/..b", "a/..b")] {
            assert_eq!(checked(path).unwrap(), expected);
        }
        for path in [".", "./", "./..data", "./../a"] {
            assert!(checked(path).is_err(), "{path}");
        }
    }

    #[test]
    fn ephemeral_containers_count_for_the_token_owner() {
        let security_context = Some(SecurityContext { run_as_user: Some(7), ..Default::default() });
        let mut pod = Pod::default();
        pod.spec.get_or_insert_default().containers.push(Container { security_context, ..Default::default() });
        assert_eq!(common_user(&pod), Some(7));
        let debuggers = &mut pod.spec.get_or_insert_default().ephemeral_containers;
        debuggers.push(Default::default());
        debuggers[0].ephemeral_container_common.get_or_insert_default().name = "debug".into();
        assert_eq!(common_user(&pod), None);
    }

    #[test]
    fn nested_mount_hides_an_item_unless_it_may_be_a_file() {
        use proto::k8s::core::v1::VolumeMount;
        for (sub_path, is_directory) in [("", true), ("one.conf", false)] {
            let mut volume = Volume { name: "outer".into(), volume_source: None };
            let items = &mut volume.volume_source.get_or_insert_default().downward_api.get_or_insert_default().items;
            items.push(DownwardApiVolumeFile { path: "./item".into(), ..Default::default() });
            let mount = |name: &str, path: &str| VolumeMount {
                name: name.into(),
                mount_path: path.into(),
                ..Default::default()
            };
            let volume_mounts =
                vec![mount("outer", "/a"), VolumeMount { sub_path: sub_path.into(), ..mount("inner", "/a/item") }];
            let mut pod = Pod::default();
            pod.meta_mut().uid = "1".into();
            pod.spec.get_or_insert_default().containers.push(Container { volume_mounts, ..Default::default() });
            let (dir, points) = (tempfile::tempdir().unwrap(), crate::MountPoints::of(&pod));
            let volumes = crate::Volumes::new(dir.path().into(), Default::default(), dir.path().join("none"));
            let prepared = with_sources(&pod, &Tokens::new(), |sources| volumes.prepare(sources, &volume, &points));
            assert_eq!(prepared.unwrap().path.join("item").metadata().unwrap().is_dir(), is_directory);
        }
    }
}
