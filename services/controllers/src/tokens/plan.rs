//! What becomes of one Secret. Pure.

use std::sync::Arc;

use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{annotation, meta::is_deleting, secret_type};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::core::v1::{Secret, ServiceAccount},
};

use crate::time::instant;

const TOKEN: &str = "token";
const EXPIRATION: &str = "expiration";
/// A Secret may be applied shortly before its account.
const ACCOUNT_GRACE: SignedDuration = SignedDuration::from_secs(10);
const RETRY: SignedDuration = SignedDuration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Absent if it could not be read.
    pub secret: Option<Arc<Secret>>,
    /// The account that it names.
    pub account: Option<Arc<ServiceAccount>>,
    pub now: Timestamp,
}

pub fn plan(Snapshot { secret, account, now }: &Snapshot) -> Vec<Action> {
    let Some(secret) = secret else { return vec![Action::WakeAt(later(*now, RETRY))] };
    match secret.r#type.as_str() {
        _ if is_deleting(secret.meta()) => Vec::new(),
        secret_type::SERVICE_ACCOUNT_TOKEN => {
            plan_account_token(secret, account.as_deref(), *now).into_iter().collect()
        }
        secret_type::BOOTSTRAP_TOKEN => plan_bootstrap_token(secret, *now).into_iter().collect(),
        _ => Vec::new(),
    }
}

pub fn remove_reference(account: &ServiceAccount, token: &str) -> Action {
    let mut updated = account.clone();
    updated.secrets.retain(|secret| secret.name != token);
    Action::update(&updated)
}

fn plan_account_token(secret: &Secret, account: Option<&ServiceAccount>, now: Timestamp) -> Option<Action> {
    let uid = secret.meta().annotations.get(annotation::SERVICE_ACCOUNT_UID).map(String::as_str).unwrap_or_default();
    if let Some(account) = account.filter(|account| uid.is_empty() || uid == account.meta().uid) {
        let is_complete = uid == account.meta().uid && secret.data.contains_key(TOKEN);
        // The apiserver fills in what is missing.
        return (!is_complete).then(|| Action::update(secret).remark("token"));
    }
    let created = secret.meta().creation_timestamp.as_ref().map_or(Timestamp::MIN, instant);
    let end = later(created, ACCOUNT_GRACE);
    if uid.is_empty() && end > now { Some(Action::WakeAt(end)) } else { Some(Action::delete(secret)) }
}

fn plan_bootstrap_token(secret: &Secret, now: Timestamp) -> Option<Action> {
    match Expiration::of(secret) {
        Expiration::Never => None,
        Expiration::At(end) if end > now => Some(Action::WakeAt(end)),
        Expiration::At(_) | Expiration::Unreadable => Some(Action::delete(secret)),
    }
}

/// When a bootstrap token expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiration {
    Never,
    At(Timestamp),
    /// What is no time has passed.
    Unreadable,
}

impl Expiration {
    pub fn of(token: &Secret) -> Self {
        match token.data.get(EXPIRATION).filter(|expiration| !expiration.is_empty()) {
            None => Self::Never,
            Some(expiration) => {
                let end = std::str::from_utf8(expiration).ok().and_then(|text| text.parse().ok());
                end.map_or(Self::Unreadable, Self::At)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{ago, check, named, now};

    fn secret(kind: &str, age: i64, annotations: &[(&str, &str)], data: &[(&str, &str)]) -> Secret {
        let mut secret: Secret = named("s");
        secret.r#type = kind.into();
        secret.meta_mut().creation_timestamp = Some(ago(age));
        secret.meta_mut().annotations = crate::testing::labels(annotations);
        secret.data = data.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec())).collect();
        secret
    }

    fn planned(secret: &Secret, has_account: bool) -> Vec<Action> {
        let account = has_account.then(|| Arc::new(named("builder")));
        plan(&Snapshot { secret: Some(Arc::new(secret.clone())), account, now: now() })
    }

    #[test]
    fn a_secret_gets_its_token_once_its_account_exists() {
        let name = (annotation::SERVICE_ACCOUNT_NAME, "builder");
        let early = secret(secret_type::SERVICE_ACCOUNT_TOKEN, 4, &[name], &[]);
        check(planned(&early, false), expect![["wake at 1970-01-12T13:46:46Z\n"]]);
        check(planned(&early, true), expect![["update secret/s token\n"]]);
        let complete = secret(
            secret_type::SERVICE_ACCOUNT_TOKEN,
            4,
            &[name, (annotation::SERVICE_ACCOUNT_UID, "builder-uid")],
            &[(TOKEN, "t")],
        );
        check(planned(&complete, true), expect![""]);
    }

    #[test]
    fn a_token_goes_with_its_account() {
        let name = (annotation::SERVICE_ACCOUNT_NAME, "builder");
        let complete = secret(
            secret_type::SERVICE_ACCOUNT_TOKEN,
            4,
            &[name, (annotation::SERVICE_ACCOUNT_UID, "builder-uid")],
            &[(TOKEN, "t")],
        );
        check(planned(&complete, false), expect![["delete secret/s\n"]]);
        // An account of the same name is not the same account.
        let earlier = secret(
            secret_type::SERVICE_ACCOUNT_TOKEN,
            4,
            &[name, (annotation::SERVICE_ACCOUNT_UID, "other")],
            &[(TOKEN, "t")],
        );
        check(planned(&earlier, true), expect![["delete secret/s\n"]]);
        check(
            planned(&secret(secret_type::SERVICE_ACCOUNT_TOKEN, 10, &[name], &[]), false),
            expect![["delete secret/s\n"]],
        );
        // The annotation alone makes no token.
        check(planned(&secret("Opaque", 60, &[name], &[]), false), expect![""]);
    }

    #[test]
    fn account_keeps_its_other_references() {
        let reference =
            |name: &&str| proto::k8s::core::v1::ObjectReference { name: (*name).into(), ..Default::default() };
        let listing =
            |names: &[&str]| ServiceAccount { secrets: names.iter().map(reference).collect(), ..named("builder") };
        assert_eq!(remove_reference(&listing(&["old", "new"]), "old"), Action::update(&listing(&["new"])));
    }

    #[test]
    fn a_bootstrap_token_goes_when_it_expires() {
        let until = |expiration| secret(secret_type::BOOTSTRAP_TOKEN, 60, &[], &[(EXPIRATION, expiration)]);
        check(planned(&until("1970-01-12T13:46:41Z"), false), expect![["wake at 1970-01-12T13:46:41Z\n"]]);
        check(planned(&until("1970-01-12T14:46:40+01:00"), false), expect![["delete secret/s\n"]]);
        check(planned(&until("tomorrow"), false), expect![["delete secret/s\n"]]);
        check(planned(&secret(secret_type::BOOTSTRAP_TOKEN, 60, &[], &[]), false), expect![""]);
    }
}
