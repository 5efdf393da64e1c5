//! `/ui/api/plan`: where the pods of changed objects would run, with the user's rights. Changes nothing.

use std::fmt::Display;

use api_client::{Client, Error, error::failure};
use axum::{body::Bytes, extract::State, response::Response};
use diagnosis::plan::{Change, Declared, Limits, plan_within};
use proto::{Object, codec};
use serde::Deserialize;

use crate::why::answer;

const OBJECTS_MAX: usize = 1000;
/// Values in an object. The parser needs much more memory than the text has bytes.
const VALUES_MAX: usize = 100_000;
/// All objects in protobuf. Aliases of YAML make them larger than their text.
const ENCODED_BYTES_MAX: usize = 4 << 20;
/// Enough for a DaemonSet in the largest clusters.
const PODS_AND_CLAIMS_MAX: usize = 10_000;
/// By an estimate, in which the smallest pod has 19 KiB.
const DECODED_BYTES_MAX: usize = 256 << 20;

/// An object as the server would store it, by the dry run of its write.
#[derive(Debug, Deserialize)]
pub struct Written {
    change: Change,
    yaml: String,
}

pub async fn serve(State(client): State<Client>, body: Bytes) -> Response {
    let limits = Limits { pods_and_claims_max: PODS_AND_CLAIMS_MAX, bytes_max: DECODED_BYTES_MAX };
    answer(async { plan_within(&client, &all_declared(&body)?, limits).await }.await)
}

fn all_declared(body: &[u8]) -> Result<Vec<Declared>, Error> {
    let written: Vec<Written> = serde_json::from_slice(body).map_err(unreadable)?;
    if written.len() > OBJECTS_MAX {
        return Err(too_large(format!(
            "the plan has {} objects, but at most {OBJECTS_MAX} are allowed",
            written.len()
        )));
    }
    let (mut all, mut bytes) = (Vec::new(), 0);
    for one in &written {
        let Some(one) = declared(one)? else { continue };
        bytes += one.object.raw.len();
        if bytes > ENCODED_BYTES_MAX {
            return Err(too_large(format!("the objects in the plan exceed {ENCODED_BYTES_MAX} bytes")));
        }
        all.push(one);
    }
    Ok(all)
}

fn unreadable(error: impl Display) -> Error {
    Error::from_status(failure(400, "BadRequest", format!("cannot parse the objects: {error}")))
}

fn too_large(why: impl Display) -> Error {
    Error::from_status(failure(413, "RequestEntityTooLarge", format!("{why}: plan fewer objects, or use `stay plan`")))
}

/// `None` for custom resources, which have no pods.
fn declared(Written { change, yaml }: &Written) -> Result<Option<Declared>, Error> {
    let documents = objects::yaml::parse_within(yaml, "", VALUES_MAX).map_err(unreadable)?;
    let Some(value) = documents.first().map(|document| &document.value) else { return Ok(None) };
    let (api_version, kind) = (value["apiVersion"].as_str(), value["kind"].as_str());
    let resources = codec::schema().resources().iter();
    let info = resources
        .filter(|info| Some(&*info.api_version()) == api_version)
        .find(|info| Some(&*info.resource.kind) == kind);
    let Some(info) = info else { return Ok(None) };
    let decoded = codec::value_to_proto(info.message, value).map_err(unreadable)?;
    let object = Object::from_raw(&info.api_version(), &info.resource.kind, info.arm, decoded.bytes.into());
    Ok(Some(Declared { change: *change, object, refusal: String::new() }))
}
