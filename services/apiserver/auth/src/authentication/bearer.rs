//! Finds the bearer token of a request: in the header `Authorization`, or in a subprotocol of a WebSocket, since scripts of
//! browsers cannot set headers there. Pure.

use apiserver_request::status_error::{Result, unauthorized};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use http::{HeaderMap, HeaderValue, header};

/// Begins the subprotocol that is a token.
const PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

/// Removes the token from the headers, so that nobody forwards or logs it.
///
/// # Errors
/// 401 for other credentials, and for a token that cannot be read.
pub(crate) fn take_token(headers: &mut HeaderMap) -> Result<Option<String>> {
    if let Some(value) = headers.remove(header::AUTHORIZATION) {
        let (scheme, token) = value.to_str().unwrap_or_default().trim().split_once(' ').unwrap_or_default();
        if !scheme.eq_ignore_ascii_case("bearer") || token.trim().is_empty() {
            return Err(unauthorized(
                "the Authorization header must be \"Bearer TOKEN\"; other schemes are not supported",
            ));
        }
        return Ok(Some(token.trim().to_owned()));
    }
    if !headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL) {
        return Ok(None);
    }
    take_protocol(headers)
}

fn take_protocol(headers: &mut HeaderMap) -> Result<Option<String>> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    let protocols = values.flat_map(|value| value.split(',')).map(str::trim);
    let (tokens, others): (Vec<&str>, Vec<&str>) = protocols.partition(|protocol| protocol.starts_with(PROTOCOL));
    let token = match tokens[..] {
        [] => return Ok(None),
        [token] => {
            URL_SAFE_NO_PAD.decode(&token[PROTOCOL.len()..]).ok().and_then(|token| String::from_utf8(token).ok())
        }
        _ => return Err(unauthorized("multiple subprotocols contain tokens: send only one")),
    };
    let token = token.ok_or_else(|| unauthorized("the token in the subprotocol is not unpadded base64url"))?;
    // The server has to choose a subprotocol, and must not send the token back.
    if others.is_empty() {
        return Err(unauthorized("a second subprotocol is required in addition to the one with the token"));
    }
    let others = HeaderValue::from_str(&others.join(", "));
    headers
        .insert(header::SEC_WEBSOCKET_PROTOCOL, others.map_err(|_| unauthorized("a subprotocol is not valid text"))?);
    Ok(Some(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(name: &'static str, value: &str) -> (Result<Option<String>, u16>, HeaderMap) {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        (take_token(&mut headers).map_err(|error| error.code()), headers)
    }

    #[test]
    fn a_token_is_taken_from_its_header() {
        let found = |value: &str| taken("authorization", value);
        assert_eq!(found("Bearer abc"), (Ok(Some("abc".into())), HeaderMap::new()));
        assert_eq!(found("bearer  abc ").0, Ok(Some("abc".into())));
        for other in ["Basic YTpi", "Bearer", "Bearer ", "abc"] {
            assert_eq!(found(other).0, Err(401), "{other}");
        }
        assert_eq!(take_token(&mut HeaderMap::new()), Ok(None));
    }

    #[test]
    fn a_websocket_has_its_token_beside_the_other_subprotocols() {
        let found = |value: &str| taken("sec-websocket-protocol", value);
        let (token, headers) = found("v4.channel.k8s.io, base64url.bearer.authorization.k8s.io.YWJj, x");
        assert_eq!(token, Ok(Some("abc".into())));
        assert_eq!(headers["sec-websocket-protocol"], "v4.channel.k8s.io, x");
        assert_eq!(found("v4.channel.k8s.io").0, Ok(None));
        let token = "base64url.bearer.authorization.k8s.io.YWJj";
        for wrong in [token, &format!("{token},{token},x"), "base64url.bearer.authorization.k8s.io.?,x"] {
            assert_eq!(found(wrong).0, Err(401), "{wrong}");
        }
    }
}
