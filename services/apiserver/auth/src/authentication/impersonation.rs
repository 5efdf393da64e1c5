//! Acting as another user (`kubectl --as`): what the headers ask for, and what the real user must be allowed for that. Pure.

use std::collections::BTreeMap;

use apiserver_request::{
    RequestContext,
    percent::percent_decoded,
    status_error::{Result, StatusError},
    user::{AUTHENTICATED, SERVICE_ACCOUNTS, UNAUTHENTICATED},
};
use http::{HeaderMap, HeaderName};
use objects::validate;
use proto::k8s::meta::v1::{Status, StatusDetails};

use crate::attributes::Attributes;

const PREFIX: &str = "impersonate-";
const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";

/// The user that a request wants to be.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Impersonation {
    user: String,
    groups: Vec<String>,
    uid: String,
    extra: BTreeMap<String, Vec<String>>,
}

impl Impersonation {
    /// Removes the headers and reads them; `None` without any.
    ///
    /// # Errors
    /// 400 if they name no user, or are none that Kubernetes knows.
    pub fn take(headers: &mut HeaderMap) -> Result<Option<Self>> {
        let names: Vec<HeaderName> = headers.keys().filter(|name| name.as_str().starts_with(PREFIX)).cloned().collect();
        if names.is_empty() {
            return Ok(None);
        }
        let mut wanted = Self::default();
        for name in names {
            let values =
                headers.get_all(&name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
            let mut values: Vec<String> = values.collect();
            match name.as_str() {
                USER => wanted.user = values.swap_remove(0),
                UID => wanted.uid = values.swap_remove(0),
                GROUP => wanted.groups = values,
                other => {
                    let Some(key) = other.strip_prefix(EXTRA).filter(|key| !key.is_empty()) else {
                        return Err(StatusError::bad_request(format!("the header {other} is not supported")));
                    };
                    // Headers cannot have all letters of a key: the others are escaped.
                    let key = percent_decoded(key).unwrap_or_else(|| key.to_owned());
                    wanted.extra.entry(key).or_default().extend(values);
                }
            }
            headers.remove(&name);
        }
        if wanted.user.is_empty() {
            return Err(StatusError::bad_request("Impersonate-User must specify the user to impersonate"));
        }
        Ok(Some(wanted))
    }

    /// What the real user must be allowed with the verb `impersonate`.
    pub fn attributes(&self) -> Vec<Attributes<'_>> {
        let of = |group, resource, subresource, namespace, name| Attributes {
            verb: "impersonate",
            group,
            version: "",
            resource,
            subresource,
            namespace,
            name,
            fields: None,
            labels: None,
        };
        let mut all = vec![match service_account(&self.user) {
            Some((namespace, name)) => of("", "serviceaccounts", "", namespace, name),
            None => of("", "users", "", "", self.user.as_str()),
        }];
        all.extend(self.groups.iter().map(|group| of("", "groups", "", "", group.as_str())));
        for (key, values) in &self.extra {
            let of_key = values.iter().map(|text| of("authentication.k8s.io", "userextras", key, "", text.as_str()));
            all.extend(of_key);
        }
        if !self.uid.is_empty() {
            all.push(of("authentication.k8s.io", "uids", "", "", self.uid.as_str()));
        }
        all
    }

    pub fn into_context(self) -> RequestContext {
        let Self { user, mut groups, uid, extra } = self;
        if groups.is_empty()
            && let Some((namespace, _)) = service_account(&user)
        {
            groups = vec![SERVICE_ACCOUNTS.to_owned(), format!("{SERVICE_ACCOUNTS}:{namespace}")];
        }
        let is_known =
            |groups: &[String]| groups.iter().any(|group| group == AUTHENTICATED || group == UNAUTHENTICATED);
        if user == RequestContext::anonymous().user {
            if !groups.iter().any(|group| group == UNAUTHENTICATED) {
                groups.push(UNAUTHENTICATED.to_owned());
            }
        } else if !is_known(&groups) {
            groups.push(AUTHENTICATED.to_owned());
        }
        RequestContext { user, groups, uid, extra }
    }
}

/// 403, with the words and details of Kubernetes' `ForbiddenStatusError`.
pub(crate) fn forbidden(user: &RequestContext, attributes: &Attributes<'_>) -> StatusError {
    let Attributes { verb, group, resource, subresource, namespace, name, .. } = attributes;
    let [name_of, group_of, kind] = [*name, *group, *resource].map(str::to_owned);
    let details = Some(StatusDetails { name: name_of, group: group_of, kind, ..StatusDetails::default() });
    let resource = if subresource.is_empty() { (*resource).to_owned() } else { format!("{resource}/{subresource}") };
    let qualified = if group.is_empty() { resource.clone() } else { format!("{resource}.{group}") };
    let scope = if namespace.is_empty() {
        "at the cluster scope".to_owned()
    } else {
        format!("in the namespace {namespace:?}")
    };
    let message = format!(
        "{qualified} {name:?} is forbidden: User {:?} cannot {verb} resource {resource:?} in API group {group:?} {scope}",
        user.user
    );
    StatusError::from_status(Status { details, ..StatusError::new(403, "Forbidden", message).into_status() })
}

/// Namespace and name of a service account; `None` for other users.
fn service_account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    let is_valid = validate::dns_label(namespace).is_empty() && validate::dns_subdomain(name).is_empty();
    is_valid.then_some((namespace, name))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn taken(lines: &[(&'static str, &'static str)]) -> Result<Option<Impersonation>> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        let taken = Impersonation::take(&mut headers);
        assert!(taken.is_err() || headers.keys().all(|name| name == "accept"), "{headers:?}");
        taken
    }

    fn check(lines: &[(&'static str, &'static str)], expected: Expect) {
        let wanted = taken(lines).unwrap().unwrap();
        let mut text = String::new();
        for Attributes { group, resource, subresource, namespace, name, .. } in wanted.attributes() {
            text.push_str(&format!("may impersonate {group}/{resource}/{subresource} {namespace}/{name}\n"));
        }
        let RequestContext { user, groups, uid, extra } = wanted.into_context();
        expected.assert_eq(&format!("{text}{user} {groups:?} {uid:?} {extra:?}\n"));
    }

    #[test]
    fn each_part_of_the_other_user_needs_a_right() {
        check(
            &[
                ("impersonate-user", "jane"),
                ("impersonate-group", "devs"),
                ("impersonate-group", "system:masters"),
                ("impersonate-uid", "7"),
                ("impersonate-extra-example.com%2fscope", "read"),
            ],
            expect![[r#"
                may impersonate /users/ /jane
                may impersonate /groups/ /devs
                may impersonate /groups/ /system:masters
                may impersonate authentication.k8s.io/userextras/example.com/scope /read
                may impersonate authentication.k8s.io/uids/ /7
                jane ["devs", "system:masters", "system:authenticated"] "7" {"example.com/scope": ["read"]}
            "#]],
        );
    }

    #[test]
    fn a_service_account_is_in_the_groups_of_its_namespace() {
        check(
            &[("impersonate-user", "system:serviceaccount:shop:web")],
            expect![[r#"
                may impersonate /serviceaccounts/ shop/web
                system:serviceaccount:shop:web ["system:serviceaccounts", "system:serviceaccounts:shop", "system:authenticated"] "" {}
            "#]],
        );
        let anonymous = taken(&[("impersonate-user", "system:anonymous")]).unwrap().unwrap().into_context();
        assert_eq!(anonymous, RequestContext::anonymous());
    }

    #[test]
    fn headers_without_a_user_are_refused() {
        assert_eq!(taken(&[("accept", "*/*")]), Ok(None));
        for name in ["impersonate-group", "impersonate-uid", "impersonate-extra-a", "impersonate-other"] {
            assert_eq!(taken(&[(name, "x")]).unwrap_err().code(), 400, "{name}");
        }
        assert_eq!(taken(&[("impersonate-user", "")]).unwrap_err().code(), 400);
    }
}
