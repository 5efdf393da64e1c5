//! Secrets of the type `kubernetes.io/service-account-token`: the API server fills in a token that does not expire.

use apiserver_request::{
    StoredObject,
    status_error::{Result, StatusError},
};
use objects::{annotation, secret_type};
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{Secret, ServiceAccount},
};

use super::Authentication;
use crate::tokens::{
    claims::{LEGACY_ISSUER, LegacyClaims, account_user},
    signing_keys::SigningKey,
};

/// Keys in its data.
pub(super) const TOKEN: &str = "token";
const CA: &str = "ca.crt";
const NAMESPACE: &str = "namespace";

impl Authentication {
    /// Completes a Secret of this type that is about to be written, if its account exists. Others stay as they are.
    pub async fn fill_token_secret(&self, object: &mut dyn apiserver_kinds::AnyObject) -> Result<()> {
        let Some(secret) = object.as_kind_mut::<Secret>().filter(|secret| is_incomplete(secret)) else { return Ok(()) };
        let (namespace, account) = (secret.meta().namespace.clone(), account_of(secret).to_owned());
        let Some(account) = self.objects.read::<ServiceAccount>(&namespace, &account).await? else { return Ok(()) };
        let keys = self.keys.current();
        let key =
            keys.signing().ok_or_else(|| StatusError::unavailable("the signing keys have not been loaded yet"))?;
        let rotated = self.rotated_ca_pem.read().clone();
        fill(secret, &account, key, rotated.as_ref().unwrap_or(&self.options.root_ca_pem))
    }
}

/// Removes the token, which is for a Secret of another name.
pub fn forget_token(object: &mut dyn apiserver_kinds::AnyObject) {
    if let Some(secret) =
        object.as_kind_mut::<Secret>().filter(|secret| secret.r#type == secret_type::SERVICE_ACCOUNT_TOKEN)
    {
        secret.data.remove(TOKEN);
    }
}

/// The token that the creator of an object has sent in it.
pub struct SentToken(Option<Vec<u8>>);

impl SentToken {
    pub fn of(object: &dyn apiserver_kinds::AnyObject) -> Self {
        Self(object.as_kind::<Secret>().and_then(|secret| secret.data.get(TOKEN).cloned()))
    }

    /// The answer to create, without a token that the server has filled in: reading that needs the right to read Secrets.
    ///
    /// # Errors
    /// If the created object cannot be decoded.
    pub fn hide_other(&self, created: StoredObject) -> Result<StoredObject> {
        if created.gvk.arm != Secret::ARM {
            return Ok(created);
        }
        let mut secret = Secret::decode(created.raw.clone()).map_err(StatusError::internal)?;
        if secret.r#type != secret_type::SERVICE_ACCOUNT_TOKEN || secret.data.remove(TOKEN) == self.0 {
            return Ok(created);
        }
        Ok(StoredObject::new(created.resource, created.revision, secret.encode_to_vec().into()))
    }
}

fn account_of(secret: &Secret) -> &str {
    secret.meta().annotations.get(annotation::SERVICE_ACCOUNT_NAME).map(String::as_str).unwrap_or_default()
}

fn is_incomplete(secret: &Secret) -> bool {
    let lacks = |key: &str| secret.data.get(key).is_none_or(Vec::is_empty);
    secret.r#type == secret_type::SERVICE_ACCOUNT_TOKEN
        && !account_of(secret).is_empty()
        && [TOKEN, CA, NAMESPACE].iter().any(|key| lacks(key))
}

fn fill(secret: &mut Secret, account: &ServiceAccount, key: &SigningKey, ca_pem: &str) -> Result<()> {
    let (namespace, uid) = (secret.meta().namespace.clone(), account.meta().uid.clone());
    let annotations = &mut secret.meta_mut().annotations;
    if annotations.get(annotation::SERVICE_ACCOUNT_UID).is_some_and(|wanted| !wanted.is_empty() && *wanted != uid) {
        // It belongs to an earlier account of that name.
        return Ok(());
    }
    annotations.insert(annotation::SERVICE_ACCOUNT_UID.to_owned(), uid.clone());
    let claims = LegacyClaims {
        iss: LEGACY_ISSUER.to_owned(),
        sub: account_user(&namespace, &account.meta().name),
        secret: secret.meta().name.clone(),
        account: account.meta().name.clone(),
        account_uid: uid,
        namespace: namespace.clone(),
    };
    let mut complete = |key: &str, value: Vec<u8>| {
        let present = secret.data.entry(key.to_owned()).or_default();
        if present.is_empty() {
            *present = value;
        }
    };
    complete(TOKEN, key.sign(&claims)?.into_bytes());
    complete(NAMESPACE, namespace.into_bytes());
    if !ca_pem.is_empty() {
        complete(CA, ca_pem.as_bytes().to_vec());
    }
    Ok(())
}
