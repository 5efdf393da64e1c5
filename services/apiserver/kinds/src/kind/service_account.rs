//! ServiceAccounts: of the secrets that they refer to, only the names are kept.

use objects::annotation::ENFORCE_MOUNTABLE_SECRETS;
use proto::k8s::{
    core::v1::{ObjectReference, ServiceAccount},
    meta::v1::Time,
};

use crate::Strategy;

pub(super) struct ServiceAccounts;

impl Strategy for ServiceAccounts {
    type Object = ServiceAccount;

    fn prepare_create(&self, account: &mut ServiceAccount, _now: Time) {
        keep_names(account);
    }

    fn prepare_update(&self, new: &mut ServiceAccount, _old: &ServiceAccount) {
        keep_names(new);
    }

    fn warnings(&self, new: &ServiceAccount, old: Option<&ServiceAccount>) -> Vec<String> {
        let has_it =
            |account: &ServiceAccount| proto::Kind::meta(account).annotations.contains_key(ENFORCE_MOUNTABLE_SECRETS);
        if !has_it(new) || old.is_some_and(has_it) {
            return Vec::new();
        }
        let advice = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets";
        vec![format!("metadata.annotations[{ENFORCE_MOUNTABLE_SECRETS}]: {advice}")]
    }
}

fn keep_names(account: &mut ServiceAccount) {
    for secret in &mut account.secrets {
        *secret = ObjectReference { name: std::mem::take(&mut secret.name), ..ObjectReference::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_referred_to_by_name_alone() {
        let secret = ObjectReference { name: "token".into(), namespace: "other".into(), ..Default::default() };
        let mut account = ServiceAccount { secrets: vec![secret], ..Default::default() };
        ServiceAccounts.prepare_create(&mut account, Time::default());
        assert_eq!(account.secrets, [ObjectReference { name: "token".into(), ..Default::default() }]);
    }
}
