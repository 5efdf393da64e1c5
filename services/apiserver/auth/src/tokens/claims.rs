//! What a service-account token says: the claims of tokens that are bound to objects, and of the older ones that are kept in
//! Secrets. Pure.

use apiserver_request::{
    RequestContext,
    status_error::{Result, unauthorized},
    user::{AUTHENTICATED, SERVICE_ACCOUNTS},
};
use serde::{Deserialize, Serialize};

/// The issuer in tokens of Secrets.
pub(crate) const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";
/// Clocks of masters may differ by this much. Also how long the token of a deleted object stays valid after its grace period.
pub(crate) const LEEWAY_SECONDS: i64 = 60;

const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";
const POD_NAME: &str = "authentication.kubernetes.io/pod-name";
const POD_UID: &str = "authentication.kubernetes.io/pod-uid";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";
const NODE_UID: &str = "authentication.kubernetes.io/node-uid";

/// The claims of a token from a TokenRequest. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    pub aud: Vec<String>,
    pub exp: i64,
    pub iat: i64,
    pub iss: String,
    #[serde(default)]
    pub jti: String,
    #[serde(rename = "kubernetes.io")]
    pub kubernetes: Binding,
    pub nbf: i64,
    pub sub: String,
}

/// The account of a token, and the object with which it ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    pub namespace: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Reference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<Reference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Reference>,
    pub serviceaccount: Reference,
    /// When the token should have been replaced by a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnafter: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub uid: String,
}

/// The claims of a token in a Secret. It does not expire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LegacyClaims {
    pub iss: String,
    #[serde(rename = "kubernetes.io/serviceaccount/namespace")]
    pub namespace: String,
    #[serde(rename = "kubernetes.io/serviceaccount/secret.name")]
    pub secret: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.name")]
    pub account: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.uid")]
    pub account_uid: String,
    pub sub: String,
}

/// "system:serviceaccount:NAMESPACE:NAME"
pub fn account_user(namespace: &str, name: &str) -> String {
    format!("system:serviceaccount:{namespace}:{name}")
}

/// A service account as a user.
pub(crate) fn account_context(namespace: &str, name: &str, uid: &str) -> RequestContext {
    let groups = [SERVICE_ACCOUNTS.to_owned(), format!("{SERVICE_ACCOUNTS}:{namespace}"), AUTHENTICATED.to_owned()];
    RequestContext {
        user: account_user(namespace, name),
        groups: groups.into(),
        uid: uid.to_owned(),
        ..RequestContext::default()
    }
}

impl Claims {
    /// # Errors
    /// 401 if the token is not valid at this time.
    pub(crate) fn check_times(&self, now: i64) -> Result<()> {
        if now.saturating_sub(LEEWAY_SECONDS) > self.exp {
            return Err(unauthorized("the token has expired: request a new one"));
        }
        // A pod cannot ask for another token when the clock is set back, and this one ends with the pod anyway.
        if self.kubernetes.pod.is_none() && now.saturating_add(LEEWAY_SECONDS) < self.nbf.max(self.iat) {
            let why = "the token is not valid yet: check the clocks on the masters";
            return Err(unauthorized(why));
        }
        Ok(())
    }

    /// The account as a user, with what is known of its pod.
    pub fn context(&self) -> RequestContext {
        let Binding { namespace, serviceaccount, pod, node, .. } = &self.kubernetes;
        let mut context = account_context(namespace, &serviceaccount.name, &serviceaccount.uid);
        let credential = Some(format!("JTI={}", self.jti)).filter(|_| !self.jti.is_empty());
        let (pod, node) = (pod.clone().unwrap_or_default(), node.clone().unwrap_or_default());
        let known = [
            (CREDENTIAL_ID, credential.unwrap_or_default()),
            (POD_NAME, pod.name),
            (POD_UID, pod.uid),
            (NODE_NAME, node.name),
            (NODE_UID, node.uid),
        ];
        let known = known.into_iter().filter(|(_, value)| !value.is_empty());
        context.extra = known.map(|(key, value)| (key.to_owned(), vec![value])).collect();
        context
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn claims() -> Claims {
        let reference = |name: &str| Reference { name: name.into(), uid: format!("{name}-uid") };
        Claims {
            aud: vec!["api".into()],
            exp: 4600,
            iat: 1000,
            iss: "https://issuer".into(),
            jti: "1-2-3".into(),
            kubernetes: Binding {
                namespace: "shop".into(),
                pod: Some(reference("web-1")),
                node: Some(Reference { name: "n1".into(), uid: String::new() }),
                serviceaccount: reference("web"),
                ..Binding::default()
            },
            nbf: 1000,
            sub: "system:serviceaccount:shop:web".into(),
        }
    }

    #[test]
    fn a_token_is_written_as_kubernetes_writes_it() {
        expect![[r#"{"aud":["api"],"exp":4600,"iat":1000,"iss":"https://issuer","jti":"1-2-3","kubernetes.io":{"namespace":"shop","node":{"name":"n1"},"pod":{"name":"web-1","uid":"web-1-uid"},"serviceaccount":{"name":"web","uid":"web-uid"}},"nbf":1000,"sub":"system:serviceaccount:shop:web"}"#]]
            .assert_eq(&serde_json::to_string(&claims()).unwrap());
    }

    #[test]
    fn the_user_of_a_token_is_its_account_with_pod_and_node() {
        let context = claims().context();
        assert_eq!((context.user.as_str(), context.uid.as_str()), ("system:serviceaccount:shop:web", "web-uid"));
        assert_eq!(context.groups, ["system:serviceaccounts", "system:serviceaccounts:shop", "system:authenticated"]);
        let extra: Vec<String> =
            context.extra.iter().map(|(key, values)| format!("{}={}\n", &key[29..], values.join(","))).collect();
        expect![[r#"
            credential-id=JTI=1-2-3
            node-name=n1
            pod-name=web-1
            pod-uid=web-1-uid
        "#]]
        .assert_eq(&extra.concat());
    }

    #[test]
    fn a_token_is_valid_from_its_issue_to_its_end_with_a_minute_for_clocks() {
        assert!(claims().check_times(0).is_ok(), "a pod's token from a clock that was ahead");
        let mut claims = claims();
        claims.kubernetes.pod = None;
        let is_valid = |now| claims.check_times(now).is_ok();
        assert_eq!([939, 940, 4660, 4661].map(is_valid), [false, true, true, false]);
        assert!(!is_valid(i64::MIN) && !is_valid(i64::MAX));
    }

    #[test]
    fn damaged_claims_are_refused_or_name_a_service_account() {
        let words = [r#""secret":{"name":"s"},"#, r#""warnafter":1,"#, r#""pod":null,"#, "\\u0000", ":"];
        fuzzing::fuzz(&[serde_json::to_vec(&claims()).unwrap()], &words, |bytes| {
            let Ok(read) = serde_json::from_slice::<Claims>(bytes) else { return false };
            assert!(read.context().user.starts_with("system:serviceaccount:"));
            read.check_times(2000).is_ok()
        });
    }
}
