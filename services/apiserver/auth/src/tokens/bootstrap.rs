//! Bootstrap tokens, with which a machine asks for its first certificate: `id.secret`, kept in Secrets
//! `kube-system/bootstrap-token-ID`. Pure.

use std::collections::BTreeSet;

use apiserver_request::{RequestContext, user::AUTHENTICATED};
use jiff::Timestamp;
use objects::secret_type;
use proto::{Kind, k8s::core::v1::Secret};

use super::same_text;

pub(crate) const NAMESPACE: &str = "kube-system";
const GROUP: &str = "system:bootstrappers";
const ID_LENGTH: usize = 6;
const SECRET_LENGTH: usize = 16;
/// Letters of a group's name after "system:bootstrappers:".
const GROUP_LENGTH_MAX: usize = 256;

/// A token as its bearer sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BootstrapToken<'a> {
    id: &'a str,
    secret: &'a str,
}

impl<'a> BootstrapToken<'a> {
    /// `None` for a text of another form.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (id, secret) = text.split_once('.')?;
        let is_of = |text: &str, length| {
            text.len() == length && text.bytes().all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit())
        };
        (is_of(id, ID_LENGTH) && is_of(secret, SECRET_LENGTH)).then_some(Self { id, secret })
    }

    /// The name of the Secret that has to hold it.
    pub fn secret_name(&self) -> String {
        format!("bootstrap-token-{}", self.id)
    }

    /// Whose token it is.
    ///
    /// # Errors
    /// Why the Secret does not accept it.
    pub fn user(&self, kept: &Secret, now: Timestamp) -> Result<RequestContext, &'static str> {
        let text = |key: &str| kept.data.get(key).and_then(|value| std::str::from_utf8(value).ok()).unwrap_or_default();
        let is_expired = || match text("expiration") {
            "" => false,
            // A time that cannot be read has passed.
            expires => !expires.parse().is_ok_and(|expires: Timestamp| now < expires),
        };
        if kept.r#type != secret_type::BOOTSTRAP_TOKEN || kept.meta().deletion_timestamp.is_some() {
            return Err("the bootstrap token was deleted: create a new one");
        }
        if text("token-id") != self.id || !same_text(text("token-secret"), self.secret) {
            return Err("the bootstrap token's secret is incorrect");
        }
        if is_expired() {
            return Err("the bootstrap token has expired: create a new one");
        }
        if text("usage-bootstrap-authentication") != "true" {
            return Err(
                "the bootstrap token is not enabled for authentication: set usage-bootstrap-authentication in its \
                 Secret",
            );
        }
        let mut groups = BTreeSet::from([GROUP]);
        for group in text("auth-extra-groups").split(',').filter(|group| !group.is_empty()) {
            if !is_group(group) {
                return Err(
                    "each group listed in auth-extra-groups in the bootstrap token's Secret must begin with system:bootstrappers:",
                );
            }
            groups.insert(group);
        }
        let groups = groups.into_iter().chain([AUTHENTICATED]).map(str::to_owned).collect();
        Ok(RequestContext { user: format!("system:bootstrap:{}", self.id), groups, ..RequestContext::default() })
    }
}

/// Whether a token may make its bearer a member of this group.
fn is_group(group: &str) -> bool {
    let name = group.strip_prefix(GROUP).and_then(|name| name.strip_prefix(':')).unwrap_or_default();
    let is_letter = |letter: u8| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    name.len() <= GROUP_LENGTH_MAX
        && name.bytes().all(|letter| is_letter(letter) || matches!(letter, b':' | b'-'))
        && name.bytes().last().is_some_and(is_letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(changed: &[(&str, &str)]) -> Secret {
        let data = [
            ("token-id", "abcdef"),
            ("token-secret", "0123456789abcdef"),
            ("usage-bootstrap-authentication", "true"),
            ("expiration", "2026-01-02T00:00:00Z"),
        ];
        let data = data.iter().chain(changed).map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec()));
        Secret { r#type: secret_type::BOOTSTRAP_TOKEN.into(), data: data.collect(), ..Secret::default() }
    }

    #[test]
    fn a_machine_logs_in_with_the_groups_of_its_token() {
        let now = "2026-01-01T00:00:00Z".parse().unwrap();
        let token = BootstrapToken::parse("abcdef.0123456789abcdef").unwrap();
        let user = |changed: &[(&str, &str)]| token.user(&kept(changed), now);
        let nodes = user(&[("auth-extra-groups", "system:bootstrappers:nodes")]).unwrap();
        assert_eq!(nodes.user, "system:bootstrap:abcdef");
        assert_eq!(nodes.groups, ["system:bootstrappers", "system:bootstrappers:nodes", "system:authenticated"]);

        for wrong in [
            ("token-secret", "0123456789abcdeg"),
            ("token-id", "abcdeg"),
            ("usage-bootstrap-authentication", "yes"),
            ("expiration", "2025-12-31T23:59:59Z"),
            ("expiration", "tomorrow"),
            ("auth-extra-groups", "system:masters"),
            ("auth-extra-groups", "system:bootstrappers:"),
        ] {
            assert!(user(&[wrong]).is_err(), "{wrong:?}");
        }
        assert!(token.user(&Secret { r#type: "Opaque".into(), ..kept(&[]) }, now).is_err());
    }

    #[test]
    fn other_texts_are_no_bootstrap_tokens() {
        for text in ["", "abcdef", "abcdef.0123456789abcde", "ABCDEF.0123456789abcdef", "abcdef.0123456789abcdef.x"] {
            assert_eq!(BootstrapToken::parse(text), None, "{text}");
        }
    }

    #[test]
    fn damaged_tokens_log_nobody_in_and_damaged_secrets_give_no_other_groups() {
        const TOKEN: &str = "abcdef.0123456789abcdef";
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        fuzzing::fuzz(&[TOKEN], &[".", "/", "A", "\u{e9}"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let is_accepted = BootstrapToken::parse(&text).is_some_and(|token| token.user(&kept(&[]), now).is_ok());
            assert_eq!(is_accepted, text == TOKEN);
            is_accepted
        });

        let token = BootstrapToken::parse(TOKEN).unwrap();
        let sample = "2026-01-02T00:00:00Z system:bootstrappers:nodes,system:bootstrappers:rack-1";
        fuzzing::fuzz(&[sample], &[",", ":", ",system:masters", "+25:00", "[UTC]", "\u{e9}"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let (expiration, groups) = text.split_once(' ').unwrap_or_default();
            let secret = kept(&[("expiration", expiration), ("auth-extra-groups", groups)]);
            let Ok(user) = token.user(&secret, now) else { return false };
            assert!(user.groups.iter().all(|group| group.starts_with(GROUP) || group == AUTHENTICATED));
            true
        });
    }
}
