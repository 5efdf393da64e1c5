//! Webhooks that decide who somebody is, and what they may do. The administrator of this server names them.

pub mod access;
pub mod tokens;

use std::{collections::BTreeMap, time::Duration};

use apiserver_request::RequestContext;
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};

/// The pause before the second attempt to call one of these webhooks.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// What is sent to a webhook.
#[derive(Clone, Copy)]
struct Group {
    name: &'static str,
    kind: &'static str,
}

/// The user of a review.
#[derive(Default, Deserialize)]
#[serde(default)]
struct UserInfo {
    username: String,
    uid: String,
    #[serde(deserialize_with = "or_empty")]
    groups: Vec<String>,
    #[serde(deserialize_with = "or_empty")]
    extra: BTreeMap<String, Vec<String>>,
}

impl From<UserInfo> for RequestContext {
    fn from(UserInfo { username, uid, groups, extra }: UserInfo) -> Self {
        Self { user: username, groups, uid, extra }
    }
}

/// Programs in Go write `null` for an empty list.
fn or_empty<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn review_of(Group { name, kind }: Group, version: &str, spec: Value) -> Vec<u8> {
    json!({ "kind": kind, "apiVersion": format!("{name}/{version}"), "metadata": {}, "spec": spec, "status": {} })
        .to_string()
        .into_bytes()
}

/// The status of the review that a webhook has returned.
///
/// # Errors
/// It is none.
fn answer_of<T: DeserializeOwned + Default>(answer: &[u8]) -> Result<T, String> {
    #[derive(Deserialize)]
    struct Review<T> {
        status: Option<T>,
    }
    let review: Review<T> = serde_json::from_slice(answer)
        .map_err(|error| format!("the response is not a valid review object: {error}"))?;
    Ok(review.status.unwrap_or_default())
}
