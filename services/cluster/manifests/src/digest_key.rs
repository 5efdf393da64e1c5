//! The HMAC key for the published digests of Secrets.
//!
//! Digests are stored without encryption, so a plain hash would let anyone with a snapshot guess weak passwords. The key is itself
//! a Secret: all masters share it, and it is encrypted and backed up like the values that it protects.

use api_client::{Client, Error};
use proto::{Kind, k8s::core::v1::Secret};
use ring::hmac;
use tracing::warn;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "forestay-manifests-key";
const FIELD: &str = "key";

pub(super) struct DigestKey(pub [u8; 32]);

/// Whether the key of a claim names a Secret.
pub(super) fn is_secret(object: &str) -> bool {
    object.starts_with("/secrets/")
}

impl DigestKey {
    /// Adopts the cluster's key, or stores this one if the cluster has none.
    ///
    /// # Errors
    /// Returns an error if the Secret cannot be read.
    pub async fn sync(&mut self, client: &Client) -> Result<(), Error> {
        let stored = match client.get::<Secret>(NAMESPACE, NAME).await {
            Err(error) if error.is_not_found() => match client.create(&self.to_secret()).await {
                Ok(created) => created,
                Err(error) if error.status().code == 409 => client.get(NAMESPACE, NAME).await?,
                Err(error) => {
                    // A webhook may reject all Secrets until one of the manifests is applied.
                    warn!(%error, "cannot create the Secret {NAMESPACE}/{NAME}; masters cannot compare Secret manifests");
                    return Ok(());
                }
            },
            stored => stored?,
        };
        match stored.data.get(FIELD).and_then(|key| key[..].try_into().ok()) {
            Some(key) => self.0 = key,
            None => warn!("the Secret {NAMESPACE}/{NAME} has no valid key; delete the Secret so that it is recreated"),
        }
        Ok(())
    }

    fn to_secret(&self) -> Secret {
        let data = [(FIELD.to_owned(), self.0.to_vec())].into();
        let mut secret = Secret { data, immutable: Some(true), ..Secret::default() };
        (secret.meta_mut().namespace, secret.meta_mut().name) = (NAMESPACE.to_owned(), NAME.to_owned());
        secret
    }

    /// Converts the plain digest of a Secret, which version 0.3 published, to `KEY_ID:HMAC`. Other digests are unchanged.
    pub fn protect(&self, object: &str, digest: &str) -> String {
        if is_secret(object) && !digest.contains(':') {
            format!("{}:{}", self.id(), self.sign(digest))
        } else {
            digest.to_owned()
        }
    }

    /// Whether a digest was computed with another key, and therefore cannot be compared.
    pub fn is_foreign(&self, digest: &str) -> bool {
        digest.split_once(':').is_some_and(|(id, _)| id != self.id())
    }

    fn id(&self) -> String {
        self.sign("key id")
    }

    fn sign(&self, text: &str) -> String {
        hex::encode(&hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), text.as_bytes()).as_ref()[..8])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn masters_share_one_key_and_restore_it_after_deletion() {
        let (client, api) = client_testing::fake::FakeApi::start().await;
        let mut keys = [1, 2, 3].map(|byte| DigestKey([byte; 32]));
        keys[0].sync(&client).await.unwrap();
        keys[1].sync(&client).await.unwrap();
        api.remove::<Secret>(NAMESPACE, NAME);
        keys[1].sync(&client).await.unwrap();
        keys[2].sync(&client).await.unwrap();
        assert_eq!(keys.map(|key| key.0), [[1; 32]; 3]);
    }
}
