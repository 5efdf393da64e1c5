//! Basic authentication (RFC 7617).

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue, header};

use super::remove_variants;
use crate::{budget::Holder, config::access::Basic, failure::Failure, password_queue::PasswordQueue};

/// The cost of SHA-crypt grows with the length of the password.
const HEADER_BYTES_MAX: usize = 512;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// As in ingress-nginx, the backend does not receive the password.
pub async fn verify(
    settings: &Basic,
    queue: &PasswordQueue,
    holder: &Holder,
    headers: &mut HeaderMap,
) -> Result<bool, Failure> {
    let Some((user, password)) = headers.remove(header::AUTHORIZATION).as_ref().and_then(credentials) else {
        return Ok(false);
    };
    // An unknown name is checked against another user's hash, so that the time does not reveal which names exist.
    let known = settings.users.get(&user);
    let Some(stored) = known.or(settings.users.values().next()) else { return Ok(false) };
    let checked = tokio::time::timeout(QUEUE_TIMEOUT, queue.verify(holder, stored.clone(), password)).await;
    if !checked.map_err(|_| Failure::TooManyRequests)? || known.is_none() {
        return Ok(false);
    }
    if let Some(name) = &settings.user_header {
        let Ok(user) = HeaderValue::try_from(user) else { return Ok(false) };
        remove_variants(headers, name);
        headers.insert(name, user);
    }
    Ok(true)
}

fn credentials(value: &HeaderValue) -> Option<(String, Vec<u8>)> {
    let (scheme, encoded) = value.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") || value.len() > HEADER_BYTES_MAX {
        return None;
    }
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|&byte| byte == b':')?;
    Some((str::from_utf8(&decoded[..colon]).ok()?.to_owned(), decoded[colon + 1..].to_vec()))
}
