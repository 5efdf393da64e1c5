//! Records of who has pulled which image. A pod may use a private image that is present only with credentials that have
//! pulled it, or that the registry accepts now.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use files::Durability;
use kubelet_host::state_file;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::reference::Reference;
use crate::{image::pull_credentials::PullCredentials, runtime::Image};

/// Which images need credentials although they are present.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verification {
    Never,
    /// Those that the kubelet has pulled.
    #[default]
    NeverPreloaded,
    /// All but these repositories; one that ends in `/*` stands for all below it.
    NeverAllowlisted(Vec<String>),
    Always,
}

impl Verification {
    fn is_needed(&self, repository: &str, was_pulled: bool) -> bool {
        match self {
            Self::Never => false,
            Self::NeverPreloaded => was_pulled,
            Self::NeverAllowlisted(patterns) => !patterns.iter().any(|pattern| covers(pattern, repository)),
            Self::Always => true,
        }
    }
}

/// Whether an entry of the allowlist means this repository. Entries may have the short form of Docker Hub's names.
fn covers(pattern: &str, repository: &str) -> bool {
    let short = repository.strip_prefix("docker.io/").unwrap_or(repository);
    let names = [repository, short, short.strip_prefix("library/").unwrap_or(short)];
    match pattern.strip_suffix('*') {
        Some(folder) if folder.ends_with('/') => names.iter().any(|name| name.starts_with(folder)),
        _ => names.contains(&pattern),
    }
}

/// Who may use an image under one of its names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Access {
    /// The registry gave it without credentials, or for those of the node.
    anyone: bool,
    /// Hashes of credentials, by the Secret that had them.
    secrets: BTreeMap<String, String>,
}

impl Access {
    /// The Secret may have a new password, or another Secret may have the same one.
    fn is_known(&self, own: &PullCredentials) -> bool {
        own.secret.as_ref().is_some_and(|secret| self.secrets.contains_key(secret))
            || self.secrets.values().any(|hash| *hash == own.hash())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Records {
    /// By image id and repository.
    images: BTreeMap<String, BTreeMap<String, Access>>,
    /// Full names of images that are being pulled, once for each pull. If the kubelet ends meanwhile, the image has no
    /// other record.
    pulling: Vec<String>,
    /// The file was unreadable, and the images have not been listed since.
    is_damaged: bool,
    /// Ids of images whose records were lost. They may be private or imported, so they are verified but not collected.
    unknown_origin: BTreeSet<String>,
}

impl Records {
    /// Whether the kubelet has pulled the image under this name. Anyone can pull a copy of an imported image from a registry of
    /// their own, and that must not affect the imported name.
    fn is_pulled_as(&self, image: &Image, name: &Reference) -> bool {
        let Some(record) = self.images.get(&image.id) else { return false };
        // Runtimes also find an image by its id, which looks like a name without a record.
        record.contains_key(&name.repository) || !names([image]).any(|(_, own)| own.repository == name.repository)
    }

    fn may_use(&self, policy: &Verification, image: &Image, name: &Reference, credentials: &[PullCredentials]) -> bool {
        let (record, repository) = (self.images.get(&image.id), &name.repository);
        let may_be_pulled = self.is_damaged
            || self.unknown_origin.contains(&image.id)
            || self.is_pulled_as(image, name)
            || self.pulling.contains(&name.full_name());
        if !policy.is_needed(repository, may_be_pulled) {
            return true;
        }
        let Some(access) = record.and_then(|names| names.get(repository)) else { return false };
        access.anyone || credentials.iter().any(|own| access.is_known(own))
    }

    /// Records a copied or rotated Secret, so that it is still recognized after its next change. Returns whether it was new.
    fn follow_secret(&mut self, id: &str, repository: &str, credentials: &[PullCredentials]) -> bool {
        const SECRETS_MAX: usize = 100;
        let Some(access) = self.images.get_mut(id).and_then(|names| names.get_mut(repository)) else { return false };
        let known = credentials.iter().find(|own| access.is_known(own));
        let Some((secret, hash)) = known.and_then(|own| Some((own.secret.clone()?, own.hash()))) else { return false };
        access.secrets.len() < SECRETS_MAX && access.secrets.insert(secret, hash.clone()) != Some(hash)
    }

    fn add(&mut self, id: &str, repository: &str, used: Option<&PullCredentials>) {
        let access = self.images.entry(id.to_owned()).or_default().entry(repository.to_owned()).or_default();
        match used.and_then(|used| Some((used.secret.clone()?, used.hash()))) {
            Some((secret, hash)) if !access.anyone => {
                access.secrets.insert(secret, hash);
            }
            Some(_) => {}
            None => *access = Access { anyone: true, secrets: BTreeMap::new() },
        }
    }
}

/// A pull that has not ended.
#[derive(Debug)]
pub struct RunningPull<'a> {
    records: &'a PullRecords,
    name: String,
}

impl Drop for RunningPull<'_> {
    fn drop(&mut self) {
        self.records.change(|records| {
            // Another pull of the same image may go on.
            if let Some(at) = records.pulling.iter().position(|name| *name == self.name) {
                records.pulling.swap_remove(at);
            }
        });
    }
}

/// The records of a node, in a file that only root may read.
#[derive(Debug)]
pub struct PullRecords {
    /// None on hollow nodes.
    path: Option<PathBuf>,
    records: Mutex<Records>,
}

impl PullRecords {
    /// Reads the records. If the file is missing, all present images count as preloaded; if it is unreadable, none do.
    pub fn open(path: Option<PathBuf>) -> Self {
        let records = path.as_deref().map(read).unwrap_or_default();
        Self { path, records: Mutex::new(records) }
    }

    /// Whether a pod with these credentials may use an image that is present, without asking the registry.
    pub fn may_use(
        &self,
        policy: &Verification,
        image: &Image,
        name: &Reference,
        credentials: &[PullCredentials],
    ) -> bool {
        let mut records = self.records.lock();
        if records.follow_secret(&image.id, &name.repository, credentials) {
            self.write(&records);
        }
        records.may_use(policy, image, name, credentials)
    }

    /// Whether any pod may use an image that is known to be imported, even while its name is being pulled.
    pub fn may_use_imported(&self, policy: &Verification, image: &Image, name: &Reference) -> bool {
        !policy.is_needed(&name.repository, self.records.lock().is_pulled_as(image, name))
    }

    /// Whether the kubelet has pulled this image.
    pub fn was_pulled(&self, id: &str) -> bool {
        self.records.lock().images.contains_key(id)
    }

    /// Whether the image has a tag that no pull could bring back.
    pub fn has_imported_name(&self, image: &Image) -> bool {
        let records = self.records.lock();
        image
            .names
            .iter()
            .filter_map(|name| Reference::parse(name).ok())
            .any(|name| !records.is_pulled_as(image, &name))
    }

    /// Records that a pull has begun, until the result is dropped.
    pub fn begin_pull(&self, name: &Reference) -> RunningPull<'_> {
        let name = name.full_name();
        self.change(|records| records.pulling.push(name.clone()));
        RunningPull { records: self, name }
    }

    /// Records images whose pull an earlier kubelet did not see end, or whose records were lost: nobody may use them
    /// without asking the registry.
    pub fn settle(&self, present: &[Image]) {
        self.change(|records| {
            for (id, name) in names(present) {
                if records.pulling.contains(&name.full_name()) {
                    records.images.entry(id.to_owned()).or_default().entry(name.repository).or_default();
                }
            }
            records.pulling.clear();
            if std::mem::take(&mut records.is_damaged) {
                records.unknown_origin.extend(present.iter().map(|image| image.id.clone()));
            }
        });
        // With a file the next start is no upgrade, even if nothing was ever pulled.
        self.write(&self.records.lock());
    }

    /// Records images that an earlier version pulled without keeping records: everybody may go on using them, and they
    /// can be removed.
    pub fn adopt<'a>(&self, pulled: impl Iterator<Item = &'a Image>) {
        self.change(|records| {
            for (id, name) in names(pulled) {
                records.add(id, &name.repository, None);
            }
        });
    }

    /// Records a pull with these credentials; none: anonymously.
    pub fn pulled(&self, id: &str, repository: &str, used: Option<&PullCredentials>) {
        self.change(|records| records.add(id, repository, used));
    }

    /// Forgets images that are gone.
    pub fn retain(&self, is_present: impl Fn(&str) -> bool) {
        self.change(|records| {
            records.images.retain(|id, _| is_present(id));
            records.unknown_origin.retain(|id| is_present(id));
        });
    }

    fn change(&self, change: impl FnOnce(&mut Records)) {
        let mut records = self.records.lock();
        let before = records.clone();
        change(&mut records);
        if *records != before {
            self.write(&records);
        }
    }

    fn write(&self, records: &Records) {
        if let Some(path) = &self.path
            && let Err(error) = write(path, records)
        {
            warn!(path = %path.display(), %error, "cannot write the image pull records");
        }
    }
}

/// The file with the records of the node's runtime.
pub fn path(root_dir: &Path) -> PathBuf {
    root_dir.join("images/pulled.json")
}

/// Where the records of a runtime wait while the node has another. Its images are still there, and as private as before.
fn path_aside(root_dir: &Path, runtime: &str) -> PathBuf {
    root_dir.join(format!("images/pulled-{runtime}.json"))
}

/// For a node that leaves a runtime. It may be repeated.
pub fn put_aside(root_dir: &Path, runtime: &str) -> io::Result<()> {
    let (own, aside) = (path(root_dir), path_aside(root_dir, runtime));
    if !aside.exists() {
        rename_if_there(&own, &aside)?;
    }
    // Without a file, the next runtime's images would count as pulled by version 0.1.
    write(&own, &Records::default())
}

/// For a node that has this runtime now.
pub fn take_back(root_dir: &Path, runtime: &str) -> io::Result<()> {
    rename_if_there(&path_aside(root_dir, runtime), &path(root_dir))
}

fn rename_if_there(from: &Path, to: &Path) -> io::Result<()> {
    if from.exists() { fs::rename(from, to) } else { Ok(()) }
}

/// The ids and full names of all images that the kubelet may have pulled into Docker. None if the records are damaged.
pub fn pulled_into_docker(root_dir: &Path) -> Option<BTreeSet<String>> {
    let records = [path(root_dir), path_aside(root_dir, "docker")].map(|path| read(&path));
    let pulled = |records: Records| records.images.into_keys().chain(records.pulling).chain(records.unknown_origin);
    records.iter().all(|records| !records.is_damaged).then(|| records.into_iter().flat_map(pulled).collect())
}

/// The ids of images, with each of their names.
fn names<'a>(images: impl IntoIterator<Item = &'a Image>) -> impl Iterator<Item = (&'a str, Reference)> {
    let names = |image: &'a Image| image.names.iter().chain(&image.digests).map(|name| (image.id.as_str(), name));
    images.into_iter().flat_map(names).filter_map(|(id, name)| Some((id, Reference::parse(name).ok()?)))
}

fn read(path: &Path) -> Records {
    let read = state_file::read(path).map(Option::unwrap_or_default);
    read.unwrap_or_else(|error| {
        warn!(
            path = %path.display(),
            %error,
            "cannot read the image pull records, so existing images must be pulled again: if none is private, replace \
             the file's content with {{}} and restart the kubelet"
        );
        Records { is_damaged: true, ..Records::default() }
    })
}

/// Synced, because a damaged file would make imported images unusable.
fn write(path: &Path, records: &Records) -> io::Result<()> {
    state_file::write(path, records, Durability::Intact)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::RegistryCredentials;

    const WEB: &str = "registry.example/web";

    fn name(text: &str) -> Reference {
        Reference::parse(text).unwrap()
    }

    fn image(id: &str, name: &str) -> Image {
        Image { id: id.to_owned(), names: vec![name.to_owned()], ..Default::default() }
    }

    fn login(secret: &str, password: &str) -> PullCredentials {
        let login = RegistryCredentials { username: "ann".into(), password: password.into() };
        PullCredentials { login, secret: (!secret.is_empty()).then(|| secret.to_owned()) }
    }

    #[test]
    fn a_private_image_is_for_pods_with_credentials_that_have_pulled_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("images/pulled.json");
        let records = PullRecords::open(Some(path.clone()));
        records.pulled("id", WEB, Some(&login("shop/a/1", "old")));
        // They outlive a restart.
        let records = PullRecords::open(Some(path));
        let policy = Verification::default();
        for (credentials, expected) in [
            (vec![], false),
            (vec![login("shop/b/2", "other")], false),
            (vec![login("shop/b/2", "other"), login("shop/b/3", "old")], true),
            (vec![login("shop/a/1", "new")], true),
            (vec![login("shop/b/3", "rotated")], true),
            (vec![login("shop/copy/4", "new")], true),
        ] {
            assert_eq!(
                records.may_use(&policy, &image("id", WEB), &name(WEB), &credentials),
                expected,
                "{credentials:?}"
            );
        }
        let copy = name("registry.example/copy");
        assert!(!records.may_use(&policy, &image("id", WEB), &copy, &[login("shop/a/1", "old")]), "another name");
        records.pulled("id", WEB, None);
        assert!(records.may_use(&policy, &image("id", WEB), &name(WEB), &[]), "it has become public");
        records.retain(|id| id != "id");
        assert!(!records.was_pulled("id"));
    }

    #[test]
    fn the_policy_says_which_present_images_need_credentials() {
        let records = PullRecords::open(None);
        records.pulled("pulled", WEB, Some(&login("shop/a/1", "x")));
        let may_use = |policy: &Verification, id: &str| records.may_use(policy, &image(id, WEB), &name(WEB), &[]);
        assert!(may_use(&Verification::Never, "pulled") && may_use(&Verification::NeverPreloaded, "preloaded"));
        assert!(!may_use(&Verification::NeverPreloaded, "pulled") && !may_use(&Verification::Always, "preloaded"));
        for (pattern, expected) in [("registry.example/*", true), (WEB, true), ("registry.example/we", false)] {
            let policy = Verification::NeverAllowlisted(vec![pattern.to_owned()]);
            assert_eq!(may_use(&policy, "pulled"), expected, "{pattern}");
        }
        assert!(covers("nginx", "docker.io/library/nginx") && !covers("nginx", "docker.io/team/nginx"));
    }

    /// The kubelet was killed during the pull, and Docker finished it.
    #[test]
    fn an_image_whose_pull_was_cut_off_does_not_count_as_preloaded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pulled.json");
        let killed = PullRecords::open(Some(path.clone()));
        std::mem::forget(killed.begin_pull(&name(WEB)));
        let records = PullRecords::open(Some(path));
        records.settle(&[image("cut off", &format!("{WEB}:latest")), image("imported", &format!("{WEB}:1"))]);
        assert!(records.was_pulled("cut off") && !records.was_pulled("imported"));
        let may_use = |id: &str| records.may_use(&Verification::default(), &image(id, WEB), &name(WEB), &[]);
        assert!(!may_use("cut off") && may_use("imported"));
    }

    #[test]
    fn a_pull_lasts_until_the_last_one_of_its_image_ends() {
        let records = PullRecords::open(None);
        let may_use = |text: &str| records.may_use(&Verification::default(), &image("id", WEB), &name(text), &[]);
        let pulls = [records.begin_pull(&name(WEB)), records.begin_pull(&name(WEB))];
        assert!(!may_use(WEB) && may_use("registry.example/web:1"), "another tag may have been imported");
        let [first, second] = pulls;
        drop(first);
        assert!(!may_use(WEB));
        drop(second);
        assert!(may_use(WEB));
    }

    /// After an upgrade all images counted as imported: they filled the disk, and pods were evicted.
    #[test]
    fn images_of_earlier_versions_stay_usable_and_can_be_removed() {
        let records = PullRecords::open(None);
        let pulled = Image { digests: vec![format!("{WEB}@sha256:{}", "a".repeat(64))], ..image("old", "copy:1") };
        records.adopt([&pulled].into_iter());
        assert!(records.was_pulled("old"));
        for text in [WEB, "copy:1"] {
            assert!(records.may_use(&Verification::default(), &image("old", WEB), &name(text), &[]), "{text}");
        }
    }

    #[test]
    fn pulling_a_copy_of_an_imported_image_does_not_affect_the_imported_name() {
        let records = PullRecords::open(None);
        let both = Image { names: vec!["imported:1".into(), format!("{WEB}:1")], ..image("sha256:abc", WEB) };
        records.pulled(&both.id, WEB, Some(&login("shop/a/1", "x")));
        let may_use = |text| records.may_use(&Verification::default(), &both, &name(text), &[]);
        assert_eq!(["imported:1", WEB, "sha256:abc", "abc"].map(may_use), [true, false, false, false]);
    }

    #[test]
    fn damaged_records_do_not_make_images_preloaded() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("images")).unwrap();
        fs::write(path(root.path()), "{").unwrap();
        let open = || PullRecords::open(Some(path(root.path())));
        let may_use = |id: &str| open().may_use(&Verification::default(), &image(id, WEB), &name(WEB), &[]);
        assert!(!may_use("old"));
        open().pulled("public", WEB, None);
        assert!(!may_use("old") && may_use("public"));
        assert_eq!(pulled_into_docker(root.path()), None);

        open().settle(&[image("old", WEB)]);
        assert!(!may_use("old") && may_use("imported later"));
        assert!(!open().was_pulled("old"), "it must not be collected");
        assert!(pulled_into_docker(root.path()).unwrap().contains("old"));
        open().pulled("old", WEB, None);
        assert!(may_use("old"));
    }
}
