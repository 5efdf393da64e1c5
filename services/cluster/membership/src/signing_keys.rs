//! `forestay signing-keys`: the keys that sign service-account tokens, at any master.

use anyhow::Result;
use apiserver_auth::tokens::signing_keys::SigningKeys;
use apiserver_request::status_error::StatusError;
use jiff::Timestamp;
use proto::forestay::cluster::v1::{SigningKey, SigningKeysRequest, SigningKeysResponse, signing_keys_request::Change};
use tonic::Status;

pub fn table(keys: &[SigningKey]) -> String {
    let lines = keys.iter().enumerate().map(|(index, key)| {
        let part = if index == 0 { "signs" } else { "verifies" };
        let created = Timestamp::from_second(key.created).unwrap_or(Timestamp::UNIX_EPOCH);
        format!("{}\t{part}\t{created}\n", key.id)
    });
    lines.collect()
}

/// Changes the keys as a request wants it, and lists them.
///
/// # Errors
/// For an unknown key, for the one that signs, and where the store does not answer.
pub(crate) async fn change(keys: &SigningKeys, request: SigningKeysRequest) -> Result<SigningKeysResponse, Status> {
    let status = |error: StatusError| match error.code() {
        400 | 404 => Status::invalid_argument(error.message()),
        _ => Status::unavailable(error.message()),
    };
    let found = match request.change {
        Some(Change::Rotate(true)) => keys.rotate(Timestamp::now()).await,
        Some(Change::Remove(id)) => keys.remove(&id).await,
        Some(Change::Rotate(false)) | None => keys.read().await.map(|(_, found, _)| found),
    };
    let found = found.map_err(status)?;
    let keys = found.iter().map(|key| SigningKey { id: key.id.clone(), created: key.created.as_second() });
    Ok(SigningKeysResponse { keys: keys.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_that_signs_is_marked() {
        let key = |id: &str| SigningKey { id: id.into(), created: 0 };
        let text = table(&[key("new"), key("old")]);
        assert_eq!(text, "new\tsigns\t1970-01-01T00:00:00Z\nold\tverifies\t1970-01-01T00:00:00Z\n");
    }
}
