//! The records of a route's requests, and its check.

use gateway_table::{ExternalAuth, Policy};
use prost::Message as _;
use tokio::{io::AsyncWriteExt as _, net::TcpSocket};

use super::harness::*;
use crate::traffic::Report;

const ROUTE: &str = "Ingress/shop/web";

/// The socket reserves a port that refuses connections.
async fn start() -> (Proxy, TcpSocket) {
    let (mut proxy, closed) = (Proxy::start(Vec::new()).await, TcpSocket::new_v4().unwrap());
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let private = Policy { allowed_sources: vec!["127.0.0.1".into()], ..Policy::default() };
    let rules = vec![rule("/", "a"), rule("/dead", "dead"), with_policy("/private", private), rule("/taken", "a")];
    proxy
        .change(|table| {
            table.backends.insert("dead".into(), backend(&[closed.local_addr().unwrap()]));
            table.routes.insert("Ingress/shop/first".into(), route(&["shop.test"], vec![rule("/taken", "a")]));
            table.routes.insert(format!("{ROUTE}/shop.test"), route(&["shop.test"], rules));
        })
        .await;
    (proxy, closed)
}

#[tokio::test]
async fn requests_are_reported_once_and_without_queries() {
    let (mut proxy, _closed) = start().await;
    proxy.send("GET /", "shop.test", "").await;
    for _ in 0..6 {
        proxy.send("GET /dead?token=1", "shop.test", "").await;
    }
    let report = Report::decode_length_delimited(proxy.control.take_traffic().await.unwrap().as_slice()).unwrap();
    assert_eq!(report.counts.unwrap().requests, [0, 0, 1, 0, 0, 6]);
    assert!(report.last_success_ms > 0);
    let errors = Vec::from_iter(report.errors.iter().map(|error| (error.path.as_str(), error.reason.as_str())));
    assert_eq!(errors, [("/dead", "Refused"); 4]);
    assert!(proxy.control.take_traffic().await.unwrap().is_empty());
}

#[tokio::test]
async fn check_obeys_restrictions_skips_other_routes_and_is_not_counted() {
    let (mut proxy, _closed) = start().await;
    let report = Report::decode_length_delimited(proxy.control.check(ROUTE).await.unwrap().as_slice()).unwrap();
    let checks = Vec::from_iter(report.checks.iter().map(|one| (one.path.as_str(), one.status, one.reason.as_str())));
    assert_eq!(checks, [("/", 200, "Response"), ("/dead", 502, "Refused"), ("/private", 403, "Gateway")]);
    assert!(proxy.control.take_traffic().await.unwrap().is_empty());
    assert!(proxy.control.check("Ingress/shop").await.unwrap().is_empty());
}

#[tokio::test]
async fn check_finds_a_dead_backend_behind_a_login() {
    let (mut proxy, _closed) = start().await;
    let mut rules = vec![rule("/", "a"), rule("/dead", "dead")];
    for protected in &mut rules {
        protected.policy = Some(Box::new(Policy { basic_auth: Some(Box::default()), ..Policy::default() }));
    }
    let server = ExternalAuth { url: "http://login.test/".into(), backend: "dead".into(), ..ExternalAuth::default() };
    rules.push(with_policy("/sso", Policy { external_auth: Some(Box::new(server)), ..Policy::default() }));
    proxy.change(|table| table.routes.insert(format!("{ROUTE}/shop.test"), route(&["shop.test"], rules))).await;
    let report = Report::decode_length_delimited(proxy.control.check(ROUTE).await.unwrap().as_slice()).unwrap();
    let checks = Vec::from_iter(report.checks.iter().map(|one| (one.status, one.reason.as_str())));
    assert_eq!(checks, [(401, "Gateway"), (502, "Refused"), (500, "Gateway")]);
    assert!(report.checks[2].detail.starts_with("authentication server: "));
}

#[tokio::test]
async fn check_follows_redirects_within_the_site() {
    let (mut proxy, (listener, address)) = (Proxy::start(Vec::new()).await, listen().await);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let head = read_until(&mut stream, "\r\n\r\n").await;
            let reply = match head.split(' ').nth(1).unwrap() {
                "/away" => "302 Found\r\nLocation: http://other.test/away",
                "/broken" => "302 Found\r\nLocation: /broken/login?token=1",
                "/cookie" => "302 Found\r\nLocation: /cookie\r\nSet-Cookie: a=b",
                "/loop" => "302 Found\r\nLocation: http://shop.test/loop",
                _ => "500 Error",
            };
            let response = format!("HTTP/1.1 {reply}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let rules = Vec::from(["/away", "/broken", "/cookie", "/loop"].map(|path| rule(path, "site")));
    proxy
        .change(|table| {
            table.backends.insert("site".into(), backend(&[address]));
            table.routes.insert(ROUTE.into(), route(&["shop.test"], rules));
        })
        .await;
    let report = Report::decode_length_delimited(proxy.control.check(ROUTE).await.unwrap().as_slice()).unwrap();
    let checks = Vec::from_iter(report.checks.iter().map(|one| (one.status, one.detail.as_str())));
    assert_eq!(checks, [(302, ""), (500, "/broken/login"), (302, ""), (302, "http://shop.test/loop")]);
}
