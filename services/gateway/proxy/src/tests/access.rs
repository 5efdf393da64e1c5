//! Authentication, client limits, hashing, and the request target.

use std::collections::BTreeSet;

use eventually::eventually;
use gateway_table::*;
use tokio::io::AsyncWriteExt;

use super::harness::*;

/// `user:example`
const LOGIN: &str = "Authorization: Basic dXNlcjpleGFtcGxl\r\n";

fn basic(prefix: &str) -> Rule {
    let users = [("user".into(), "$apr1$saltsalt$GnyJTOzCngxCpTPh9YCE6/".into())].into();
    let basic_auth = Some(Box::new(BasicAuth { users, user_header: "X-User".into(), ..BasicAuth::default() }));
    with_policy(prefix, Policy { basic_auth, denied_sources: vec![UNAUTHENTICATED.into()], ..Policy::default() })
}

fn external(settings: ExternalAuth) -> Rule {
    with_policy("/", Policy { external_auth: Some(Box::new(settings)), ..Policy::default() })
}

/// Has the backend `b` send `response`. Returns what it received, and what the client received.
async fn ask(proxy: &mut Proxy, response: &str) -> (String, String) {
    let (listener, address) = listen().await;
    proxy.change(|table| table.backends.insert("b".into(), backend(&[address]))).await;
    let headers = "X-Forwarded-Host: open.test\r\nCookie: id=1\r\nX_User: forged\r\nX-Role: forged\r\nRemote_User: forged\r\nContent-Length: 2\r\n";
    let client = proxy.connect(&(request("POST /x/../page?a=1", "shop.test", headers) + "hi")).await;
    let (mut server, _) = tokio::time::timeout(eventually::TIMEOUT, listener.accept()).await.unwrap().unwrap();
    let received = read_until(&mut server, "\r\n\r\n").await;
    server.write_all(format!("HTTP/1.1 {response}\r\nContent-Length: 0\r\n\r\n").as_bytes()).await.unwrap();
    (received, read_all(client).await)
}

#[tokio::test]
async fn basic_authentication_admits_only_its_users() {
    let mut proxy = Proxy::start(vec![rule("/", "a"), basic("/admin")]).await;
    let response = proxy.send("GET /admin/a%2Fb", "x", &format!("{LOGIN}X_User: forged\r\n")).await;
    has(response, &["<a>", "x-user=user", "!forged", "!authorization"]);
    // The last two are `user:x` and `root:example`.
    for encoded in ["", "?", "dXNlcjp4", "cm9vdDpleGFtcGxl"] {
        let response = proxy.send("GET /admin", "x", &format!("Authorization: Basic {encoded}\r\n")).await;
        has(response, &["401 Unauthorized", "www-authenticate: Basic realm="]);
    }
    for path in ["//admin", "/x/../admin", "/%61dmin", "/admin%2Fx", "/admin;x/y", "/.%2Fadmin"] {
        has(proxy.get(path).await, &["HTTP/1.1 40", "!<a>"]);
    }
    // An older node drops the fields that it does not know.
    proxy
        .change(|table| table.routes.get_mut("main").unwrap().rules[1].policy.as_mut().unwrap().basic_auth = None)
        .await;
    has(proxy.get("/admin").await, &["500 Internal"]);
}

#[tokio::test]
async fn authentication_server_decides_and_sets_the_identity() {
    let protected = external(ExternalAuth {
        url: "https://$host/oauth2/auth".into(),
        sign_in_url: "https://login.test?rm=$request_method".into(),
        response_headers: vec!["X-User".into(), "X-Role".into()],
        ..ExternalAuth::default()
    });
    let mut proxy = Proxy::start(vec![protected, rule("/oauth2", "b")]).await;
    let (asked, response) = ask(&mut proxy, "202 Accepted\r\nX-User: ann\r\nSet-Cookie: id=2").await;
    has(asked, &["GET /oauth2/auth ", "url: http://shop.test/page?a=1", "method: POST", "cookie: id=1", "!length"]);
    has(response, &["x-user=ann", "!forged", "body=hi", "set-cookie: id=2"]);
    for (status, expected) in [
        ("401 No", "location: https://login.test?rm=POST&rd=http://shop.test%2Fpage%3Fa%3D1"),
        ("403 No", "403 Forbidden"),
        ("302 Found", "500 Internal"),
        ("garbage", "500 Internal"),
    ] {
        has(ask(&mut proxy, status).await.1, &[expected, "!<a>"]);
    }
}

#[tokio::test]
async fn external_filter_returns_the_servers_denial() {
    let filter = Some(AuthFilter { path_prefix: "/check/".into(), ..AuthFilter::default() });
    let mut proxy =
        Proxy::start(vec![external(ExternalAuth { backend: "b".into(), filter, ..ExternalAuth::default() })]).await;
    proxy.change(|table| table.trusted_proxies = vec!["127.0.0.1".into()]).await;
    let (asked, response) = ask(&mut proxy, "302 Found\r\nLocation: /login").await;
    has(asked, &["POST /check/page?a=1 ", "host: shop.test", "content-length: 0", "!cookie", "!open.test"]);
    has(response, &["302 Found", "location: /login"]);
    has(ask(&mut proxy, "200 OK\r\nX-User: ann").await.1, &["x-user=ann", "!user=forged", "body=hi"]);
}

#[tokio::test]
async fn catch_all_routes_and_other_tenants_cannot_approve_requests() {
    let mut proxy = Proxy::start(vec![rule("/", "b")]).await;
    let protected = external(ExternalAuth { url: "http://login.test".into(), ..ExternalAuth::default() });
    proxy.change(|table| table.routes.insert("shop".into(), route(&["shop.test"], vec![protected]))).await;
    has(proxy.get("/").await, &["500 Internal"]);
    let login = route(&["login.test"], vec![rule("/", "b")]);
    proxy.change(|table| table.routes.insert("Ingress/other/login".into(), login)).await;
    has(proxy.get("/").await, &["500 Internal"]);
    let reserved_hosts = [("login.test".into(), HostOwners { namespaces: vec!["other".into()] })].into();
    let listener = Listener { port: 80, exclusive_hosts: true, reserved_hosts, ..Listener::default() };
    proxy.change(|table| table.listeners.insert("web".into(), listener)).await;
    has(proxy.get("/").await, &["<a>"]);
}

#[tokio::test]
async fn connection_limit_counts_unfinished_responses() {
    let limits = Some(Box::new(ClientLimits { connections: 1, ..ClientLimits::default() }));
    let proxy = Proxy::start(vec![with_policy("/", Policy { limits, ..Policy::default() })]).await;
    let mut stream = proxy.connect(&request("GET /endless", "x", "")).await;
    read_until(&mut stream, "200 OK").await;
    has(proxy.get("/").await, &["429 Too Many"]);
    drop(stream);
    eventually("the client is admitted again", async || proxy.get("/").await.contains("<a>")).await;
}

#[tokio::test]
async fn equal_keys_reach_one_endpoint() {
    let mut proxy =
        Proxy::start(vec![with_policy("/", Policy { hash_key: "$arg_Doc".into(), ..Policy::default() })]).await;
    let both = backend(&[spawn_echo("one").await, spawn_echo("two").await]);
    proxy.change(|table| table.backends.insert("a".into(), both)).await;
    let mut seen = BTreeSet::new();
    for key in 0..30 {
        let is_first = proxy.get(&format!("/a?doc={key}")).await.contains("<one>");
        assert_eq!(proxy.get(&format!("/b?x=1&Doc={key}")).await.contains("<one>"), is_first);
        seen.insert(is_first);
    }
    assert_eq!(seen.len(), 2);
}

#[tokio::test]
async fn hsts_is_sent_only_over_https() {
    let mut proxy =
        Proxy::start(vec![with_policy("/", Policy { hsts: "max-age=9".into(), ..Policy::default() })]).await;
    proxy.change(|table| table.trusted_proxies = vec!["127.0.0.1".into()]).await;
    has(proxy.get("/").await, &["!max-age"]);
    has(proxy.send("GET /", "x", "X-Forwarded-Proto: https\r\n").await, &["strict-transport-security: max-age=9"]);
}

#[tokio::test]
async fn target_is_unchanged_unless_it_could_bypass_a_restriction() {
    let proxy = Proxy::start(vec![rule("/", "a"), basic("/admin"), rule("/admin/public", "a")]).await;
    let kept = ["/bucket//key", "/signature/https://images.test/a.png", "/caf%c3%a9", "/files/.%2Fa.txt", "//a?b=%2f"];
    let changed = [
        ("/admin//public", "/admin/public"),
        ("/%61dmin//public", "/admin/public"),
        ("//x/admin", "/x/admin"),
        ("/admin/%2e./x", "/x"),
        ("/?q={\"a\":1}", "/?q={%22a%22:1}"),
    ];
    for (sent, received) in kept.map(|target| (target, target)).into_iter().chain(changed) {
        has(proxy.get(sent).await, &[&format!("<a> GET {received} ")]);
    }
}
