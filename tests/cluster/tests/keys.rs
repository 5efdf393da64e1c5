//! Encryption of Secrets with the cluster's own keys, rotation of the authorities, and an operator's own ones.

mod disrupted_rotation;

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use api_client::{Client, Config};
use forestay_config::settings::Settings;
use process_runtime::tls::{Request, is_signed_by};
use proto::{
    Kind,
    forestay::cluster::v1::{FetchKeyringRequest, cluster_client::ClusterClient},
    k8s::{
        certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
        core::v1::{ConfigMap, Node, Pod, Secret},
    },
};
use tests::{
    cluster::{FAKE_NODE, Process, admin_client, arguments, binary, settings_on, spaced_free_ports},
    eventually,
    masters::Master,
};

const EC: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-384";

fn pki(settings: &Settings, name: &str) -> String {
    fs::read_to_string(settings.directories().pki().join(name)).unwrap()
}

fn refusal(master: &Master, words: &[&str]) -> String {
    let output = master.command(words).output().unwrap();
    assert!(!output.status.success(), "{words:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Continues a rotation until it waits for `what`.
async fn stops_for(master: &Master, action: &str, what: &str) {
    eventually(what, || async { refusal(master, &["keys", action, "--timeout=1s"]).contains(what).then_some(()) })
        .await;
}

async fn join_master(first: &Master, folder: &Path, name: &str) -> Master {
    let [join, token] = first.join_flags("master");
    let master = Master::start(folder, name, &[&join, &token]);
    admin_client(&master.settings).await;
    eventually("it votes", || async { (!first.run(&["members"]).contains("learns")).then_some(()) }).await;
    master
}

fn start(command: &str, settings: &Settings, flags: &[&str]) -> Process {
    let log = settings.data_dir.with_extension("log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    Process::forestay(&arguments(command, settings, &[&FAKE_NODE, flags].concat()), &log)
}

fn node_settings(folder: &Path, name: &str) -> Settings {
    Settings { node_name: Some(name.to_owned()), ..settings_on(&folder.join(name), spaced_free_ports(), &FAKE_NODE) }
}

async fn create_secret(master: &Master, name: &str) {
    let mut secret =
        Secret { data: [("k".to_owned(), format!("plain-{name}").into_bytes())].into(), ..Secret::default() };
    (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), name.into());
    admin_client(&master.settings).await.create(&secret).await.unwrap();
}

/// Returns its resourceVersion.
async fn read_secret(master: &Master, name: &str) -> String {
    let client = admin_client(&master.settings).await;
    let secret = eventually("the Secret is read", || async { client.get::<Secret>("default", name).await.ok() }).await;
    assert_eq!(secret.data["k"], format!("plain-{name}").as_bytes());
    secret.meta().resource_version.clone()
}

fn store_has(master: &Master, text: &str) -> bool {
    Command::new("grep").args(["-rqaF", text]).arg(master.settings.directories().store()).status().unwrap().success()
}

fn active_key(master: &Master) -> String {
    let status = master.run(&["keys", "status"]);
    status.split_once("Key of Secrets:").unwrap().1.trim().split([',', '\n']).next().unwrap().to_owned()
}

async fn until_encrypted(master: &Master) {
    let is_on = || active_key(master) != "none" && !master.run(&["keys", "status"]).contains("is unfinished");
    eventually("encryption is on", || async { is_on().then_some(()) }).await;
}

async fn running_pod(master: &Master, client: &Client) -> Pod {
    eventually("the pod is created", || async {
        (master.stay(&["run", "web", "--image=web"]).1 == Some(0)).then_some(())
    })
    .await;
    eventually("the pod runs", || async {
        client.get::<Pod>("default", "web").await.ok().filter(objects::pod::is_ready)
    })
    .await
}

fn openssl(folder: &Path, line: &str) -> bool {
    let output =
        Command::new("openssl").current_dir(folder).args(line.split_whitespace()).stdin(Stdio::null()).output();
    output.unwrap().status.success()
}

/// Makes `NAME.crt`, and `NAME.key` in the format PKCS #1 or SEC 1. Returns the flags that give them.
fn authority(folder: &Path, name: &str, options: &str) -> [String; 2] {
    let subject = format!("/DC=test/DC=example/CN={name}");
    assert!(openssl(
        folder,
        &format!("req -x509 -nodes -days 400 -subj {subject} -keyout k -out {name}.crt {options}")
    ));
    assert!(openssl(folder, &format!("pkey -in k -traditional -out {name}.key")));
    let path = folder.join(name);
    [format!("--cluster-ca-file={}.crt", path.display()), format!("--cluster-ca-key-file={}.key", path.display())]
}

/// Whether OpenSSL, which keeps to path lengths, accepts the API with the authorities of this file.
fn verifies(master: &Master, folder: &Path, file: &str) -> bool {
    let port = master.settings.ports.api_port;
    openssl(folder, &format!("s_client -connect 127.0.0.1:{port} -verify_return_error -CAfile {file}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_encrypts_once_all_masters_have_it_and_outlasts_crashes_and_recovery() {
    let folder = tempfile::tempdir().unwrap();
    let mut m1 = Master::create_cluster(folder.path(), "m1", &["--no-secrets-encryption"]).await;
    create_secret(&m1, "early").await;
    let unencrypted = read_secret(&m1, "early").await;
    assert!(store_has(&m1, "plain-early"));
    assert!(refusal(&m1, &["keys", "rotate-encryption"]).contains("--secrets-encryption"));
    let mut m2 = join_master(&m1, folder.path(), "m2").await;
    m1.upgrade_with(&binary("forestay"), &["--secrets-encryption"]);
    until_encrypted(&m2).await;
    let (first, encrypted) = (active_key(&m2), read_secret(&m2, "early").await);
    assert_ne!(encrypted, unencrypted);
    let mut m3 = join_master(&m1, folder.path(), "m3").await;
    create_secret(&m3, "late").await;

    let client = admin_client(&m1.settings).await;
    eventually("m3 has reported", || async {
        client.get::<ConfigMap>("kube-system", "key-rotation").await.ok()?.data.remove("master.m3")
    })
    .await;
    m3.process.kill();
    stops_for(&m1, "rotate-encryption", "master m3 is not responding").await;
    assert_eq!(active_key(&m1), first);
    let (report, _) = m1.stay(&["doctor"]);
    assert!(report.contains("stage 1/3"), "{report}");
    m1.process.kill();
    for master in [&mut m1, &mut m3] {
        master.process = start("master", &master.settings, &[]);
    }
    read_secret(&m1, "late").await;
    read_secret(&m2, "late").await;
    m2.run(&["keys", "rotate-encryption"]);
    assert_ne!(active_key(&m3), first);
    assert_ne!(read_secret(&m3, "early").await, encrypted);
    assert!(store_has(&m2, &format!("k8s:enc:aesgcm:v1:{}:", active_key(&m3))));
    assert!(!store_has(&m2, "plain-late") && !store_has(&m2, "secrets_keys"));

    m1.process.kill();
    m2.process.kill();
    m3.run(&["recover", "--powered-off=m1,m2"]);
    read_secret(&m3, "late").await;
    m3.run(&["keys", "rotate-encryption"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_keys_take_over_from_a_configuration_file_and_are_in_backups() {
    let folder = tempfile::tempdir().unwrap();
    let (file, backup) = (folder.path().join("encryption.yaml"), folder.path().join("backup"));
    let rule = "{resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}";
    fs::write(&file, format!("apiVersion: v1\nkind: EncryptionConfiguration\nresources: [{rule}]\n")).unwrap();
    let flag = format!("--encryption-provider-config={}", file.display());
    let mut m1 = Master::create_cluster(folder.path(), "m1", &[&flag]).await;
    create_secret(&m1, "early").await;
    m1.upgrade_with(&binary("forestay"), &[&flag, "--secrets-encryption"]);
    until_encrypted(&m1).await;

    // Not even an administrator gets the keyring.
    let admin = Config::from_kubeconfig(m1.settings.directories().admin_kubeconfig()).unwrap();
    let request = FetchKeyringRequest { credential: "00".repeat(32) };
    let answer = ClusterClient::new(admin.channel().unwrap()).fetch_keyring(request).await;
    assert_eq!(answer.unwrap_err().code(), tonic::Code::Unauthenticated);

    m1.run(&["backup", &format!("--to={}", backup.display())]);
    m1.process.kill();
    m1.settings.data_dir = folder.path().join("restored");
    m1.run(&["restore", &format!("--from={}", backup.display())]);
    m1.process = start("master", &m1.settings, &[]);
    read_secret(&m1, "early").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authorities_are_replaced_under_running_pods_and_dropped_once_no_node_needs_them() {
    let folder = tempfile::tempdir().unwrap();
    let (audit, policy) = (folder.path().join("audit"), folder.path().join("policy"));
    let rule = "{level: RequestResponse, nonResourceURLs: ['/forestay.cluster.*']}";
    fs::write(&policy, format!("{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{rule}]}}")).unwrap();
    let flags = [format!("--audit-log-path={}", audit.display()), format!("--audit-policy-file={}", policy.display())];
    let m1 = Master::create_cluster(folder.path(), "m1", &["--secrets-encryption", &flags[0], &flags[1]]).await;
    let mut m2 = join_master(&m1, folder.path(), "m2").await;
    let (client, [join, token]) = (admin_client(&m1.settings).await, m1.join_flags("node"));
    let [w1, w2] = ["w1", "w2"].map(|name| node_settings(folder.path(), name));
    let _running = start("node", &w1, &[&join, &token]);
    let pod = running_pod(&m1, &client).await;
    let mut away = start("node", &w2, &[&join, &token]);
    eventually("w2 has joined", || async { client.get::<Node>("", "w2").await.ok() }).await;
    away.kill();
    let mut secret = Secret { r#type: "kubernetes.io/service-account-token".into(), ..Secret::default() };
    (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), "token".into());
    secret.meta_mut().annotations.insert("kubernetes.io/service-account.name".into(), "default".into());
    client.create(&secret).await.unwrap();
    let old_admin = Config::from_kubeconfig(m1.settings.directories().admin_kubeconfig()).unwrap();
    // It keeps its connection open.
    let old_admin = Client::connect(&old_admin).await.unwrap();
    let is_old_admin_accepted = async || old_admin.get::<Node>("", "w1").await.is_ok();
    let front_proxy = async || {
        let published = client.get::<ConfigMap>("kube-system", "extension-apiserver-authentication").await;
        published.unwrap().data["requestheader-client-ca-file"].clone()
    };
    let old_front_proxy = front_proxy().await;
    let old_store = pki(&m1.settings, "store-ca.crt");
    fs::write(folder.path().join("first.crt"), pki(&m1.settings, "ca.crt")).unwrap();

    stops_for(&m1, "rotate-authorities", "node w2 still needs the old CA").await;
    assert!(is_old_admin_accepted().await && verifies(&m2, folder.path(), "first.crt"));
    assert!(refusal(&m1, &["keys", "rotate-encryption"]).contains("rotate-authorities"));
    away = start("node", &w2, &[&join, &token]);
    m2.run(&["keys", "rotate-authorities"]);

    let new = pki(&m1.settings, "ca.crt");
    assert!(!is_old_admin_accepted().await && !pki(&m1.settings, "store-ca.crt").contains(&old_store));
    assert!(!front_proxy().await.contains(&old_front_proxy));
    let audit = fs::read_to_string(audit).unwrap();
    assert!(audit.contains("Cluster/FetchKeyring") && !audit.contains("PRIVATE KEY"));
    assert!(!audit.contains("requestObject"));
    assert_eq!(pki(&w1, "ca.crt"), new);
    for (name, key) in [("kube-root-ca.crt", "ca.crt"), ("extension-apiserver-authentication", "client-ca-file")] {
        assert_eq!(client.get::<ConfigMap>("kube-system", name).await.unwrap().data[key], new);
    }
    assert_eq!(client.get::<Secret>("default", "token").await.unwrap().data["ca.crt"], new.as_bytes());
    assert!(is_signed_by(&requested_certificate(&m1, &client).await, &new));

    // With the token of the first authority in its flags, it follows a second rotation.
    away.kill();
    let _returned = start("node", &w2, &[&join, &token]);
    m1.run(&["keys", "rotate-authorities"]);
    assert!(verifies(&m1, folder.path(), "first.crt"), "a pod that has read ca.crt once");
    // New connections to the store of m1 and to the kubelet, neither of which has restarted.
    m2.upgrade(&binary("forestay"));
    admin_client(&m2.settings).await;
    for master in [&m1, &m2] {
        eventually("the kubelet answers", || async { (master.stay(&["logs", "web"]).1 == Some(0)).then_some(()) })
            .await;
    }
    let now = client.get::<Pod>("default", "web").await.unwrap();
    assert_eq!(now.status.unwrap().container_statuses, pod.status.unwrap().container_statuses);
}

async fn requested_certificate(master: &Master, client: &Client) -> String {
    let spec = CertificateSigningRequestSpec {
        request: Request::create().unwrap().request_pem.into_bytes(),
        signer_name: "kubernetes.io/kube-apiserver-client".into(),
        usages: vec!["client auth".into()],
        ..Default::default()
    };
    let mut request = CertificateSigningRequest { spec: Some(spec), ..Default::default() };
    request.meta_mut().name = "ann".into();
    client.create(&request).await.unwrap();
    assert_eq!(master.stay(&["certificate", "approve", "ann"]).1, Some(0));
    eventually("the request is signed", || async {
        let status = client.get::<CertificateSigningRequest>("", "ann").await.ok()?.status?;
        String::from_utf8(status.certificate).ok().filter(|signed| !signed.is_empty())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_gives_authorities_and_unfit_ones_are_refused_by_name() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let root = authority(folder, "root", EC);
    let issuing = authority(folder, "issuing", "-newkey rsa:2048 -CA root.crt -CAkey root.key");
    let m1 = Master::create_cluster(folder, "m1", &[&issuing[0], &issuing[1]]).await;
    fs::write(folder.join("first.crt"), pki(&m1.settings, "ca.crt")).unwrap();
    assert!(verifies(&m1, folder, "root.crt") && verifies(&m1, folder, "first.crt"));
    assert!(!pki(&m1.settings, "ca.crt").contains(&fs::read_to_string(folder.join("root.crt")).unwrap()));

    let before = pki(&m1.settings, "keyring");
    let with = |name: &str, options: &str| authority(folder, name, &format!("{EC} {options}"));
    for (flags, why) in [
        (with("leaf", "-config /dev/null -addext basicConstraints=CA:FALSE"), "CA:TRUE"),
        (with("usage", "-addext keyUsage=digitalSignature"), "keyCertSign"),
        (with("servers", "-addext extendedKeyUsage=serverAuth"), "clientAuth"),
        (with("names", "-addext nameConstraints=permitted;DNS:example.test"), "nameConstraints"),
        (with("short", "-days 2"), "at least 30 more days"),
        (authority(folder, "weak", "-newkey rsa:1024"), "2048 to 4096 bits"),
        ([root[0].clone(), with("other", "")[1].clone()], "does not belong"),
        ([root[0].clone(), root[1].replace("root.key", "root.crt")], "not in PEM format"),
        (root.map(|flag| flag.replace("--cluster", "--store")), "every node could read the store"),
        (issuing, "a different subject"),
    ] {
        let error = refusal(&m1, &["keys", "rotate-authorities", &flags[0], &flags[1]]);
        assert!(error.contains(why), "{why}: {error}");
    }
    assert!(pki(&m1.settings, "keyring") == before);

    // Like the authorities that earlier builds made.
    let last = with("last", "-config /dev/null -addext basicConstraints=critical,CA:TRUE,pathlen:0");
    m1.run(&["keys", "rotate-authorities", &last[0], &last[1]]);
    assert!(verifies(&m1, folder, "last.crt") && verifies(&m1, folder, "first.crt"));
    let (client, [join, token]) = (admin_client(&m1.settings).await, m1.join_flags("node"));
    let w1 = node_settings(folder, "w1");
    let mut node = start("node", &w1, &[&join, &token]);
    running_pod(&m1, &client).await;
    assert!(m1.run(&["keys", "rotate-authorities", "--keep-old"]).contains("also trusted"));
    node.kill();
    stops_for(&m1, "rotate-authorities", "pod default/web may have loaded only the old CA").await;
    assert!(verifies(&m1, folder, "last.crt"));
    let force = || m1.command(&["keys", "rotate-authorities", "--force", "--timeout=2s"]).output().unwrap();
    eventually("the old authority is dropped", || async {
        force();
        (!verifies(&m1, folder, "last.crt")).then_some(())
    })
    .await;
    let _returned = start("node", &w1, &[]);
    eventually("the node drops it too", || async { (pki(&w1, "ca.crt") == pki(&m1.settings, "ca.crt")).then_some(()) })
        .await;
}
