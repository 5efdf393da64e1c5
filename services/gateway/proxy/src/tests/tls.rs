//! TLS toward clients and backends.

use std::{net::SocketAddr, sync::Arc};

use gateway_table::*;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
    server::WebPkiClientVerifier,
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::{io::AsyncWriteExt, net::TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, client::TlsStream};

use super::harness::*;
use crate::config::tls::PROVIDER;

/// A self-signed certificate for a name, and for the URI `spiffe://NAME`.
pub struct Identity {
    name: &'static str,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
    pair: KeyPair,
}

impl Identity {
    pub fn new(name: &'static str) -> Self {
        let (key, mut parameters) =
            (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new([name.to_owned()]).unwrap());
        parameters.subject_alt_names.push(rcgen::SanType::URI(format!("spiffe://{name}").try_into().unwrap()));
        let certificate = parameters.self_signed(&key).unwrap();
        let pair = KeyPair { chain_pem: certificate.pem().into(), key_pem: key.serialize_pem().into() };
        Self { name, certificate: certificate.der().clone(), key: key.serialize_der().try_into().unwrap(), pair }
    }

    fn roots(&self) -> Arc<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone()).unwrap();
        Arc::new(roots)
    }

    pub fn install(&self, table: &mut Table, hostnames: &[&str]) {
        table.listeners.get_mut("web").unwrap().set_protocol(Protocol::Https);
        let hostnames = hostnames.iter().map(|&name| name.into()).collect();
        table.certificates.insert(
            self.name.into(),
            Certificate { key_pair: self.pair.clone(), listeners: vec!["web".into()], hostnames },
        );
    }

    async fn connect(
        &self,
        proxy: &Proxy,
        client: Option<&Self>,
        protocol: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(self.roots());
        let mut config = match client {
            Some(client) => {
                builder.with_client_auth_cert(vec![client.certificate.clone()], client.key.clone_key()).unwrap()
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![protocol.into()];
        TlsConnector::from(Arc::new(config)).connect(self.name.try_into().unwrap(), proxy.connect("").await).await
    }

    /// Empty if TLS fails.
    pub async fn get(&self, proxy: &Proxy, client: Option<&Self>, host: &str) -> String {
        let Ok(mut stream) = self.connect(proxy, client, "http/1.1").await else { return String::new() };
        let _ = stream.write_all(request("GET /", host, "").as_bytes()).await;
        read_all(stream).await
    }

    async fn spawn_backend(&self, client: &Self) -> SocketAddr {
        let verifier = WebPkiClientVerifier::builder_with_provider(client.roots(), PROVIDER.clone()).build().unwrap();
        let config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![self.certificate.clone()], self.key.clone_key());
        let (acceptor, (listener, address)) = (TlsAcceptor::from(Arc::new(config.unwrap())), listen().await);
        tokio::spawn(async move {
            loop {
                if let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
                    tokio::spawn(serve_echo(Box::new(stream), "tls"));
                }
            }
        });
        address
    }
}

#[tokio::test]
async fn certificates_are_selected_by_name_and_replaced_live() {
    let [shop, blog, bank, renewed] = ["shop.test", "blog.test", "bank.test", "shop.test"].map(Identity::new);
    let mut proxy = Proxy::start(vec![rule("/", "a")]).await;
    proxy
        .change(|table| {
            shop.install(table, &[]);
            blog.install(table, &[]);
            bank.install(table, &["tenant.test"]);
        })
        .await;
    has(blog.get(&proxy, None, "blog.test").await, &["x-forwarded-proto=https"]);
    assert_eq!(bank.get(&proxy, None, "bank.test").await, "", "a certificate was used beyond its host names");
    let mut open = http2(shop.connect(&proxy, None, "h2").await.unwrap()).await;
    proxy.change(|table| renewed.install(table, &["shop.test"])).await;
    has(renewed.get(&proxy, None, "shop.test").await, &["<a>"]);
    has(fetch(&mut open, http::Request::get("https://shop.test/")).await, &["<a>"]);
}

#[tokio::test]
async fn client_validation_cannot_be_evaded() {
    let [shop, client, stranger] = ["shop.test", "client", "stranger"].map(Identity::new);
    let mut proxy = Proxy::start(vec![rule("/", "a")]).await;
    let validation =
        |insecure_fallback| Some(ClientValidation { ca_pem: client.pair.chain_pem.clone(), insecure_fallback });
    proxy.change(|table| shop.install(table, &[])).await;
    let bank = Listener {
        hostname: "bank.test".into(),
        client_validation: validation(false),
        ..proxy.table.listeners["web"].clone()
    };
    proxy.change(|table| table.listeners.insert("bank".into(), bank)).await;
    has(shop.get(&proxy, None, "bank.test").await, &["421 Misdirected"]);

    let mut earlier = http2(shop.connect(&proxy, None, "h2").await.unwrap()).await;
    proxy.change(|table| table.listeners.get_mut("web").unwrap().client_validation = validation(false)).await;
    has(fetch(&mut earlier, http::Request::get("https://shop.test/")).await, &["421 Misdirected"]);
    has(shop.get(&proxy, Some(&client), "x").await, &["<a>"]);
    assert_eq!([shop.get(&proxy, None, "x").await, shop.get(&proxy, Some(&stranger), "x").await], ["", ""]);
    proxy.change(|table| table.listeners.get_mut("web").unwrap().client_validation = validation(true)).await;
    has(shop.get(&proxy, Some(&stranger), "x").await, &["<a>"]);
}

#[tokio::test]
async fn tls_routes_pass_through_or_terminate() {
    let [shop, db, client] = ["shop.test", "db.test", "client"].map(Identity::new);
    let (mut proxy, address) = (Proxy::start(vec![rule("/", "a")]).await, db.spawn_backend(&client).await);
    proxy
        .change(|table| {
            shop.install(table, &[]);
            table.listeners.get_mut("web").unwrap().set_protocol(Protocol::TlsTerminate);
            let protocol = Protocol::TlsPassthrough.into();
            table.listeners.insert(
                "db".into(),
                Listener { port: 80, protocol, hostname: "db.test".into(), ..Listener::default() },
            );
            let attachments = vec![Attachment { listener: "db".into(), hostnames: Vec::new() }];
            table.routes.insert("db".into(), Route { attachments, rules: vec![rule("", "b")], ..Route::default() });
            table.backends.insert("b".into(), backend(&[address]));
        })
        .await;
    has(db.get(&proxy, Some(&client), "x").await, &["<tls>"]);
    has(shop.get(&proxy, None, "x").await, &["<a>", "!x-forwarded"]);
}

#[tokio::test]
async fn backend_certificates_are_verified() {
    let [db, client] = ["db.test", "client"].map(Identity::new);
    let (mut proxy, address) = (Proxy::start(vec![rule("/", "a")]).await, db.spawn_backend(&client).await);
    let valid = BackendTls {
        server_name: "db.test".into(),
        ca_pem: db.pair.chain_pem,
        client_certificate: Some(client.pair.clone()),
        ..BackendTls::default()
    };
    let renamed = BackendTls { server_name: "other.test".into(), ..valid.clone() };
    for (tls, expected) in [
        (valid.clone(), "<tls>"),
        (renamed.clone(), "502 Bad"),
        (BackendTls { dns_names: vec!["db.test".into()], ..renamed.clone() }, "<tls>"),
        (BackendTls { uris: vec!["spiffe://db.test".into()], ..renamed.clone() }, "<tls>"),
        (BackendTls { skip_verification: true, ..renamed }, "<tls>"),
        (BackendTls { uris: vec!["spiffe://other".into()], ..valid.clone() }, "502 Bad"),
        (BackendTls { ca_pem: client.pair.chain_pem, ..valid.clone() }, "502 Bad"),
        (BackendTls { client_certificate: None, ..valid }, "502 Bad"),
    ] {
        proxy
            .change(|table| {
                table.backends.insert("a".into(), Backend { tls: Some(Box::new(tls)), ..backend(&[address]) })
            })
            .await;
        has(proxy.get("/").await, &[expected]);
    }
}

#[tokio::test]
async fn unverified_backend_may_have_a_version_1_certificate() {
    let (db, (listener, address)) = (Identity::new("db.test"), listen().await);
    let mut der = db.certificate.to_vec();
    let version = der.windows(5).position(|field| field == [0xa0, 3, 2, 1, 2]).unwrap();
    der[version + 4] = 0;
    let key = rustls::crypto::ring::sign::any_supported_type(&db.key).unwrap();
    let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![der.into()], key));
    let config = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    tokio::spawn(async move {
        let stream = listener.accept().await.unwrap().0;
        serve_echo(Box::new(TlsAcceptor::from(Arc::new(config)).accept(stream).await.unwrap()), "tls").await;
    });
    let tls = Some(Box::new(BackendTls { skip_verification: true, ..BackendTls::default() }));
    let mut proxy = Proxy::start(vec![rule("/", "a")]).await;
    proxy.change(|table| table.backends.insert("a".into(), Backend { tls, ..backend(&[address]) })).await;
    has(proxy.get("/").await, &["<tls>"]);
}
