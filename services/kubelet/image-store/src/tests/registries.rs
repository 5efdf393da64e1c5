//! Pulls from registries that redirect, throttle, sit below a path, or need certificates.

use std::{fs, path::Path, process::Command, sync::Arc, time::Duration};

use process_runtime::tls::{self, Ca, ClientAuth, Subject};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};

use super::{
    is_root,
    pulls::{ANN, Registry, file, texts},
};
use crate::{Mirror, Sources, Store};

/// A registry with the tag "1", and an empty store.
async fn fixture() -> Option<(Registry, Store, TempDir)> {
    let (registry, dir) = (Registry::start().await, tempfile::tempdir().unwrap());
    registry.push("1", &[file("one")]);
    is_root().then(|| (registry, Store::open(dir.path()).unwrap(), dir))
}

fn install(certs: &Path, host: &str, name: &str, content: &str) {
    fs::create_dir_all(certs.join(host)).unwrap();
    fs::write(certs.join(host).join(name), content).unwrap();
}

#[tokio::test]
async fn known_image_needs_only_an_authorized_head_request() {
    let Some((registry, store, _dir)) = fixture().await else { return };
    registry.content.lock().needs_token = true;
    registry.pull(&store, "1").await.unwrap();
    let (digest, gets) = (registry.push("2", &[file("one")]), registry.requests_for("GET /v2"));
    for name in ["1", "2", digest.as_str()] {
        registry.pull(&store, name).await.unwrap();
        registry.pull_with(&store, name, &Sources::default(), "wrong").await.unwrap_err();
    }
    assert_eq!(registry.requests_for("GET /v2"), gets);
    assert_eq!(texts(&store, &format!("{}/web:2", registry.host)), ["one"]);

    registry.content.lock().failures = vec![(405, "0")];
    registry.pull(&store, "1").await.expect("GET replaces an unsupported HEAD");
}

#[tokio::test]
async fn redirect_target_gets_an_anonymous_token_for_the_scope_of_its_challenge() {
    let Some((target, store, _dir)) = fixture().await else { return };
    let front = Registry::start().await;
    front.content.lock().moved_to = Some(target.host.clone());
    target.content.lock().needs_token = true;
    target.content.lock().public_scope = Some("renamed");
    front.pull(&store, "1").await.unwrap();
    assert_eq!([target.requests_for("/token"), target.requests_for(ANN), front.requests_for("Bearer")], [1, 0, 0]);
}

#[tokio::test]
async fn busy_registry_is_retried_unless_retry_after_is_too_long() {
    let Some((registry, store, _dir)) = fixture().await else { return };
    registry.content.lock().failures = vec![(429, "3600")];
    assert!(registry.pull(&store, "1").await.unwrap_err().to_string().contains("429 Too Many Requests"));
    registry.content.lock().failures = vec![(503, "0"), (429, "1")];
    registry.pull(&store, "1").await.unwrap();
}

#[tokio::test]
async fn mirror_has_a_path_and_a_login_of_its_own() {
    let Some((mirror, store, dir)) = fixture().await else { return };
    let registry = Registry::start().await;
    mirror.content.lock().needs_token = true;
    install(dir.path(), &mirror.host, "mirror-login", "ann:secret\n");
    for (path, expected) in [("/v2/hub/", "/v2/hub/web"), ("/cache", "/cache/v2/web"), ("/v2", "/v2/web")] {
        let mirrors = vec![format!("{}=http://{}{path}", registry.host, mirror.host).parse().unwrap()];
        let sources = Sources { mirrors, certificate_folders: vec![dir.path().to_owned()] };
        registry.pull_with(&store, "1", &sources, "other").await.unwrap();
        assert_eq!(mirror.requests_for(&format!(" {expected}/manifests/1?")), 2, "{path}");
    }
    assert_eq!(mirror.requests_for("scope=repository%3Ahub%2Fweb%3Apull"), 1);
    assert!("a=https://ann:secret@mirror".parse::<Mirror>().unwrap_err().to_string().contains("mirror-login"));
}

/// The same registry behind a TLS terminator.
async fn with_tls(registry: Registry, config: Arc<rustls::ServerConfig>) -> Registry {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let front = Registry { host: listener.local_addr().unwrap().to_string(), ..registry.clone() };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (handshake, host) =
                (tokio_rustls::TlsAcceptor::from(config.clone()).accept(stream), registry.host.clone());
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(host).await?).await
            });
        }
    });
    front
}

#[tokio::test]
async fn self_signed_registry_gets_the_client_certificate_of_its_ca() {
    let Some((registry, store, dir)) = fixture().await else { return };
    let request =
        "req -x509 -newkey rsa:2048 -nodes -keyout key -out crt -subj /CN=a -addext subjectAltName=IP:127.0.0.1";
    assert!(Command::new("openssl").args(request.split(' ')).current_dir(&dir).output().unwrap().status.success());
    let server = tls::Identity::read(&dir.path().join("crt"), &dir.path().join("key")).unwrap();
    let [other, clients] = ["other", "clients"].map(|name| Ca::create(name).unwrap());
    let registry =
        with_tls(registry, tls::server_config(&server, clients.cert_pem(), ClientAuth::Required, &[]).unwrap()).await;
    install(dir.path(), &registry.host, "ca.crt", &server.cert_pem);
    for (name, ca) in [("a", other), ("b", clients)] {
        let client = ca.issue(&Subject::client("node", &[]), Duration::from_secs(3600)).unwrap();
        install(dir.path(), &registry.host, &format!("{name}.cert"), &client.cert_pem);
        install(dir.path(), &registry.host, &format!("{name}.key"), &client.key_pem);
    }
    let sources = Sources { certificate_folders: vec![dir.path().to_owned()], ..Sources::default() };
    registry.pull_with(&store, "1", &sources, "").await.unwrap();

    install(dir.path(), &registry.host, "b.key", &server.key_pem);
    let error = registry.pull_with(&store, "1", &sources, "").await.unwrap_err().to_string();
    assert!(error.contains("b.cert: the key does not match"), "{error}");
}
