//! `/ui/api/changes`, `/ui/api/history` and `/ui/api/undo`: the history and its undo, with the user's rights.

use std::time::Duration;

use api_client::{Client, Error, Target, error::failure};
use axum::{
    body::Bytes,
    extract::{Query, State},
    response::Response,
};
use diagnosis::{
    ShownChange,
    history_entries::{self, Filter, Grouping},
    readiness,
    undo::{self, ShownPlan},
};
use proto::forestay::api::v1::{ListChangesRequest, PlanUndoRequest, plan_undo_request::Changes};
use serde::Deserialize;
use serde_json::json;

use crate::why::answer;

/// Changes on a page.
const PAGE: u32 = 50;
const PROGRAM: &str = "console";
/// Of one request to wait. With the time to stay ready and the diagnosis, it must fit into the child's time limit.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Parameters {
    namespace: String,
    /// With `group` and `name`: only the changes of this object.
    resource: String,
    group: String,
    name: String,
    /// The change to undo; of a list, the one before which it begins.
    revision: u64,
    whole_command: bool,
    force: bool,
    /// A Helm release.
    release: String,
    search: String,
    controllers: bool,
    /// Comma-separated ids of steps.
    exclude: String,
}

impl Parameters {
    fn target(&self) -> Target {
        let [namespace, group, resource, name] =
            [&self.namespace, &self.group, &self.resource, &self.name].map(String::clone);
        Target { group, resource, namespace, name, ..Target::default() }
    }

    fn undo(&self) -> Result<PlanUndoRequest, Error> {
        let Self { revision, whole_command, force, .. } = *self;
        let changes = if self.release.is_empty() {
            Changes::Revision(revision)
        } else {
            Changes::HelmRelease(self.release.clone())
        };
        let parse = |id: &str| {
            undo::parse_id(id).ok_or_else(|| bad_request(format!("cannot exclude {id:?}: specify the id of a step")))
        };
        let exclude = self.exclude.split_terminator(',').map(parse).collect::<Result<_, _>>()?;
        Ok(PlanUndoRequest { target: Some(self.target()), changes: Some(changes), whole_command, force, exclude })
    }
}

fn bad_request(message: String) -> Error {
    Error::from_status(failure(400, "BadRequest", message))
}

fn parse_plan(body: &[u8]) -> Result<ShownPlan, Error> {
    serde_json::from_slice(body).map_err(|error| bad_request(format!("cannot parse the plan: {error}")))
}

pub async fn changes(State(client): State<Client>, Query(asked): Query<Parameters>) -> Response {
    let request = ListChangesRequest {
        target: Some(asked.target()),
        before_revision: asked.revision,
        limit: PAGE,
        grouped: true,
        ..Default::default()
    };
    let listed = async {
        let page = client.history().list(request).await?.into_inner();
        let shown = page.changes.iter().map(|change| ShownChange::of(change, false));
        Ok(json!({ "changes": shown.collect::<Vec<_>>(), "next": page.next_revision }))
    };
    answer(listed.await)
}

pub async fn entries(State(client): State<Client>, Query(asked): Query<Parameters>) -> Response {
    let (target, Parameters { revision, release, search, controllers, .. }) = (asked.target(), asked);
    let filter = Filter {
        target,
        search,
        release,
        shows_controllers: controllers,
        grouping: Grouping::Commands,
        ..Filter::default()
    };
    answer(history_entries::list(&client, &filter, revision, PAGE as usize).await)
}

pub async fn plan(State(client): State<Client>, Query(asked): Query<Parameters>) -> Response {
    answer(async { undo::plan(&client, &asked.undo()?).await }.await)
}

/// The body is the plan that the user has seen.
pub async fn undo(State(client): State<Client>, Query(asked): Query<Parameters>, body: Bytes) -> Response {
    answer(async { undo::carry_out(&client, &asked.undo()?, &parse_plan(&body)?, PROGRAM).await }.await)
}

/// Brings the workloads of an undo back, as `stay undo --wait` does. The body is its plan. The page repeats this until they are ready.
pub async fn wait(State(client): State<Client>, body: Bytes) -> Response {
    let waited = async {
        let objects = parse_plan(&body)?.objects();
        let options = readiness::Options { timeout: WAIT_TIMEOUT, program: PROGRAM, ..Default::default() };
        let mut actions = Vec::new();
        let outcome = readiness::wait(&client, &objects, &options, |action| actions.push(action.to_owned())).await;
        let mut result = json!(outcome);
        result["message"] = outcome.to_string().into();
        result["actions"] = actions.into();
        Ok(result)
    };
    answer(waited.await)
}
