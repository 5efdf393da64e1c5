//! The signatures of the ConfigMap `cluster-info`. Pure.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Secret},
};
use ring::hmac;

use crate::tokens::{BOOTSTRAP_PREFIX, BOOTSTRAP_TOKEN, Expiration};

/// What is signed.
pub const KUBECONFIG: &str = "kubeconfig";
/// A signature's key in the ConfigMap, before the token's ID.
const SIGNATURE: &str = "jws-kubeconfig-";
const RETRY: SignedDuration = SignedDuration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub cluster_info: Arc<ConfigMap>,
    /// Absent if they could not be read.
    pub tokens: Option<Vec<Arc<Secret>>>,
    pub now: Timestamp,
}

/// Adds the signatures of new tokens, and removes those of tokens that are gone.
pub fn plan(Snapshot { cluster_info, tokens, now }: &Snapshot) -> Vec<Action> {
    let Some(content) = cluster_info.data.get(KUBECONFIG) else { return Vec::new() };
    let Some(tokens) = tokens else { return vec![Action::WakeAt(later(*now, RETRY))] };
    let mut data: BTreeMap<String, String> = cluster_info
        .data
        .iter()
        .filter(|(key, _)| !key.starts_with(SIGNATURE))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    let mut next_end = None;
    for token in tokens {
        let Some((id, secret)) = signing_token(token) else { continue };
        match Expiration::of(token) {
            Expiration::Never => {}
            Expiration::At(end) if end > *now => next_end = Some(next_end.map_or(end, |next: Timestamp| next.min(end))),
            Expiration::At(_) | Expiration::Unreadable => continue,
        }
        data.insert(format!("{SIGNATURE}{id}"), signature(content, id, secret));
    }
    let mut actions: Vec<Action> = next_end.map(Action::WakeAt).into_iter().collect();
    if data != cluster_info.data {
        actions.push(Action::update(&ConfigMap { data, ..ConfigMap::clone(cluster_info) }).remark("signatures"));
    }
    actions
}

/// The ID and the secret of a token that may sign.
fn signing_token(token: &Secret) -> Option<(&str, &[u8])> {
    let value = |key: &str| token.data.get(key).map(Vec::as_slice).filter(|value| !value.is_empty());
    let id = token.meta().name.strip_prefix(BOOTSTRAP_PREFIX)?;
    let may_sign = token.r#type == BOOTSTRAP_TOKEN
        && !objects::meta::is_deleting(token.meta())
        && value("token-id") == Some(id.as_bytes())
        && value("usage-bootstrap-signing") == Some(b"true");
    Some((id, value("token-secret")?)).filter(|_| may_sign)
}

/// A JSON Web Signature without its content, which is in the ConfigMap already (RFC 7515, appendix F).
fn signature(content: &str, id: &str, secret: &[u8]) -> String {
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let header = encode(serde_json::json!({ "alg": "HS256", "kid": id }).to_string().as_bytes());
    let signed = format!("{header}.{}", encode(content.as_bytes()));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), signed.as_bytes());
    format!("{header}..{}", encode(tag.as_ref()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{FakeObjects, acting, check, named, now, settles};

    const CONTENT: &str = "clusters: []";

    /// The value was computed with Python's `hmac`.
    #[test]
    fn signatures_are_those_that_kubeadm_expects() {
        assert_eq!(
            signature(CONTENT, "abcdef", b"0123456789abcdef"),
            "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..MeH_iDsiCRz6cFM8PtB6XwPm0y7iSVJIq2s7jQviAHY"
        );
    }

    fn token(id: &str, changed: &[(&str, &str)]) -> Arc<Secret> {
        let data = [("token-id", id), ("token-secret", "0123456789abcdef"), ("usage-bootstrap-signing", "true")];
        let data = data.iter().chain(changed).map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec()));
        let name = format!("{BOOTSTRAP_PREFIX}{id}");
        Arc::new(Secret { r#type: BOOTSTRAP_TOKEN.into(), data: data.collect(), ..named(&name) })
    }

    fn cluster_info(more: &[&str]) -> ConfigMap {
        let signatures = more.iter().map(|id| (format!("{SIGNATURE}{id}"), "old".to_owned()));
        let data = [(KUBECONFIG.to_owned(), CONTENT.to_owned()), ("note".to_owned(), "mine".to_owned())];
        ConfigMap { data: data.into_iter().chain(signatures).collect(), ..named("cluster-info") }
    }

    #[test]
    fn valid_tokens_sign_and_signatures_of_others_go() {
        let tokens = vec![
            token("aaaaaa", &[("expiration", "1970-01-12T13:46:41Z")]),
            token("bbbbbb", &[("expiration", "1970-01-12T13:46:39Z")]),
            token("cccccc", &[("expiration", "tomorrow")]),
            token("dddddd", &[("usage-bootstrap-signing", "false")]),
            token("eeeeee", &[("token-id", "ffffff")]),
            token("gggggg", &[]),
        ];
        let mut fake_objects = FakeObjects::default().with([cluster_info(&["bbbbbb", "gggggg"])]);
        let observe = |fake_objects: &FakeObjects| Snapshot {
            cluster_info: fake_objects.get("cluster-info").unwrap(),
            tokens: Some(tokens.clone()),
            now: now(),
        };
        check(
            plan(&observe(&fake_objects)),
            expect![[r#"
                wake at 1970-01-12T13:46:41Z
                update configmap/cluster-info signatures
            "#]],
        );
        settles(&mut fake_objects, 2, |fake_objects| plan(&observe(fake_objects)), &[acting::<ConfigMap>]);
        let signed = fake_objects.get::<ConfigMap>("cluster-info").unwrap();
        let keys: Vec<&str> = signed.data.keys().map(String::as_str).collect();
        assert_eq!(keys, ["jws-kubeconfig-aaaaaa", "jws-kubeconfig-gggggg", "kubeconfig", "note"]);
        assert_ne!(signed.data["jws-kubeconfig-gggggg"], "old");
    }

    #[test]
    fn signatures_stay_while_the_tokens_cannot_be_read() {
        let cluster_info = Arc::new(cluster_info(&["aaaaaa"]));
        check(plan(&Snapshot { cluster_info, tokens: None, now: now() }), expect![["wake at 1970-01-12T13:46:45Z\n"]]);
    }
}
