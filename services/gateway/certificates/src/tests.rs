//! The controller with a fake API server, a real proxy, and Pebble as the ACME server. Everything is on loopback.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    os::unix::net::UnixListener,
    process::Stdio,
};

use client_testing::FakeApi;
use eventually::eventually;
use gateway_proxy::{Control, Socket};
use gateway_table::{Listener, Table, Update, managed::*};
use process_runtime::shutdown::Shutdown;
use proto::k8s::core::v1::{ConfigMap, Secret};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
    sync::watch,
};

use crate::{Options, issuer::now, local_ca, plan::DAY, secrets};

const HOST: &str = "shop.example.com";

struct Leader {
    wanted: watch::Sender<Option<Wanted>>,
    shutdown: Shutdown,
}

impl Leader {
    fn start(api: &FakeApi, options: &Options, address: SocketAddr, hosts: &[&str]) -> Self {
        let hosts = hosts.iter().map(|&host| (host.to_owned(), "shop".to_owned())).collect();
        let (wanted, receiver) =
            watch::channel(Some(Wanted { hosts, addresses: [address].into(), ..Wanted::default() }));
        let shutdown = Shutdown::new();
        tokio::spawn(crate::run(options.clone(), api.client(), receiver, shutdown.clone()));
        Self { wanted, shutdown }
    }
}

fn record(api: &FakeApi, host: &str) -> Record {
    api.get(NAMESPACE, &secret_name(host)).map(|secret| secrets::record(&secret)).unwrap_or_default()
}

async fn record_when(api: &FakeApi, host: &str, condition: impl Fn(&Record) -> bool) -> Record {
    eventually(host, async || {
        let record = record(api, host);
        if condition(&record) { Ok(record) } else { Err(record.error) }
    })
    .await
}

fn age(api: &FakeApi, host: &str) {
    api.edit(NAMESPACE, &secret_name(host), |secret: &mut Secret| {
        secret.data.insert("issued".into(), (now() - 61 * DAY).to_string().into_bytes());
        secret.data.insert("expires".into(), (now() + 29 * DAY).to_string().into_bytes());
    });
}

/// A socket in place of the ACME server.
fn mock_server(accept_terms: bool) -> (TcpListener, SocketAddr, Options) {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let address = server.local_addr().unwrap();
    (server, address, Options { accept_terms, email: None, directory: format!("http://{address}/dir"), ca_file: None })
}

/// Skips the test if the program is missing.
fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_found = std::env::split_paths(&path).any(|directory| directory.join(program).exists());
    if !is_found {
        skips::skip(program, format_args!("not in PATH (Debian: apt-get install {program})"));
    }
    is_found
}

fn has_p256_key(record: &Record) -> bool {
    rcgen::KeyPair::from_pem(&record.key_pem).unwrap().algorithm() == &rcgen::PKCS_ECDSA_P256_SHA256
}

async fn openssl_accepts(ca: &str, record: &Record) -> bool {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("ca"), ca).unwrap();
    fs::write(directory.path().join("leaf"), &record.chain_pem).unwrap();
    let mut verify = Command::new("openssl");
    verify.args([
        "verify",
        "-x509_strict",
        "-purpose",
        "sslserver",
        "-CAfile",
        "ca",
        "-verify_hostname",
        &record.host,
        "leaf",
    ]);
    verify.current_dir(&directory).output().await.unwrap().status.success()
}

#[tokio::test]
async fn local_ca_signs_and_renews_only_private_names() {
    if !is_installed("openssl") {
        return;
    }
    let ((_, api), (server, address, options)) = (FakeApi::start().await, mock_server(false));
    let leader = Leader::start(&api, &options, address, &["shop.test", HOST]);
    let published = || api.get::<ConfigMap>(LOCAL_CA_NAMESPACE, LOCAL_CA_NAME).unwrap().data[LOCAL_CA_KEY].clone();
    let first = record_when(&api, "shop.test", |record| record.issuer == LOCAL_ISSUER).await;
    assert!(openssl_accepts(&published(), &first).await);
    assert!(has_p256_key(&first));
    let public = local_ca::sign(&api.get(NAMESPACE, LOCAL_CA_NAME).unwrap(), HOST, time::OffsetDateTime::now_utc());
    assert!(!openssl_accepts(&published(), &public.unwrap()).await, "the CA is not constrained");
    record_when(&api, HOST, |record| record.error.contains("acme-accept-terms=true")).await;

    age(&api, "shop.test");
    let renewed = record_when(&api, "shop.test", |record| record.key_pem != first.key_pem).await;
    api.remove::<Secret>(NAMESPACE, LOCAL_CA_NAME);
    let replaced = record_when(&api, "shop.test", |record| record.key_pem != renewed.key_pem).await;
    assert!(openssl_accepts(&published(), &replaced).await && !openssl_accepts(&published(), &renewed).await);

    leader.wanted.send_replace(Some(Wanted::default()));
    api.until("only the CA remains", |api| api.list::<Secret>().len() == 1).await;
    assert!(server.accept().is_err(), "the ACME server was contacted without accepted terms");
}

#[tokio::test]
async fn retry_after_is_respected_by_the_next_leader() {
    let ((_, api), (server, address, options)) = (FakeApi::start().await, mock_server(true));
    let leader = Leader::start(&api, &options, address, &[HOST]);
    let (mut stream, _) =
        tokio::net::TcpListener::from_std(server.try_clone().unwrap()).unwrap().accept().await.unwrap();
    stream.read_u8().await.unwrap();
    stream
        .write_all(b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 172800\r\nContent-Length: 2\r\n\r\n{}")
        .await
        .unwrap();
    let failed = record_when(&api, HOST, |record| !record.error.is_empty()).await;
    assert!(failed.next_attempt > now() + DAY);

    leader.shutdown.trigger();
    let _next = Leader::start(&api, &options, address, &[HOST, "shop.test"]);
    record_when(&api, "shop.test", |record| record.expires > 0).await;
    assert!(record(&api, HOST) == failed && server.accept().is_err());
}

#[tokio::test]
async fn past_renewal_window_starts_an_order() {
    let ((client, api), (server, address, options)) = (FakeApi::start().await, mock_server(true));
    let mut parameters = rcgen::CertificateParams::new([HOST.to_owned()]).unwrap();
    parameters.use_authority_key_identifier_extension = true;
    parameters.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![1, 2, 3]);
    parameters.serial_number = Some(rcgen::SerialNumber::from_slice(&[0x80, 0]));
    let current = Record {
        host: HOST.into(),
        chain_pem: parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem(),
        key_pem: "key".into(),
        issuer: options.directory.clone(),
        issued: now() - DAY,
        expires: now() + 89 * DAY,
        ..Record::default()
    };
    let secret = secrets::load(&client, &secret_name(HOST)).await.unwrap();
    secrets::store(&client, secret, current.into_data().collect()).await.unwrap();
    let _leader = Leader::start(&api, &options, address, &[HOST]);
    let server = tokio::net::TcpListener::from_std(server).unwrap();
    let directory = serde_json::json!({"renewalInfo": format!("http://{address}/ari")});
    let window =
        serde_json::json!({"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}});
    for (start, body) in [("GET /dir ", directory), ("GET /ari/AQID.AIAA ", window)] {
        let ((mut stream, _), mut head) = (server.accept().await.unwrap(), String::new());
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap().into());
        }
        assert!(head.starts_with(start), "{head}");
        stream.write_all(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}").as_bytes()).await.unwrap();
    }
    let ordered = record_when(&api, HOST, |record| record.attempts == 1).await;
    assert_eq!(crate::renewal::replaced(&ordered).unwrap().to_string(), "AQID.AIAA");
}

/// Starts Pebble with a DNS server that resolves every name to 127.0.0.1.
async fn start_pebble(directory: &TempDir, http_port: u16) -> (Options, [Child; 2]) {
    let ports = test_ports::claim();
    let [acme, dns, management] = [0, 1, 2].map(|index| format!("127.0.0.1:{}", ports[index]));
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let config = serde_json::json!({"pebble": {"listenAddress": acme, "certificate": "crt", "privateKey": "key", "httpPort": http_port}});
    for (name, text) in
        [("crt", identity.cert.pem()), ("key", identity.signing_key.serialize_pem()), ("config", config.to_string())]
    {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let spawn = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
            ("PEBBLE_AUTHZREUSE", "0"),
        ]);
        command
            .current_dir(directory)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("the package pebble is installed")
    };
    let children = [
        spawn(
            "pebble-challtestsrv",
            &["-dns01", &dns, "-management", &management, "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="],
        ),
        spawn("pebble", &["-config", "config", "-dnsserver", &dns]),
    ];
    for address in [&acme, &dns] {
        eventually("Pebble listens", async || tokio::net::TcpStream::connect(address).await).await;
    }
    let (email, ca_file) = (Some("admin@example.com".to_owned()), Some(directory.path().join("crt")));
    (Options { accept_terms: true, email, directory: format!("https://{acme}/dir"), ca_file }, children)
}

/// Runs a proxy, and passes it the challenges of `HOST` as the gateway controller would.
async fn serve_challenges(api: &FakeApi, directory: &TempDir, listener: TcpListener) {
    let path = directory.path().join("control");
    let (socket, log) = (UnixListener::bind(&path).unwrap(), tempfile::tempfile().unwrap());
    let (_running, stopped) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(|| {
        gateway_proxy::serve(gateway_proxy::Options::default(), socket, log, async {
            stopped.await.unwrap_or_default()
        })
    });
    let mut control = Control::connect(&path).await.unwrap();
    control.set_sockets(&[Socket { port: 80, listener }]).await.unwrap();
    loop {
        let challenge = record(api, HOST).challenge();
        let listeners = [("http".to_owned(), Listener { port: 80, ..Listener::default() })].into();
        let table = Table { listeners, challenges: challenge.clone().into_iter().collect(), ..Table::default() };
        control.apply(Update::full(table)).await.unwrap();
        record_when(api, HOST, |record| record.challenge() != challenge).await;
    }
}

#[tokio::test]
async fn pebble_issues_once_and_renews() {
    if !is_installed("pebble") {
        return;
    }
    let ((_, api), directory, (listener, address, _)) =
        (FakeApi::start().await, TempDir::new().unwrap(), mock_server(true));
    let (options, _pebble) = start_pebble(&directory, address.port()).await;
    let scenario = async {
        let leader = Leader::start(&api, &options, address, &[HOST]);
        let first = record_when(&api, HOST, |record| record.expires > now() + DAY).await;
        assert_eq!((&first.issuer, first.attempts, first.challenge()), (&options.directory, 0, None));
        assert!(has_p256_key(&first));
        let account = api.list::<Secret>().into_iter().find(|secret| secret.data.contains_key("credentials")).unwrap();

        leader.shutdown.trigger();
        let _next = Leader::start(&api, &options, address, &[HOST, "shop.test"]);
        record_when(&api, "shop.test", |record| record.expires > 0).await;
        assert!(record(&api, HOST) == first, "the next leader ordered again");

        age(&api, HOST);
        let renewed = record_when(&api, HOST, |record| record.chain_pem != first.chain_pem).await;
        assert!(renewed.expires >= first.expires && renewed.key_pem != first.key_pem);
        assert!(api.list::<Secret>().contains(&account), "the account was replaced");
    };
    tokio::select! {
        () = Box::pin(scenario) => {}
        () = serve_challenges(&api, &directory, listener) => {}
    }
}

#[tokio::test]
async fn pebble_validation_failure_keeps_the_old_certificate() {
    if !is_installed("pebble") {
        return;
    }
    let ((client, api), directory, (listener, address, _)) =
        (FakeApi::start().await, TempDir::new().unwrap(), mock_server(true));
    let (options, _pebble) = start_pebble(&directory, test_ports::claim()[0]).await;
    let old = Record { host: HOST.into(), chain_pem: "old".into(), key_pem: "old".into(), ..Record::default() };
    let secret = secrets::load(&client, &secret_name(HOST)).await.unwrap();
    secrets::store(&client, secret, old.into_data().collect()).await.unwrap();
    let _leader = Leader::start(&api, &options, address, &[HOST]);
    let failed = tokio::select! {
        record = record_when(&api, HOST, |record| !record.error.is_empty()) => record,
        () = serve_challenges(&api, &directory, listener) => unreachable!(),
    };
    assert!(failed.error.contains("connection refused") && failed.error.contains("DNS records"), "{}", failed.error);
    assert_eq!((failed.chain_pem.as_str(), failed.attempts, failed.challenge()), ("old", 1, None));
    assert!(failed.next_attempt > now());
}
