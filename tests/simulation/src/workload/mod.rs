//! Users whose actions are chosen by the seed. Each scenario has a namespace of its name.

mod apps;
mod batch;
mod cluster;
pub(crate) mod manifests;
mod user;

use anyhow::Result;
use api_client::Client;
use futures::future::{BoxFuture, try_join_all};
use proto::k8s::core::v1::Namespace;
use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;

pub use self::user::{Outcome, Verb, WRITE_ID, Write};
use self::{manifests::object, user::User};
use crate::history::Users;

type Scenario = (&'static str, fn(&mut User) -> BoxFuture<'_, Result<()>>);

const SCENARIOS: [Scenario; 11] = [
    ("deployment", |user| Box::pin(apps::deployment(user))),
    ("statefulset", |user| Box::pin(apps::stateful_set(user))),
    ("daemonset", |user| Box::pin(apps::daemon_set(user))),
    ("disruption", |user| Box::pin(apps::disruption(user))),
    ("job", |user| Box::pin(batch::job(user))),
    ("cronjob", |user| Box::pin(batch::cron_job(user))),
    ("capacity", |user| Box::pin(batch::capacity(user))),
    ("services", |user| Box::pin(cluster::services(user))),
    ("quota", |user| Box::pin(cluster::quota(user))),
    ("namespace", |user| Box::pin(cluster::namespace(user))),
    ("nodes", |user| Box::pin(cluster::nodes(user))),
];
/// More would make a seed slow, and its failure hard to read.
const SCENARIOS_PER_SEED: usize = 2;
/// Every seed has two users who change one object.
const EDITOR: Scenario = ("default", |user| Box::pin(cluster::shared_object(user)));

/// All writes of the users, and how the API answered.
#[derive(Default)]
pub struct Acknowledged {
    pub writes: Vec<Write>,
}

pub fn scenario_names() -> [&'static str; SCENARIOS.len()] {
    SCENARIOS.map(|(name, _)| name)
}

/// Creates what all seeds share, without faults.
pub async fn prepare(client: Client) -> Result<()> {
    for (name, _) in SCENARIOS {
        client.create(&object::<Namespace>("", name, json!({}))).await?;
    }
    apps::prepare_volumes(&client).await?;
    cluster::prepare_quota(&client).await
}

/// Acts for [`Users::duration`], and leaves objects that can converge.
///
/// # Errors
/// The API calls a request invalid, or still fails long after the faults have ended.
pub async fn run(Users { client, mut rng, scenarios: names, duration }: Users) -> Result<Acknowledged> {
    let mut allowed = SCENARIOS.to_vec();
    allowed.retain(|(name, _)| names.is_empty() || names.iter().any(|wanted| wanted == name));
    let mut scenarios: Vec<Scenario> = allowed.sample(&mut rng, SCENARIOS_PER_SEED).copied().collect();
    scenarios.extend([EDITOR; 2]);
    let mut users = Vec::new();
    for (number, (namespace, act)) in scenarios.into_iter().enumerate() {
        let mut user = User::new(number, namespace, client.clone(), StdRng::from_rng(&mut rng), duration);
        users.push(async move { act(&mut user).await.map(|()| user.writes) });
    }
    Ok(Acknowledged { writes: try_join_all(users).await?.concat() })
}
