//! `stay expose --basic-auth`: the Secret with the password's hash, and the filter that refers to it.

use anyhow::{Context as _, anyhow, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use proto::forestay::api::v1::patch_request::Type;
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::{Value, json};

use super::{Expose, route::existing};
use crate::{
    flags::DryRun,
    manifest::Manifest,
    output::{ResourceObject, Streams},
    session::{Session, write_options},
    verb::create::Created,
};

const BCRYPT_COST: u32 = 10;
/// bcrypt ignores the rest.
const PASSWORD_BYTES_MAX: usize = 72;
const GENERATED_LENGTH: usize = 20;

/// Parses the value of `--basic-auth`.
pub fn user_name(text: &str) -> anyhow::Result<String> {
    ensure!(
        !text.is_empty() && !text.contains(|c: char| c.is_control() || ":#".contains(c)),
        "give only a user name, without ':' or '#'; to choose the password, use --password-stdin"
    );
    Ok(text.to_owned())
}

fn secret_name(route: &str) -> String {
    format!("{route}-basic-auth")
}

pub fn filter(route: &str) -> Value {
    json!({"type": "ExtensionRef", "extensionRef": {"group": "forestay.dev", "kind": "BasicAuth", "name": secret_name(route)}})
}

/// The rules of an existing route, each with the filter of the `wanted` route, if that has one.
pub fn protected_rules(found: &Value, wanted: &Value) -> anyhow::Result<Value> {
    let mut rules = found["spec"]["rules"].clone();
    let Some(filter) = wanted.pointer("/spec/rules/0/filters/0") else { return Ok(rules) };
    for rule in rules.as_array_mut().into_iter().flatten() {
        let mut filters = rule["filters"].as_array().cloned().unwrap_or_default();
        match filters.iter().find(|own| own["extensionRef"]["kind"] == "BasicAuth") {
            Some(own) => ensure!(
                own == filter,
                "the route already reads its users from the Secret {}: add the user there",
                own["extensionRef"]["name"]
            ),
            None => filters.push(filter.clone()),
        }
        rule["filters"] = filters.into();
    }
    Ok(rules)
}

impl Expose {
    /// Adds the user to the route's Secret. An existing user's password changes only with `--password-stdin`.
    pub(super) async fn write_login(
        &self,
        user: &str,
        route: &Manifest,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let value = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret_name(&route.name)}});
        let mut secret = Manifest { namespace: route.namespace.clone(), ..Manifest::generated(value, session)? };
        secret.value["metadata"]["namespace"] = route.namespace.as_str().into();
        let dry_run = self.flags.write_flags.dry_run;
        let found = existing(&secret, session).await?.filter(|_| dry_run != DryRun::Client);
        let stored = found.as_ref().map(ResourceObject::value).transpose()?.unwrap_or_default();
        let file = String::from_utf8(STANDARD.decode(stored["data"]["auth"].as_str().unwrap_or_default())?);
        let file = file.with_context(|| format!("the key auth of secret/{} is not an htpasswd file", secret.name))?;
        let (own, others): (Vec<&str>, Vec<&str>) = file.lines().partition(|line| line.split(':').next() == Some(user));
        let exists = found.is_some();
        if let Some(found) = found.filter(|_| !own.is_empty() && !self.password_stdin) {
            return self.flags.print(&Created { found, declared: secret.value }, "unchanged", true, streams);
        }

        let password = self.password()?;
        let hash =
            bcrypt::hash(&password, BCRYPT_COST).map_err(|error| anyhow!("cannot hash the password: {error}"))?;
        secret.value["data"] = json!({"auth": STANDARD.encode(format!("{user}:{hash}\n{}", others.join("\n")))});
        if exists {
            let version = &stored["metadata"]["resourceVersion"];
            let patch = json!({"metadata": {"resourceVersion": version}, "data": secret.value["data"]}).to_string();
            let options = write_options(dry_run, &self.flags.write_flags.field_manager);
            let object = session.patch(secret.target(), Type::Merge, patch.into_bytes(), options).await?;
            let patched = Created { found: ResourceObject { info: secret.info, object }, declared: secret.value };
            self.flags.print(&patched, "configured", true, streams)?;
        } else {
            self.flags.print(&self.flags.create(session, &secret).await?, "created", true, streams)?;
        }
        if !self.password_stdin {
            writeln!(streams.err, "Password for {user} (shown only once): {password}")?;
        }
        Ok(())
    }

    fn password(&self) -> anyhow::Result<String> {
        if !self.password_stdin {
            return Ok(Alphanumeric.sample_string(&mut rand::rng(), GENERATED_LENGTH));
        }
        let line = std::io::stdin().lines().next().transpose().context("cannot read the password")?;
        line.filter(|line| (1..=PASSWORD_BYTES_MAX).contains(&line.len()))
            .with_context(|| format!("the password on standard input must have 1 to {PASSWORD_BYTES_MAX} bytes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_of_an_existing_route_is_protected_once() {
        let route = |rules: Value| json!({"spec": {"rules": rules}});
        let [own, other] = ["web", "other"].map(|name| json!({"filters": [filter(name)]}));
        let wanted = route(json!([own]));
        assert_eq!(protected_rules(&route(json!([{}, own])), &wanted).unwrap(), json!([own, own]));
        assert_eq!(protected_rules(&wanted, &route(json!([{}]))).unwrap(), json!([own]));
        assert!(protected_rules(&route(json!([other])), &wanted).is_err());
    }
}
