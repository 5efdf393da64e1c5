use std::{collections::BTreeMap, fs};

use client_testing::FakeApi;
use objects::pem;
use process_runtime::clock::Manual;
use proto::k8s::{
    certificates::v1::{ClusterTrustBundleSpec, PodCertificateRequestStatus},
    core::v1::{Container, Event, PodSpec, ProjectedVolumeSource, Volume, VolumeMount, VolumeSource},
    meta::v1::{Condition, LabelSelector, Time},
};
use rcgen::{CertificateSigningRequestParams, KeyPair, PublicKeyData};

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

struct Fixture {
    api: FakeApi,
    certificates: Arc<PodCertificates>,
    clock: Manual,
    pod: Pod,
    dir: tempfile::TempDir,
    changed: tokio::sync::Mutex<mpsc::Receiver<String>>,
}

fn named<K: Kind>(namespace: &str, name: &str) -> K {
    let mut object = K::default();
    (object.meta_mut().namespace, object.meta_mut().name) = (namespace.into(), name.into());
    object
}

impl Fixture {
    async fn new(source: VolumeProjection) -> Self {
        let (client, api) = FakeApi::start().await;
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        api.put(&named::<Node>("", "n1"));
        api.put(&named::<ServiceAccount>("default", "robot"));
        let nodes = Reflector::builder(client.clone()).watch::<Node>(Selection::default());
        let nodes = nodes.start(&tasks, shutdown.clone());
        nodes.synced().await;
        let recorder = Recorder::start(client.clone(), "kubelet", "n1", &tasks, shutdown.clone());
        let clock = Manual::at(Timestamp::from_second(1_700_000_000).unwrap());
        let setup =
            Setup { client, node_name: "n1".into(), nodes: nodes.cache(), recorder, clock: Arc::new(clock.clone()) };
        let certificates = Arc::new(PodCertificates::new(setup, &tasks, &shutdown));
        let (sender, changed) = mpsc::channel(64);
        tokio::spawn(certificates.clone().run(sender, shutdown));

        let projected = ProjectedVolumeSource { sources: vec![source], ..Default::default() };
        let source = VolumeSource { projected: Some(projected), ..Default::default() };
        let volumes = vec![Volume { name: "tls".into(), volume_source: Some(source) }];
        let mut pod: Pod = named("default", "web");
        let volume_mounts = vec![VolumeMount { name: "tls".into(), ..Default::default() }];
        let containers = vec![Container { volume_mounts, ..Default::default() }];
        pod.spec = Some(PodSpec { volumes, containers, service_account_name: "robot".into(), ..Default::default() });
        let pod = api.put(&pod);
        Self { api, certificates, clock, pod, dir: tempfile::tempdir().unwrap(), changed: changed.into() }
    }

    async fn with_certificate() -> Self {
        let source = PodCertificateProjection {
            signer_name: "example.com/pods".into(),
            key_type: "ECDSAP256".into(),
            credential_bundle_path: "all".into(),
            key_path: "key".into(),
            certificate_chain_path: "chain".into(),
            ..Default::default()
        };
        Self::new(VolumeProjection { pod_certificate: Some(source), ..Default::default() }).await
    }

    /// Writes the volume as the kubelet does, and returns its files by path.
    async fn write(&self) -> Result<BTreeMap<String, String>, String> {
        let files = self
            .certificates
            .for_volume(&self.pod, &spec(&self.pod).volumes[0], self.dir.path())
            .await
            .map_err(|error| error.to_string())?;
        let folder = self.dir.path().join("volumes/projected/tls");
        fs::create_dir_all(&folder).unwrap();
        let write = |((_, path), content): ((String, String), Vec<u8>)| {
            fs::write(folder.join(&path), &content).unwrap();
            (path, String::from_utf8(content).unwrap())
        };
        Ok(files.into_iter().map(write).collect())
    }

    /// Writes the volume now and each time that the kubelet is told to, until the result is as wanted.
    async fn until(
        &self,
        is_so: impl Fn(&Result<BTreeMap<String, String>, String>) -> bool,
    ) -> BTreeMap<String, String> {
        let wait = async {
            loop {
                let files = self.write().await;
                if is_so(&files) {
                    return files.unwrap_or_default();
                }
                self.changed.lock().await.recv().await.unwrap();
            }
        };
        timeout(Duration::from_secs(60), wait).await.expect("the files change")
    }

    async fn pending(&self) -> PodCertificateRequest {
        let find = |api: &FakeApi| {
            let all = api.list::<PodCertificateRequest>();
            all.into_iter().find(|request| objects::certificates::answer(request).is_none())
        };
        self.api.until("a request is pending", |api| find(api).is_some()).await;
        find(&self.api).unwrap()
    }

    /// Answers the next request. A certificate is due in an hour, and expires in two.
    async fn answer(&self, answer: &str, certificate: &[u8]) -> PodCertificateRequest {
        let at = |seconds| Some(Time { seconds: self.clock.now().as_second() + seconds, nanos: 0 });
        let condition =
            Condition { r#type: answer.into(), status: "True".into(), reason: "Why".into(), ..Default::default() };
        let name = self.pending().await.meta().name.clone();
        self.api.edit("default", &name, |request: &mut PodCertificateRequest| {
            request.status = Some(PodCertificateRequestStatus {
                conditions: vec![condition],
                certificate_chain: format!("a comment\n{}", text(&[certificate])),
                not_before: at(0),
                begin_refresh_at: at(3600),
                not_after: at(7200),
            });
        })
    }

    async fn has_event(&self, reason: &str) {
        self.api.until(reason, |api| api.list::<Event>().iter().any(|event| event.reason == reason)).await;
    }

    fn put_bundle(&self, name: &str, signer: &str, live: &str, anchors: &[&[u8]]) {
        let mut bundle: ClusterTrustBundle = named("", name);
        bundle.meta_mut().labels.insert("live".into(), live.into());
        let trust_bundle = format!("a comment\n{}", text(anchors));
        bundle.spec = Some(ClusterTrustBundleSpec { signer_name: signer.into(), trust_bundle });
        self.api.put(&bundle);
    }
}

fn text(certificates: &[&[u8]]) -> String {
    certificates.iter().map(|der| pem::encode(pem::CERTIFICATE, der)).collect()
}

fn has(
    path: &'static str,
    certificates: &[&[u8]],
) -> impl Fn(&Result<BTreeMap<String, String>, String>) -> bool + use<> {
    let wanted = text(certificates);
    move |files| files.as_ref().is_ok_and(|files| files[path] == wanted)
}

fn is_key_of(key: &str, request: &[u8]) -> bool {
    let request = CertificateSigningRequestParams::from_der(&request.into()).unwrap();
    request.public_key.der_bytes() == KeyPair::from_pem(key).unwrap().der_bytes()
}

#[test]
fn a_key_has_signed_its_request() {
    for key_type in ["ED25519", "ECDSAP256", "ECDSAP384"] {
        let (key, request) = PrivateKey::generate(key_type).unwrap();
        assert!(is_key_of(key.pem(), &request), "{key_type}");
    }
    // As `openssl genpkey -algorithm ed25519` begins.
    assert!(PrivateKey::generate("ED25519").unwrap().0.pem().contains("\nMC4CAQAwBQYDK2VwBCIEI"));
    assert!(matches!(PrivateKey::generate("RSA4096"), Err(Error::KeyType(_))));
}

#[tokio::test]
async fn a_file_follows_the_selected_bundles_and_outlasts_them() {
    let selector = LabelSelector { match_labels: [("live".into(), "yes".into())].into(), ..Default::default() };
    let source = ClusterTrustBundleProjection {
        signer_name: Some("example.com/a".into()),
        label_selector: Some(selector),
        path: "ca".into(),
        ..Default::default()
    };
    let fixture = Fixture::new(VolumeProjection { cluster_trust_bundle: Some(source), ..Default::default() }).await;
    fixture.put_bundle("retired", "example.com/a", "no", &[b"x"]);
    fixture.put_bundle("foreign", "example.com/b", "yes", &[b"y"]);
    assert!(!fixture.api.is_watched::<ClusterTrustBundle>("", ""));
    fixture.until(|files| files.as_ref().is_err_and(|error| error.contains("matched zero"))).await;
    fixture.put_bundle("one", "example.com/a", "yes", &[b"2", b"1"]);
    fixture.put_bundle("two", "example.com/a", "yes", &[b"2", b"3"]);
    fixture.until(has("ca", &[b"1", b"2", b"3"])).await;
    fixture.put_bundle("one", "example.com/a", "no", &[b"1"]);
    fixture.until(has("ca", &[b"2", b"3"])).await;

    fixture.api.remove::<ClusterTrustBundle>("", "two");
    let reflector = fixture.certificates.bundles.get(|| unreachable!("it runs"));
    while reflector.cache::<ClusterTrustBundle>().get("", "two").is_some() {
        fixture.changed.lock().await.recv().await.unwrap();
    }
    assert!(has("ca", &[b"2", b"3"])(&fixture.write().await));
    fixture.has_event("FailedMount").await;
}

#[test]
fn an_optional_source_without_bundles_is_an_empty_file() {
    let spec = ClusterTrustBundleSpec { signer_name: "example.com/a".into(), trust_bundle: text(&[b"1"]) };
    let all = [Arc::new(ClusterTrustBundle { spec: Some(spec), ..named("", "one") })];
    let anchors = |name: Option<&str>, bytes_max| {
        let source = ClusterTrustBundleProjection {
            name: name.map(Into::into),
            signer_name: name.is_none().then(|| "example.com/a".into()),
            optional: Some(true),
            ..Default::default()
        };
        bundles::anchors(&source, &all, &mut Allowance::new(bytes_max)).ok().map(|anchors| anchors.len())
    };
    assert_eq!(anchors(Some("one"), 1000), Some(text(&[b"1"]).len()));
    assert_eq!((anchors(Some("other"), 1000), anchors(None, 1000)), (Some(0), Some(0)));
    assert_eq!(anchors(Some("one"), 10), None);
}

#[tokio::test]
async fn a_certificate_is_renewed_with_a_new_key_and_kept_until_then() {
    let fixture = Fixture::with_certificate().await;
    let (first, request) = tokio::join!(fixture.until(has("chain", &[b"1"])), fixture.answer("Issued", b"1"));
    let spec = request.spec.unwrap();
    assert_eq!((&spec.pod_uid, spec.node_name.as_str()), (&fixture.pod.meta().uid, "n1"));
    assert!(is_key_of(&first["key"], &spec.stub_pkcs10_request));
    assert_eq!(first["all"], format!("{}{}", first["key"], first["chain"]));
    assert!(fixture.certificates.due().is_empty());

    fixture.clock.advance(3 * HOUR);
    assert_eq!(fixture.certificates.due().len(), 1);
    assert_eq!(fixture.write().await.unwrap(), first);
    fixture.has_event("CertificateExpired").await;
    let (second, _) = tokio::join!(fixture.until(has("chain", &[b"2"])), fixture.answer("Issued", b"2"));
    assert!(second["key"] != first["key"] && fixture.certificates.due().is_empty());
}

#[tokio::test]
async fn a_deleted_request_is_repeated_and_a_denied_one_is_not() {
    let fixture = Fixture::with_certificate().await;
    let signer = async {
        let meta = fixture.pending().await.meta().clone();
        // A deletion that the watch does not see is found by the timer.
        let reflector = fixture.certificates.requests.get(|| unreachable!("it runs"));
        reflector.reached(meta.resource_version.parse().unwrap()).await;
        fixture.api.remove::<PodCertificateRequest>("default", &meta.name);
        fixture.answer("Denied", b"").await;
    };
    let is_denied = |files: &Result<BTreeMap<String, String>, String>| {
        files.as_ref().is_err_and(|error| error.contains(r#"was denied permanently: reason="Why""#))
    };
    tokio::join!(fixture.until(is_denied), signer);
    fixture.has_event("Denied").await;
    assert!(is_denied(&fixture.write().await) && fixture.certificates.due().is_empty());
    assert_eq!(fixture.api.list::<PodCertificateRequest>().len(), 1);
}
