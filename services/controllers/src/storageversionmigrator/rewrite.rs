//! Writes one page of objects again, each with an empty patch. The API server stores an object anew only if its stored form is
//! not the present one.

use std::time::Duration;

use api_client::{Client, Error, Partial, PatchKind, Target, error::failure};
use futures::{StreamExt, stream};
use proto::forestay::api::v1::{ListRequest, View};

use super::plan::{Page, Progress};

/// Of which only the names are kept. A stopping process waits for the page that it is at.
const PAGE_OBJECTS: i64 = 200;
/// Few, so that the store has time for others.
const REQUESTS_MAX: usize = 4;
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// What the answer to a patch means for the migration.
#[derive(Debug, PartialEq)]
pub enum Verdict {
    /// The object is gone, or somebody else has written it.
    Settled,
    Retry,
    Refused,
}

/// # Errors
/// One that may pass; the same page is to be tried again.
pub async fn page(client: &Client, page: Page) -> Result<Progress, Error> {
    let listed = tokio::time::timeout(LIST_TIMEOUT, list(client, page)).await;
    let listed = listed.map_err(|_| Error::from_status(failure(504, "Timeout", "the list request timed out")))?;
    let (objects, continue_token) = match listed {
        Ok(listed) => listed,
        // The list's revision is compacted. The error has a token for the same place at the newest one, which serves as well.
        Err(error) if error.is_expired() => {
            let token = error.status().metadata.as_ref().map(|meta| meta.r#continue.clone());
            return Ok(Progress::NextPage(token.unwrap_or_default()));
        }
        Err(error) => return Err(error),
    };
    let patches: Vec<_> = objects.into_iter().map(|object| patch(client.clone(), object)).collect();
    let mut answers = stream::iter(patches).buffer_unordered(REQUESTS_MAX);
    while let Some((object, answer)) = answers.next().await {
        let Err(error) = answer else { continue };
        match verdict(&error, &object.name) {
            Verdict::Settled => {}
            Verdict::Retry => return Err(error),
            Verdict::Refused => {
                let separator = if object.namespace.is_empty() { "" } else { "/" };
                return Ok(Progress::Refused(format!("{}{separator}{}: {error}", object.namespace, object.name)));
            }
        }
    }
    Ok(if continue_token.is_empty() { Progress::Done } else { Progress::NextPage(continue_token) })
}

async fn patch(client: Client, object: Target) -> (Target, Result<(), Error>) {
    let answer = client.patch_object(object.clone(), PatchKind::Merge, "{}".into()).await;
    (object, answer.map(drop))
}

/// The objects of the page that were written before the migration, and the token of the next page. It lists with the identity of
/// the process, as the caches do.
async fn list(client: &Client, page: Page) -> Result<(Vec<Target>, String), Error> {
    let request = ListRequest {
        target: Some(page.target.clone()),
        limit: PAGE_OBJECTS,
        r#continue: page.continue_token,
        view: View::Metadata.into(),
        ..ListRequest::default()
    };
    let mut messages = client.raw().list(request).await?.into_inner();
    let (mut objects, mut continue_token) = (Vec::new(), String::new());
    while let Some(message) = messages.message().await? {
        for object in &message.items {
            let meta = Partial::of(object)?.metadata;
            if objects::meta::revision(&meta) <= page.revision_max {
                objects.push(Target { namespace: meta.namespace, name: meta.name, ..page.target.clone() });
            }
        }
        continue_token = message.r#continue;
    }
    Ok((objects, continue_token))
}

pub fn verdict(error: &Error, name: &str) -> Verdict {
    match error {
        // It may be the fencing token's. If somebody else has written the object, the next list leaves it out.
        Error::Conflict(_) => Verdict::Retry,
        Error::NotFound(status) if status.details.as_ref().is_some_and(|details| details.name == name) => {
            Verdict::Settled
        }
        // The version is no longer served, or not yet by this server.
        Error::NotFound(_) | Error::Unauthorized(_) => Verdict::Retry,
        _ if error.is_transient() => Verdict::Retry,
        _ => Verdict::Refused,
    }
}
