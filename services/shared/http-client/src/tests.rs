//! The client against scripted servers and proxies on loopback.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use process_runtime::tls::{self, Ca, ClientAuth, Subject};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::JoinHandle,
};
use tokio_rustls::TlsAcceptor;

use crate::*;

const HOUR: Duration = Duration::from_secs(3600);
/// Its body ends when the server closes the connection, which it does without close_notify.
const OK: Step = Step::Respond("HTTP/1.0 200 OK\r\n\r\nhello");

enum Step {
    Tls(Arc<ServerConfig>),
    /// Reads the head of a request first.
    Respond(&'static str),
    /// Reads up to the first bytes, then writes the second.
    Exchange(&'static [u8], &'static [u8]),
}

/// Serves one connection. The task returns what it has read.
async fn serve(steps: Vec<Step>) -> (SocketAddr, JoinHandle<std::io::Result<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (listener.local_addr().unwrap(), tokio::spawn(run_script(listener, steps)))
}

async fn run_script(listener: TcpListener, steps: Vec<Step>) -> std::io::Result<String> {
    let mut stream: Box<dyn Stream> = Box::new(listener.accept().await?.0);
    let mut transcript = String::new();
    for step in steps {
        let (end, response) = match step {
            Step::Tls(config) => {
                stream = Box::new(TlsAcceptor::from(config).accept(stream).await?);
                continue;
            }
            Step::Respond(response) => (&b"\r\n\r\n"[..], response.as_bytes()),
            Step::Exchange(end, response) => (end, response),
        };
        let mut received = Vec::new();
        while !received.ends_with(end) {
            received.push(stream.read_u8().await?);
        }
        transcript.push_str(&String::from_utf8_lossy(&received));
        stream.write_all(response).await?;
        stream.flush().await?;
    }
    Ok(transcript)
}

fn trusting(pem: &str) -> Options {
    Options::new(Trust::from_pem(pem).unwrap())
}

fn without_roots() -> Options {
    Options::new(Trust::Certificates(Vec::new()))
}

async fn get(options: Options, url: &str) -> Result<Bytes, Error> {
    Ok(Client::new(options)?.fetch(Request::get(url).body(Bytes::new()).unwrap(), 10).await?.into_body())
}

fn tls_step(ca: &Ca, name: &str, clients: ClientAuth) -> Step {
    let identity = ca.issue(&Subject::server("server", [name]), HOUR).unwrap();
    Step::Tls(tls::server_config(&identity, ca.cert_pem(), clients, &["http/1.1"]).unwrap())
}

/// `openssl req -x509` marks every certificate as a CA, also with `-CA`.
fn marked_as_ca() -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

async fn accepts(options: Options, certificate: &rcgen::Certificate, key: &KeyPair) -> bool {
    #[expect(deprecated, reason = "ring is the only provider; it has no post-quantum key exchange")]
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config =
        config.with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()));
    let (address, _) = serve(vec![Step::Tls(Arc::new(config.unwrap())), OK]).await;
    let response = get(options, &format!("https://{address}")).await;
    response.inspect_err(|error| assert_eq!(error.kind, ErrorKind::Tls, "{error}")).is_ok()
}

#[tokio::test]
async fn self_signed_certificate_is_accepted_only_if_listed() {
    let [key, other_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let [own, other] = [&key, &other_key].map(|key| marked_as_ca().self_signed(key).unwrap());
    assert!(accepts(trusting(&own.pem()), &own, &key).await);
    assert!(!accepts(trusting(&other.pem()), &own, &key).await);
    assert!(!accepts(without_roots(), &own, &key).await);
}

#[tokio::test]
async fn issued_certificate_marked_as_ca_is_accepted_only_if_otherwise_valid() {
    let accepts_with = async |change: fn(&mut CertificateParams, &mut CertificateParams)| {
        let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let (mut ca, mut server) = (marked_as_ca(), marked_as_ca());
        change(&mut ca, &mut server);
        let options = trusting(&ca.self_signed(&ca_key).unwrap().pem());
        accepts(options, &server.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap(), &key).await
    };
    assert!(accepts_with(|_, _| {}).await);
    assert!(!accepts_with(|ca, _| ca.is_ca = IsCa::ExplicitNoCa).await);
    assert!(!accepts_with(|_, server| server.subject_alt_names.clear()).await);
    assert!(!accepts_with(|_, server| server.not_after = rcgen::date_time_ymd(2000, 1, 1)).await);
    assert!(!accepts_with(|_, server| server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]).await);
    let constrained = accepts_with(|ca, _| {
        let excluded_subtrees = vec![rcgen::GeneralSubtree::IpAddress("127.0.0.0/8".parse().unwrap())];
        ca.name_constraints = Some(rcgen::NameConstraints { permitted_subtrees: Vec::new(), excluded_subtrees });
    });
    assert!(!constrained.await);
}

#[tokio::test]
async fn proxy_login_is_sent_to_the_proxy_and_not_through_its_tunnel() {
    let ca = Ca::create("ca").unwrap();
    let tls = |name| tls_step(&ca, name, ClientAuth::Optional);
    let tunnel = || Step::Respond("HTTP/1.0 200 Connection established\r\n\r\n");
    let socks = vec![
        Step::Exchange(b"\x05\x01\x02", b"\x05\x02"),
        Step::Exchange(b"\x01a\x02b@", b"\x01\x00"),
        Step::Exchange(b"a.invalid\x00\x50", b"\x05\x00\x00\x01\0\0\0\0\0\0"),
        OK,
    ];
    for (proxy, scheme, steps, expected, logins) in [
        ("http", "http", vec![OK], "GET http://a.invalid/x ", 1),
        ("http", "https", vec![tunnel(), tls("a.invalid"), OK], "CONNECT a.invalid:443 ", 1),
        ("https", "https", vec![tls("127.0.0.1"), tunnel(), tls("a.invalid"), OK], "CONNECT a.invalid:443 ", 1),
        ("socks5", "http", socks, "GET /x ", 0),
    ] {
        let (address, received) = serve(steps).await;
        let proxies =
            Proxies::from_variables(|name| (name == "ALL_PROXY").then(|| format!("{proxy}://a:b%40@{address}")));
        let options = Options { route: Route::Proxies(Arc::new(proxies)), ..trusting(ca.cert_pem()) };
        assert_eq!(get(options, &format!("{scheme}://a.invalid/x")).await.unwrap(), "hello");
        let received = received.await.unwrap().unwrap();
        assert!(received.contains(expected), "{received}");
        assert_eq!(received.matches("Proxy-Authorization: Basic YTpiQA==").count(), logins, "{received}");
    }
}

#[tokio::test]
async fn unusual_headers_are_accepted_and_broken_responses_are_classified() {
    for (response, expected) in [
        ("HTTP/1.1 200\nFolded: a\n b\nWith Space: c\nTrailing : d\nContent-Length: 5\n\nhello", Ok("hello")),
        ("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello", Err(ErrorKind::Interrupted)),
        ("", Err(ErrorKind::Interrupted)),
        ("HTTP/1.1 200 OK\r\n\r\nmore than the limit", Err(ErrorKind::Invalid)),
        ("SSH-2.0\r\n", Err(ErrorKind::Invalid)),
    ] {
        let (address, _) = serve(vec![Step::Respond(response)]).await;
        let result = get(without_roots(), &format!("http://{address}/?secret")).await;
        assert!(!format!("{result:?}").contains("secret"));
        assert_eq!(result.map_err(|error| error.kind), expected.map(Bytes::from), "{response}");
    }
}

#[tokio::test]
async fn caller_can_reject_a_redirect() {
    let (address, _) = serve(vec![Step::Respond("HTTP/1.0 302 Found\r\nLocation: /other\r\n\r\n")]).await;
    let (client, url) = (Client::new(without_roots()).unwrap(), format!("http://{address}").parse().unwrap());
    let error = client.follow(url, &|url| (url.path() == "/").then(Request::builder)).await.unwrap_err();
    assert_eq!(error.to_string(), format!("a redirect to http://{address} is not allowed"));
}
