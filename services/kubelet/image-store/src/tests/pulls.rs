use std::{collections::HashMap, fs, process::Command, sync::Arc};

use axum::{
    body::Body,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tar::EntryType::{Directory, Regular, Symlink};

use super::{gzip, is_root, layer};
use crate::{Digest, Error, Login, Name, Progress, Sources, Store, documents::ARCHITECTURE};

pub const ANN: &str = "Basic YW5uOnNlY3JldA==";

#[derive(Default)]
pub struct Content {
    /// By tag or digest.
    files: HashMap<String, Vec<u8>>,
    pub needs_token: bool,
    /// Each answer ends after so many bytes.
    cut_after: Option<usize>,
    /// The body of this blob never arrives. Each request for it is signaled.
    stalled: Option<(Digest, Arc<tokio::sync::Notify>)>,
    /// Blobs are at this address.
    redirect: Option<String>,
    /// Every request is redirected to this host.
    pub moved_to: Option<String>,
    /// The challenge names this scope, for which anyone gets a token.
    pub public_scope: Option<&'static str>,
    /// Status and `Retry-After` of the next responses, last first.
    pub failures: Vec<(u16, &'static str)>,
    /// Method, path, query and authorization of each request.
    requests: Vec<String>,
}

#[derive(Clone)]
pub struct Registry {
    pub host: String,
    pub content: Arc<Mutex<Content>>,
}

async fn answer(State(registry): State<Registry>, request: Request) -> Response {
    let header = |name| request.headers().get(name).map_or("", |value| value.to_str().unwrap());
    let (mut content, path, login) = (registry.content.lock(), request.uri().path(), header(header::AUTHORIZATION));
    content.requests.push(format!("{} {} {login}", request.method(), request.uri()));
    if let Some((status, delay)) = content.failures.pop() {
        return (StatusCode::from_u16(status).unwrap(), [(header::RETRY_AFTER, delay)]).into_response();
    }
    if let Some(host) = &content.moved_to {
        return (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, format!("http://{host}{path}"))]).into_response();
    }
    let is_public = content.public_scope.is_some_and(|scope| request.uri().to_string().contains(scope));
    match path {
        "/token" if is_public || login == ANN => return json!({"access_token": "granted"}).to_string().into_response(),
        _ if content.needs_token && login != "Bearer granted" => {
            let scope = content.public_scope.unwrap_or_default();
            let challenge = format!(r#"Bearer realm="http://{}/token",service="test",scope="{scope}""#, registry.host);
            return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, challenge)]).into_response();
        }
        _ => {}
    }
    if let Some(address) = content.redirect.as_ref().filter(|_| path.contains("/blobs/")) {
        let location = format!("{address}/{}", path.rsplit('/').next().unwrap());
        return (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response();
    }
    if let Some((_, requested)) = content.stalled.as_ref().filter(|(blob, _)| path.ends_with(blob.as_str())) {
        requested.notify_one();
        return Body::from_stream(stream::pending::<std::io::Result<Vec<u8>>>()).into_response();
    }
    let Some(file) = content.files.get(path.rsplit('/').next().unwrap()) else {
        return (StatusCode::NOT_FOUND, json!({"errors": [{"message": "it is unknown"}]}).to_string()).into_response();
    };
    let offset = header(header::RANGE).trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap_or(0);
    let part = file[offset..].iter().copied().take(content.cut_after.unwrap_or(usize::MAX));
    let status = if offset > 0 { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    (status, [("docker-content-digest", Digest::of(file).to_string())], Body::from(Vec::from_iter(part)))
        .into_response()
}

fn config(layers: &[Vec<u8>]) -> Vec<u8> {
    let layers: Vec<Digest> = layers.iter().map(|layer| Digest::of(layer)).collect();
    json!({"config": {"User": "7", "Cmd": null}, "rootfs": {"diff_ids": layers}}).to_string().into_bytes()
}

pub fn file(text: &str) -> Vec<u8> {
    layer(&[(Regular, "file", text)])
}

impl Registry {
    pub async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let registry = Self { host: listener.local_addr().unwrap().to_string(), content: Arc::default() };
        let router = axum::Router::new().fallback(answer).with_state(registry.clone());
        tokio::spawn(async { axum::serve(listener, router).await });
        registry
    }

    fn put(&self, bytes: Vec<u8>) -> Value {
        let descriptor = json!({"digest": Digest::of(&bytes), "size": bytes.len()});
        self.content.lock().files.insert(Digest::of(&bytes).to_string(), bytes);
        descriptor
    }

    /// Returns the digest of its index.
    pub fn push(&self, tag: &str, layers: &[Vec<u8>]) -> Digest {
        let blobs: Vec<Value> = layers.iter().map(|layer| self.put(gzip(layer))).collect();
        let manifest = json!({"config": self.put(config(layers)), "layers": blobs});
        let (mut own, mut other) = (self.put(manifest.to_string().into()), self.put(b"other".into()));
        own["platform"] = json!({"os": "linux", "architecture": ARCHITECTURE});
        other["platform"] = json!({"os": "linux", "architecture": ARCHITECTURE, "variant": "v9"});
        let index = json!({"manifests": [other, own]}).to_string().into_bytes();
        self.content.lock().files.insert(tag.to_owned(), index.clone());
        self.put(index.clone());
        Digest::of(&index)
    }

    pub async fn pull_with(&self, store: &Store, tag: &str, sources: &Sources, password: &str) -> Result<(), Error> {
        let (repository, login) =
            (format!("{}/web", self.host), Login { username: "ann".into(), password: password.into() });
        store
            .pull(sources, Name { repository: &repository, tag_or_digest: tag }, Some(&login), &Progress::default())
            .await
    }

    pub async fn pull(&self, store: &Store, tag: &str) -> Result<(), Error> {
        self.pull_with(store, tag, &Sources::default(), "secret").await
    }

    pub fn requests_for(&self, part: &str) -> usize {
        self.content.lock().requests.iter().filter(|request| request.contains(part)).count()
    }
}

/// The text of each layer of an image, the topmost first.
pub fn texts(store: &Store, name: &str) -> Vec<String> {
    let folders = store.layer_folders(&store.image(name).unwrap());
    folders.iter().map(|folder| fs::read_to_string(folder.join("file")).unwrap()).collect()
}

fn count(dir: &tempfile::TempDir, folder: &str) -> usize {
    fs::read_dir(dir.path().join(folder)).unwrap().count()
}

#[tokio::test]
async fn images_share_layers_which_go_with_the_last_of_them() {
    if !is_root() {
        return;
    }
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    let index = registry.push("1", &[file("base"), file("one"), file("base")]);
    registry.push("2", &[file("base"), file("two")]);
    tokio::try_join!(registry.pull(&store, "1"), registry.pull(&store, "2")).unwrap();
    assert_eq!(registry.requests_for(Digest::of(&gzip(&file("base"))).as_str()), 1);

    fs::create_dir(dir.path().join("drafts/of-a-crash")).unwrap();
    let (store, name) = (Store::open(dir.path()).unwrap(), |end: &str| format!("{}/web{end}", registry.host));
    assert_eq!(texts(&store, &name(&format!("@{index}"))), ["base", "one"]);
    let first = store.image(&name(":1")).unwrap();
    assert_eq!((&*first.settings.user, count(&dir, "layers"), count(&dir, "drafts")), ("7", 3, 0));

    registry.push("1", &[file("base"), file("two")]);
    registry.pull(&store, "1").await.unwrap();
    assert_eq!(texts(&store, &name(":1")), ["two", "base"]);
    store.remove(&first.id).unwrap();
    assert_eq!((store.images().len(), count(&dir, "layers"), count(&dir, "drafts")), (1, 2, 0));
}

#[tokio::test]
async fn a_private_layer_is_reused_only_by_repositories_that_deliver_it() {
    if !is_root() {
        return;
    }
    let (owner, other, dir) = (Registry::start().await, Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    owner.push("1", &[file("private")]);
    owner.pull(&store, "1").await.unwrap();

    let borrowed = json!({"config": other.put(config(&[file("private")])), "layers": [other.put(b"nothing".into())]});
    other.content.lock().files.insert("1".into(), borrowed.to_string().into());
    for _ in 0..2 {
        let error = other.pull(&store, "1").await.unwrap_err().to_string();
        assert!(error.contains("digest mismatch"), "{error}");
    }
    other.push("1", &[file("private")]);
    other.pull(&store, "1").await.unwrap();
    assert_eq!(count(&dir, "layers"), 1);
}

#[tokio::test]
async fn public_layers_are_reused_after_a_restart_and_declared_sizes_are_ignored() {
    if !is_root() {
        return;
    }
    let (public, other, dir) = (Registry::start().await, Registry::start().await, tempfile::tempdir().unwrap());
    public.push("1", &[file("base")]);
    let name = Name { repository: &format!("{}/web", public.host), tag_or_digest: "1" };
    Store::open(dir.path()).unwrap().pull(&Sources::default(), name, None, &Progress::default()).await.unwrap();

    let (store, settings) = (Store::open(dir.path()).unwrap(), config(&[file("base"), file("base")]));
    let huge = json!({"digest": other.put(settings.clone())["digest"], "size": 1_u64 << 50});
    other.content.lock().files.insert("1".into(), json!({"config": huge, "layers": [huge, huge]}).to_string().into());
    other.pull(&store, "1").await.unwrap();
    let image = store.image(&format!("{}/web:1", other.host)).unwrap();
    assert_eq!(image.size_bytes, (settings.len() + gzip(&file("base")).len()) as u64);
}

#[tokio::test]
async fn a_stalled_registry_does_not_block_the_same_layer_from_another() {
    if !is_root() {
        return;
    }
    let (slow, fast, dir) = (Registry::start().await, Registry::start().await, tempfile::tempdir().unwrap());
    let (store, requested) = (Store::open(dir.path()).unwrap(), Arc::new(tokio::sync::Notify::new()));
    slow.push("1", &[file("common")]);
    fast.push("1", &[file("common")]);
    slow.content.lock().stalled = Some((Digest::of(&gzip(&file("common"))), requested.clone()));
    let second = async {
        requested.notified().await;
        fast.pull(&store, "1").await
    };
    tokio::select! {
        ended = slow.pull(&store, "1") => panic!("the stalled pull ended first: {ended:?}"),
        pulled = second => pulled.unwrap(),
    }
}

#[tokio::test]
async fn images_of_a_catalog_without_origins_are_not_downloaded_again() {
    if !is_root() {
        return;
    }
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    registry.push("1", &[file("one")]);
    let store = Store::open(dir.path()).unwrap();
    registry.pull(&store, "1").await.unwrap();
    // The format of release 0.3.
    fs::write(dir.path().join("images.json"), json!({"images": store.images()}).to_string()).unwrap();
    let store = Store::open(dir.path()).unwrap();
    // Another index for the same image.
    registry.content.lock().files.get_mut("1").unwrap().push(b' ');
    registry.pull(&store, "1").await.unwrap();
    assert_eq!(texts(&store, &format!("{}/web:1", registry.host)), ["one"]);
    assert_eq!(registry.requests_for(Digest::of(&gzip(&file("one"))).as_str()), 1);
}

/// A small file system, for as long as this lives.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn new() -> Self {
        let disk = Self(tempfile::tempdir().unwrap());
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=4m", "small"]).arg(disk.0.path()).status();
        assert!(mounted.unwrap().success());
        disk
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

#[tokio::test]
async fn a_full_disk_fails_a_pull_and_lets_an_image_be_removed() {
    if !is_root() {
        return;
    }
    let (registry, disk) = (Registry::start().await, SmallDisk::new());
    let store = Store::open(disk.0.path()).unwrap();
    registry.push("1", &[file(&"1".repeat(2 << 20))]);
    registry.push("2", &[file(&"2".repeat(2 << 20))]);
    registry.pull(&store, "1").await.unwrap();
    let refused = registry.pull(&store, "2").await.unwrap_err().to_string();
    assert!(refused.contains("No space left on device"), "{refused}");
    assert_eq!((store.images().len(), count(&disk.0, "layers"), count(&disk.0, "drafts")), (1, 1, 0));

    let filler = disk.0.path().join("filler");
    assert!(fs::write(&filler, vec![1; 4 << 20]).is_err());
    let store = Store::open(disk.0.path()).unwrap();
    store.remove(&store.images()[0].id).unwrap();
    fs::remove_file(filler).unwrap();
    registry.pull(&store, "2").await.unwrap();
    assert_eq!(texts(&store, &format!("{}/web:2", registry.host))[0].len(), 2 << 20);
}

#[tokio::test]
async fn a_login_is_exchanged_for_a_token_and_does_not_reach_a_mirror() {
    if !is_root() {
        return;
    }
    let (registry, mirror, dir) = (Registry::start().await, Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    let mirrors = vec![format!("{}=http://{}", registry.host, mirror.host).parse().unwrap()];
    let sources = Sources { mirrors, ..Default::default() };
    registry.push("1", &[file("one")]);
    mirror.push("2", &[file("two")]);
    registry.pull_with(&store, "2", &sources, "secret").await.unwrap();
    assert!(registry.requests_for("") == 0 && mirror.requests_for("/v2/web/manifests/2?ns=127.0.0.1") == 1);

    (registry.content.lock().needs_token, mirror.content.lock().needs_token) = (true, true);
    registry.pull_with(&store, "1", &sources, "secret").await.unwrap();
    assert_eq!(registry.requests_for("/token?service=test&scope=repository%3Aweb%3Apull"), 1);
    assert_eq!((mirror.requests_for("/token"), mirror.requests_for(ANN)), (1, 0));
    let refused = registry.pull_with(&store, "1", &sources, "wrong").await.unwrap_err().to_string();
    assert!(refused.contains("failed to authorize: 401 Unauthorized"), "{refused}");
}

#[tokio::test]
async fn a_download_goes_on_where_it_was_cut() {
    if !is_root() {
        return;
    }
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    let text: String = (0..250_u8).map(|number| Digest::of(&[number]).to_string()).collect();
    let blob = gzip(&file(&text));
    registry.push("1", &[file(&text)]);
    registry.content.lock().cut_after = Some(blob.len().div_ceil(12));
    registry.pull(&store, "1").await.unwrap();
    assert_eq!(texts(&store, &format!("{}/web:1", registry.host)), [text]);
    assert_eq!(registry.requests_for(Digest::of(&blob).as_str()), 12);
}

#[tokio::test]
async fn nothing_is_kept_of_what_a_registry_has_changed() {
    if !is_root() {
        return;
    }
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    let layers = [file("right")];
    let index = registry.push("1", &layers);
    // Of the right size: Zstandard skips a frame of zeros.
    let mut other_layer = zstd::encode_all(&file("wrong")[..], 19).unwrap();
    let zeros = vec![0; gzip(&layers[0]).len() - other_layer.len() - 8];
    other_layer
        .extend([&[0x50, 0x2a, 0x4d, 0x18], &u32::try_from(zeros.len()).unwrap().to_le_bytes(), &zeros[..]].concat());
    let cases = [
        (index.clone(), b"{}".to_vec(), "one of the image's manifests is invalid"),
        (index.clone(), vec![b' '; 5 << 20], "exceeds 4 MiB"),
        (Digest::of(&config(&layers)), config(&[file("wrong")]), "one of the image's blobs is invalid"),
        (Digest::of(&gzip(&layers[0])), other_layer, "digest mismatch"),
        (Digest::of(&gzip(&layers[0])), Vec::new(), "smaller than the size listed in the manifest"),
    ];
    for (digest, changed, expected) in cases {
        registry.push("1", &layers);
        registry.content.lock().files.insert(digest.to_string(), changed);
        let refused = registry.pull(&store, index.as_str()).await.unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
        assert_eq!((store.images().len(), count(&dir, "layers"), count(&dir, "drafts")), (0, 0, 0));
    }
    let missing = registry.pull(&store, "2").await.unwrap_err().to_string();
    assert!(missing.ends_with("404 Not Found: it is unknown"), "{missing}");
}

#[tokio::test]
async fn a_saved_archive_is_loaded_whole_or_not_at_all() {
    if !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let (one, settings) = (String::from_utf8(file("one")).unwrap(), String::from_utf8(config(&[file("one")])).unwrap());
    let load = async |second_layer: &str| {
        let images = json!([
            {"Config": "c.json", "RepoTags": ["web:1"], "Layers": ["b/layer.tar"]},
            {"Config": "c.json", "RepoTags": null, "Layers": [second_layer]},
        ]);
        let archive = layer(&[
            (Regular, "a/layer.tar", &one),
            (Symlink, "b/layer.tar", "../a/layer.tar"),
            (Regular, "./c.json", &settings),
            (Regular, "manifest.json", &images.to_string()),
        ]);
        store.load(stream::iter([archive.into()]).boxed(), |name| std::io::Result::Ok(format!("full/{name}"))).await
    };
    assert!(load("/etc/passwd").await.unwrap_err().to_string().contains("the archive does not contain"));
    assert_eq!(store.images(), []);
    assert_eq!(load("a/layer.tar").await.unwrap(), ["full/web:1", Digest::of(settings.as_bytes()).as_str()]);
    assert_eq!((texts(&store, "full/web:1"), count(&dir, "drafts")), (vec!["one".to_owned()], 0));
}

#[tokio::test]
async fn a_server_that_the_registry_redirects_to_gets_no_token() {
    if !is_root() {
        return;
    }
    let (registry, cdn, dir) = (Registry::start().await, Registry::start().await, tempfile::tempdir().unwrap());
    for (server, redirect) in [(&registry, format!("http://{}/blobs", cdn.host)), (&cdn, "/files".to_owned())] {
        server.push("1", &[file("one")]);
        server.content.lock().redirect = Some(redirect);
    }
    registry.content.lock().needs_token = true;
    registry.pull(&Store::open(dir.path()).unwrap(), "1").await.unwrap();
    assert_eq!((cdn.requests_for("/files/"), cdn.requests_for("Bearer")), (2, 0));
}

#[tokio::test]
async fn the_layers_of_a_failed_pull_serve_the_next_attempt_and_then_go() {
    if !is_root() {
        return;
    }
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    let store = Store::open(dir.path()).unwrap();
    registry.push("1", &[file("one")]);
    // The image cannot be listed.
    fs::create_dir(dir.path().join("images.json")).unwrap();
    for _ in 0..2 {
        registry.pull(&store, "1").await.unwrap_err();
    }
    assert_eq!((registry.requests_for(Digest::of(&gzip(&file("one"))).as_str()), count(&dir, "layers")), (1, 1));
    tokio::time::pause();
    tokio::time::sleep(2 * crate::pull::UNLISTED_KEPT).await;
    assert_eq!(count(&dir, "layers"), 0);
}

#[test]
fn little_is_kept_of_an_images_settings() {
    let kept = |settings: Value| {
        let config =
            crate::documents::Config::parse(json!({"config": settings, "rootfs": {}}).to_string().as_bytes(), 0);
        config.map(|config| json!(config.config.volumes)).map_err(|error| error.to_string())
    };
    assert_eq!(kept(json!({"Volumes": {"/data": {"deep": [[[]]]}}})), Ok(json!({"/data": {}})));
    assert!(kept(json!({"Env": vec![""; 100_000]})).unwrap_err().contains("256 KiB of settings"));
}

#[tokio::test]
async fn a_folder_that_a_layer_does_not_list_keeps_its_owner_and_mode() {
    if !is_root() {
        return;
    }
    let (dir, registry) = (tempfile::tempdir().unwrap(), Registry::start().await);
    let store = Store::open(dir.path()).unwrap();
    let base =
        layer(&[(Directory, "a", ""), (Directory, "a/b", ""), (Directory, "hidden", ""), (Directory, "late", "")]);
    let middle = layer(&[(Regular, ".wh.hidden", "")]);
    let top = layer(&[
        (Regular, "a/b/new/file", ""),
        (Regular, "hidden/file", ""),
        (Regular, "late/file", ""),
        (Directory, "late", ""),
    ]);
    registry.push("1", &[base.clone(), middle, top]);
    registry.push("2", &[base, layer(&[(Regular, "other/file", "")])]);
    let folders = async |tag: &str| {
        registry.pull(&store, tag).await.unwrap();
        store.layer_folders(&store.image(&format!("{}/web:{tag}", registry.host)).unwrap())
    };
    let added =
        Command::new("find").arg(&folders("1").await[0]).args(["-mindepth", "1", "-printf", "%P %U %m\n"]).output();
    assert_eq!(String::from_utf8(added.unwrap().stdout).unwrap(), "a 7 4750\na/b 7 4750\n");
    assert_eq!(folders("2").await.len(), 2, "nothing is added where nothing is wrong");
}

#[tokio::test]
async fn a_registry_is_reached_through_the_proxy_of_the_environment() {
    const NAME: &str = "a_registry_is_reached_through_the_proxy_of_the_environment";
    if !is_root() {
        return;
    }
    // Variables are those of a whole process.
    if std::env::var_os(NAME).is_some() {
        let (dir, name) =
            (tempfile::tempdir().unwrap(), Name { repository: "registry.invalid/web", tag_or_digest: "1" });
        let mirrors = vec!["registry.invalid=http://mirror.invalid".parse().unwrap()];
        let (store, sources) = (Store::open(dir.path()).unwrap(), Sources { mirrors, ..Sources::default() });
        store.pull(&sources, name, None, &Progress::default()).await.unwrap();
        let error = store.pull(&Sources::default(), name, None, &Progress::default()).await.unwrap_err();
        return assert!(error.to_string().contains("tunnel"), "{error}");
    }
    let proxy = Registry::start().await;
    proxy.push("1", &[file("one")]);
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.env_clear().arg(NAME).env(NAME, "1").envs(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name, &proxy.host)));
    let ended = tokio::task::spawn_blocking(move || child.output()).await.unwrap().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
    assert_eq!([proxy.requests_for("http://mirror.invalid/"), proxy.requests_for("registry.invalid:443")], [4, 1]);
}
