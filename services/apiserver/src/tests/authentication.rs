//! Who is it: tokens of all kinds and impersonation, by requests over REST and gRPC.

use apiserver_auth::tokens::jose;
use bytes::Bytes;
use eventually::eventually_within;
use expect_test::expect;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::{TokioExecutor, TokioIo};
use jsonwebtoken::{Algorithm, DecodingKey, jwk::JwkSet};
use proto::{
    Kind,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::{
        core::v1::{CsiVolumeSource, Node, Secret, ServiceAccount, Volume, VolumeSource},
        storage::v1::{CsiDriver, CsiDriverSpec, TokenRequest},
    },
};
use serde_json::{Value, json};
use tonic::{Code, metadata::MetadataValue};

use super::*;

const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
const WHOAMI: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
const WEB_TOKEN: &str = "/api/v1/namespaces/default/serviceaccounts/web/token";

/// A connection of one user. Requests may have credentials of their own.
struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    async fn of(cluster: &Cluster, user: RequestContext) -> Self {
        let stream = TokioIo::new(cluster.server.connect_as(user).await);
        let (requests, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        Self(requests)
    }

    async fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &Value) -> (u16, Value) {
        let mut request = Request::builder().method(method).uri(format!("http://apiserver{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = request.header("content-type", "application/json").body(Full::from(body)).unwrap();
        let response = self.0.clone().send_request(request).await.unwrap();
        let code = response.status().as_u16();
        (code, serde_json::from_slice(&response.into_body().collect().await.unwrap().to_bytes()).unwrap())
    }

    /// The user whom the API takes the bearer of a token for, or why it takes it for none.
    async fn bearer(&self, token: &str) -> Result<Value, String> {
        let authorization = format!("Bearer {token}");
        let (code, answer) = self.send("POST", WHOAMI, &[("authorization", &authorization)], &json!({})).await;
        if code == StatusCode::CREATED {
            return Ok(answer["status"]["userInfo"].clone());
        }
        Err(format!("{code} {}", answer["message"].as_str().unwrap()))
    }
}

/// A cluster with a service account and a pod of it; connections of an administrator and of nobody.
async fn shop() -> (Cluster, Connection, Connection) {
    let cluster = cluster().await;
    cluster.create(&named("default", "web", ServiceAccount::default())).await.unwrap();
    cluster.create(&pod_of_web()).await.unwrap();
    let admin = Connection::of(&cluster, RequestContext::apiserver()).await;
    let nobody = Connection::of(&cluster, RequestContext::anonymous()).await;
    (cluster, admin, nobody)
}

fn pod_of_web() -> Pod {
    let mut pod = pod("web-1");
    pod.spec.as_mut().unwrap().service_account_name = "web".into();
    pod
}

async fn request_token(admin: &Connection, spec: Value) -> String {
    let (code, answer) = admin.send("POST", WEB_TOKEN, &[], &json!({ "spec": spec })).await;
    assert_eq!(code, 201, "{answer}");
    answer["status"]["token"].as_str().unwrap().to_owned()
}

/// Waits until the API server has seen all changes.
async fn catch_up(cluster: &Cluster) {
    let head = cluster.store.revision().unsigned_abs();
    assert!(cluster.api().watch_cache.wait_for_revision(head, std::time::Duration::from_secs(5)).await);
}

#[tokio::test]
async fn a_pods_token_logs_in_until_the_pod_is_gone() {
    let (cluster, admin, nobody) = shop().await;
    let uid = cluster.get::<Pod>("default", "web-1").await.unwrap().meta().uid.clone();
    let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": "web-1", "uid": uid });
    let token = request_token(&admin, json!({ "boundObjectRef": bound })).await;
    let user = nobody.bearer(&token).await.unwrap();
    assert_eq!(user["username"], "system:serviceaccount:default:web");
    assert_eq!(user["extra"]["authentication.kubernetes.io/pod-uid"], json!([uid]));

    // By gRPC it is the same user, who may do nothing yet.
    let mut client = ObjectsClient::new(cluster.server.channel_as(RequestContext::anonymous()));
    let target = wire::Target { resource: "pods".into(), namespace: "default".into(), ..Default::default() };
    let list = |token: &str| {
        let mut request = tonic::Request::new(wire::ListRequest { target: Some(target.clone()), ..Default::default() });
        let authorization: MetadataValue<_> = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", authorization);
        request
    };
    let refusal = client.list(list(&token)).await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied);
    assert!(refusal.message().contains("system:serviceaccount:default:web"), "{refusal}");
    assert_eq!(client.list(list("x")).await.unwrap_err().code(), Code::Unauthenticated);

    assert!(cluster.delete::<Pod>("default", "web-1", DeleteOptions::default()).await.unwrap());
    catch_up(&cluster).await;
    let ended = "401 Unauthorized: the token is bound to Pod web-1, which no longer exists: request a new token";
    assert_eq!(nobody.bearer(&token).await.unwrap_err(), ended);
    // Another pod with that name does not revive it.
    cluster.create(&pod_of_web()).await.unwrap();
    catch_up(&cluster).await;
    assert_eq!(nobody.bearer(&token).await.unwrap_err(), ended);
}

/// A token that is bound to this object logs in until the object is deleted.
async fn check_token_ends_with<K: Resource>(object: &K) {
    let (cluster, admin, nobody) = shop().await;
    let (kind, namespace, name) = (K::KIND, object.meta().namespace.as_str(), object.meta().name.as_str());
    cluster.create(object).await.unwrap();
    catch_up(&cluster).await;
    let bound = json!({ "apiVersion": "v1", "kind": kind, "name": name });
    let token = request_token(&admin, json!({ "boundObjectRef": bound })).await;
    assert_eq!(nobody.bearer(&token).await.unwrap()["username"], "system:serviceaccount:default:web");

    assert!(cluster.delete::<K>(namespace, name, DeleteOptions::default()).await.unwrap());
    catch_up(&cluster).await;
    let ended =
        format!("401 Unauthorized: the token is bound to {kind} {name}, which no longer exists: request a new token");
    assert_eq!(nobody.bearer(&token).await.unwrap_err(), ended);
    // Another object with that name does not revive it.
    cluster.create(object).await.unwrap();
    catch_up(&cluster).await;
    assert_eq!(nobody.bearer(&token).await.unwrap_err(), ended);
}

#[tokio::test]
async fn a_token_bound_to_a_secret_logs_in_until_the_secret_is_gone() {
    check_token_ends_with(&named("default", "session", Secret::default())).await;
}

#[tokio::test]
async fn a_token_bound_to_a_node_logs_in_until_the_node_is_gone() {
    check_token_ends_with(&named("", "n1", Node::default())).await;
}

#[tokio::test]
async fn tokens_end_with_the_key_that_signed_them() {
    let (cluster, admin, nobody) = shop().await;
    let token = request_token(&admin, json!({})).await;
    nobody.bearer(&token).await.unwrap();
    let keys = &cluster.api().authentication.keys;
    let old = keys.current().signing().unwrap().id.clone();
    keys.rotate(cluster.api().clock.now()).await.unwrap();
    nobody.bearer(&token).await.unwrap();
    keys.remove(&old).await.unwrap();
    // The API server follows the keys by a watch.
    let is_rejected = async || nobody.bearer(&token).await.is_err();
    eventually_within(std::time::Duration::from_secs(5), "the token is rejected", is_rejected).await;
}

#[tokio::test]
async fn an_account_that_is_created_again_has_other_tokens() {
    let (cluster, admin, nobody) = shop().await;
    let token = request_token(&admin, json!({})).await;
    nobody.bearer(&token).await.unwrap();
    cluster.delete::<ServiceAccount>("default", "web", DeleteOptions::default()).await.unwrap();
    cluster.create(&named("default", "web", ServiceAccount::default())).await.unwrap();
    catch_up(&cluster).await;
    assert!(nobody.bearer(&token).await.unwrap_err().starts_with("401 "));
}

#[tokio::test]
async fn invalid_tokens_are_unauthorized_and_say_why() {
    let (cluster, admin, nobody) = shop().await;
    let token = request_token(&admin, json!({})).await;
    let [header, claims, signature] = token.split('.').collect::<Vec<_>>()[..] else { panic!("{token}") };
    let keys = cluster.api().authentication.keys.current();
    let key = keys.signing().unwrap();
    let good: Value = jose::verify(&token, &key.public_key(), Algorithm::ES256).unwrap();
    let changed = |claim: &str, value: Value| {
        let mut claims = good.clone();
        claims[claim] = value;
        key.sign(&claims).unwrap()
    };
    // {"alg":"none"}, and {"alg":"HS256"} with the id of no key.
    let (unsigned, by_secret) = ("eyJhbGciOiJub25lIn0", "eyJhbGciOiJIUzI1NiJ9");
    let tokens = [
        ("no token", "x".to_owned()),
        ("none", format!("{unsigned}.{claims}.")),
        ("HS256", format!("{by_secret}.{claims}.{signature}")),
        ("signature", format!("{header}.{claims}.{}", signature.chars().rev().collect::<String>())),
        ("cut off", format!("{header}.{claims}")),
        ("expired", changed("exp", json!(1))),
        ("exp", changed("exp", json!("never"))),
        ("not yet", changed("nbf", json!(1_i64 << 40))),
        ("issuer", changed("iss", json!("https://other"))),
        ("audience", changed("aud", json!(["vault"]))),
        ("claims", changed("kubernetes.io", json!(null))),
        ("bootstrap", "abcdef.0123456789abcdef".to_owned()),
    ];
    let mut answers = String::new();
    for (name, token) in tokens {
        answers.push_str(&format!("{name}: {}\n", nobody.bearer(&token).await.unwrap_err()));
    }
    expect![[r#"
        no token: 401 Unauthorized: the token's issuer is not trusted by this cluster: request a new token
        none: 401 Unauthorized: the token's issuer is not trusted by this cluster: request a new token
        HS256: 401 Unauthorized: the token was not signed by this cluster: request a new token
        signature: 401 Unauthorized: the token's signature or claims are invalid: request a new token
        cut off: 401 Unauthorized: the token's issuer is not trusted by this cluster: request a new token
        expired: 401 Unauthorized: the token has expired: request a new one
        exp: 401 Unauthorized: the token's signature or claims are invalid: request a new token
        not yet: 401 Unauthorized: the token is not valid yet: check the clocks on the masters
        issuer: 401 Unauthorized: the token's issuer is not trusted by this cluster: request a new token
        audience: 401 Unauthorized: the token is not valid for this API: request a token for the audience https://kubernetes.default.svc.cluster.local
        claims: 401 Unauthorized: the token's signature or claims are invalid: request a new token
        bootstrap: 401 Unauthorized: the bootstrap token does not exist: create a new one
    "#]]
    .assert_eq(&answers);
    // A certificate counts first, as in Kubernetes.
    assert_eq!(admin.bearer("x").await.unwrap()["username"], "system:apiserver");
}

#[tokio::test]
async fn a_token_request_is_validated() {
    let (_cluster, admin, _) = shop().await;
    let pod = |name: &str, uid: &str| json!({ "apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid });
    let mut answers = String::new();
    for spec in [
        json!({ "expirationSeconds": 599 }),
        json!({ "expirationSeconds": 4_294_967_297_i64 }),
        json!({ "boundObjectRef": pod("none", "") }),
        json!({ "boundObjectRef": pod("web-1", "other") }),
        json!({ "boundObjectRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": "web" } }),
    ] {
        let (code, answer) = admin.send("POST", WEB_TOKEN, &[], &json!({ "spec": spec })).await;
        answers.push_str(&format!("{code} {}\n", answer["message"].as_str().unwrap()));
    }
    expect![[r#"
        422 TokenRequest.authentication.k8s.io "" is invalid: spec.expirationSeconds: Invalid value: 599: may not specify a duration less than 10 minutes
        422 TokenRequest.authentication.k8s.io "" is invalid: spec.expirationSeconds: Invalid value: 4294967297: may not specify a duration larger than 2^32 seconds
        404 pods "none" not found
        409 Operation cannot be fulfilled on pods "web-1": the UID in the bound object reference (other) does not match the UID in record. The object might have been deleted and then recreated
        400 cannot bind token to object of type apps/v1, Kind=Deployment: bind it to a v1 Pod, Secret or Node
    "#]]
    .assert_eq(&answers);
    let none = WEB_TOKEN.replace("web", "none");
    assert_eq!(admin.send("POST", &none, &[], &json!({})).await.0, 404);
}

#[tokio::test]
async fn a_node_gets_tokens_for_its_own_pods_alone() {
    let (cluster, _, _) = shop().await;
    let mut bound = pod_of_web();
    bound.metadata.as_mut().unwrap().name = "web-2".into();
    bound.spec.as_mut().unwrap().node_name = "n1".into();
    let source = CsiVolumeSource { driver: "vault.example.org".into(), ..Default::default() };
    let source = VolumeSource { csi: Some(source), ..Default::default() };
    bound.spec.as_mut().unwrap().volumes = vec![Volume { name: "vault".into(), volume_source: Some(source) }];
    let uid = cluster.create(&bound).await.unwrap().meta().uid.clone();
    catch_up(&cluster).await;
    let user = |name: &str| RequestContext {
        user: format!("system:node:{name}"),
        groups: vec!["system:nodes".into(), "system:authenticated".into()],
        ..Default::default()
    };
    let (own, other) = (Connection::of(&cluster, user("n1")).await, Connection::of(&cluster, user("n2")).await);
    let request = |audiences: Value| {
        let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": "web-2", "uid": uid });
        json!({ "spec": { "boundObjectRef": bound, "audiences": audiences } })
    };
    let (code, answer) = own.send("POST", WEB_TOKEN, &[], &request(json!([]))).await;
    assert_eq!(code, 201, "{answer}");
    assert_eq!(other.send("POST", WEB_TOKEN, &[], &request(json!([]))).await.0, 403);
    assert_eq!(own.send("POST", WEB_TOKEN, &[], &json!({})).await.0, 403);
    assert_eq!(own.send("POST", WEB_TOKEN, &[], &request(json!(["vault"]))).await.0, 403);
    // The kubelet passes it to the driver.
    let wanted = TokenRequest { audience: "vault".into(), expiration_seconds: None };
    let spec = CsiDriverSpec { token_requests: vec![wanted], ..Default::default() };
    let driver = CsiDriver { spec: Some(spec), ..Default::default() };
    cluster.create(&named("", "vault.example.org", driver)).await.unwrap();
    assert_eq!(own.send("POST", WEB_TOKEN, &[], &request(json!(["vault"]))).await.0, 201);
    assert_eq!(own.send("POST", WEB_TOKEN, &[], &request(json!(["other"]))).await.0, 403);
}

#[tokio::test]
async fn a_review_tells_whose_token_it_is_and_for_whom() {
    let (_cluster, admin, nobody) = shop().await;
    let token = request_token(&admin, json!({ "audiences": ["vault", ISSUER] })).await;
    let review = async |audiences: Value| {
        let spec = json!({ "token": token, "audiences": audiences });
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        admin.send("POST", path, &[], &json!({ "spec": spec })).await.1["status"].clone()
    };
    let by_vault = review(json!(["vault", "mail"])).await;
    assert_eq!((&by_vault["authenticated"], &by_vault["audiences"]), (&json!(true), &json!(["vault"])));
    assert_eq!(by_vault["user"]["username"], "system:serviceaccount:default:web");
    assert_eq!(review(json!([])).await["audiences"], json!([ISSUER]));
    let by_mail = review(json!(["mail"])).await;
    assert_eq!((&by_mail["authenticated"], &by_mail["user"]["username"]), (&Value::Null, &Value::Null), "{by_mail}");
    assert!(by_mail["error"].as_str().unwrap().contains("mail"));
    // The API is one of the audiences.
    nobody.bearer(&token).await.unwrap();
}

#[tokio::test]
async fn others_verify_tokens_by_the_published_keys() {
    let (cluster, admin, _) = shop().await;
    let before = request_token(&admin, json!({ "audiences": ["vault"] })).await;
    cluster.api().authentication.keys.rotate(cluster.api().clock.now()).await.unwrap();
    let after = request_token(&admin, json!({ "audiences": ["vault"] })).await;
    let configuration = admin.send("GET", "/.well-known/openid-configuration", &[], &Value::Null).await.1;
    assert_eq!(configuration["issuer"], ISSUER);
    let keys = configuration["jwks_uri"].as_str().unwrap().strip_prefix(ISSUER).unwrap();
    let keys: JwkSet = serde_json::from_value(admin.send("GET", keys, &[], &Value::Null).await.1).unwrap();
    assert_eq!(keys.keys.len(), 2);
    for token in [before, after] {
        let id = jsonwebtoken::decode_header(&token).unwrap().kid.unwrap();
        let key = DecodingKey::from_jwk(keys.find(&id).unwrap()).unwrap();
        let claims: Value = jose::verify(&token, &key, Algorithm::ES256).unwrap();
        assert_eq!((&claims["aud"], &claims["iss"]), (&json!(["vault"]), &json!(ISSUER)));
    }
}

#[tokio::test]
async fn a_secret_for_a_service_account_gets_a_token_that_ends_with_it() {
    let (cluster, _, nobody) = shop().await;
    let mut secret = named("default", "web-token", Secret::default());
    secret.r#type = "kubernetes.io/service-account-token".into();
    let annotations = &mut secret.metadata.as_mut().unwrap().annotations;
    annotations.insert("kubernetes.io/service-account.name".into(), "web".into());
    cluster.create(&secret).await.unwrap();
    let made = cluster.get::<Secret>("default", "web-token").await.unwrap();
    assert_eq!(made.data["namespace"], b"default");
    let token = String::from_utf8(made.data["token"].clone()).unwrap();
    assert_eq!(nobody.bearer(&token).await.unwrap()["username"], "system:serviceaccount:default:web");

    let mut emptied = cluster.get::<Secret>("default", "web-token").await.unwrap();
    assert!(emptied.metadata.as_ref().unwrap().labels.contains_key("kubernetes.io/legacy-token-last-used"));

    // Without a token the next write gets another one, and the old one ends.
    emptied.data.remove("token");
    let label = ("changed".to_owned(), "true".to_owned());
    emptied.metadata.as_mut().unwrap().labels.extend([label]);
    let filled = cluster.update(&emptied).await.unwrap();
    catch_up(&cluster).await;
    let newer = String::from_utf8(filled.data["token"].clone()).unwrap();
    assert_ne!(newer, token);
    assert!(nobody.bearer(&token).await.unwrap_err().starts_with("401 "));
    nobody.bearer(&newer).await.unwrap();
    cluster.delete::<Secret>("default", "web-token", DeleteOptions::default()).await.unwrap();
    catch_up(&cluster).await;
    assert!(nobody.bearer(&newer).await.unwrap_err().starts_with("401 "));

    // An account that comes later.
    let later = secret.metadata.as_mut().unwrap();
    later.annotations.insert("kubernetes.io/service-account.name".into(), "later".into());
    assert!(!cluster.create(&secret).await.unwrap().data.contains_key("token"));
    cluster.create(&named("default", "later", ServiceAccount::default())).await.unwrap();
    let kept = cluster.get::<Secret>("default", "web-token").await.unwrap();
    assert!(cluster.update(&kept).await.unwrap().data.contains_key("token"));
}

#[tokio::test]
async fn a_bootstrap_token_logs_in_until_its_secret_is_gone() {
    let (cluster, _, nobody) = shop().await;
    let data =
        [("token-id", "abcdef"), ("token-secret", "0123456789abcdef"), ("usage-bootstrap-authentication", "true")];
    let data = data.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec()));
    let secret = Secret { r#type: "bootstrap.kubernetes.io/token".into(), data: data.into(), ..Default::default() };
    cluster.create(&named("kube-system", "bootstrap-token-abcdef", secret)).await.unwrap();
    let user = nobody.bearer("abcdef.0123456789abcdef").await.unwrap();
    assert_eq!(user["username"], "system:bootstrap:abcdef");
    cluster.delete::<Secret>("kube-system", "bootstrap-token-abcdef", DeleteOptions::default()).await.unwrap();
    catch_up(&cluster).await;
    assert!(nobody.bearer("abcdef.0123456789abcdef").await.unwrap_err().starts_with("401 "));
}

#[tokio::test]
async fn an_impersonated_user_is_authorized_instead_of_the_superuser() {
    let (cluster, admin, _) = shop().await;
    let as_jane = [("impersonate-user", "jane"), ("impersonate-uid", "7"), ("impersonate-extra-team", "a")];
    let (code, refusal) = admin.send("GET", "/api/v1/namespaces/default/configmaps", &as_jane, &Value::Null).await;
    assert_eq!(code, 403);
    assert!(refusal["message"].as_str().unwrap().contains("User \"jane\" cannot list"), "{refusal}");
    let (_, review) = admin.send("POST", WHOAMI, &as_jane, &json!({})).await;
    let jane =
        json!({ "username": "jane", "uid": "7", "groups": ["system:authenticated"], "extra": { "team": ["a"] } });
    assert_eq!(review["status"]["userInfo"], jane);
    // Anonymous users may not review their own access.
    assert_eq!(admin.send("POST", WHOAMI, &[("impersonate-user", "system:anonymous")], &json!({})).await.0, 403);

    let joe = RequestContext { user: "joe".into(), groups: vec!["system:authenticated".into()], ..Default::default() };
    let (code, refusal) = Connection::of(&cluster, joe).await.send("POST", WHOAMI, &as_jane, &json!({})).await;
    expect![[r#"403 "users \"jane\" is forbidden: User \"joe\" cannot impersonate resource \"users\" in API group \"\" at the cluster scope""#]]
        .assert_eq(&format!("{code} {}", refusal["message"]));
}
