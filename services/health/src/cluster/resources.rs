//! Resources that cannot be read: because of a conversion webhook, a missing key or permission, or an aggregated API server.

use std::collections::BTreeMap;

use api_client::{
    Client, Selection, target_of,
    unreadable::{METRIC, qualified},
};
use futures::{FutureExt, StreamExt, future::join_all, stream};
use jiff::Timestamp;
use objects::condition;
use proto::{
    Kind as _, codec::schema, forestay::api::v1::View, k8s::apiregistration::v1::ApiService, schema::Resource,
};
use tokio::time::{sleep, timeout};

use super::{
    Cluster, Problem, error,
    machines::{PATIENCE, channel_to},
    warning,
};
use crate::Source;

const LISTS_MAX: usize = 8;
/// With this selector, the server decrypts and converts every object, and returns none.
const NOTHING: &str = "doctor,!doctor";

#[derive(Clone, Debug, Default)]
pub struct Unreadable {
    /// By resource: why a list failed.
    lists: BTreeMap<String, String>,
    /// By resource: a master whose components are waiting for it.
    caches: BTreeMap<String, String>,
    /// By name: why an APIService is unavailable.
    api_services: BTreeMap<String, String>,
}

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let Unreadable { lists, caches, api_services } = &cluster.examined.unreadable;
    let of_lists = lists.iter().map(|(resource, why)| {
        let remedy = if why.contains("conversion webhook") {
            format!("repair the webhook that `stay get crd {resource} -o yaml` names; only requests that need a conversion fail")
        } else {
            "restore the missing encryption key or KMS plugin on every master, or a damaged object from a backup; work that \
             needs this resource then resumes".to_owned()
        };
        error(format!("{resource} cannot be read: {why}"), remedy)
    });
    let of_caches = caches.iter().filter(|(resource, _)| !lists.contains_key(*resource)).map(|(resource, master)| {
        error(
            format!("{resource} cannot be read: components on master {master} have paused the work that needs them"),
            "search that master's log for \"cannot read a resource\", which gives the cause",
        )
    });
    let of_services = api_services.iter().map(|(name, why)| {
        let remedy =
            format!("repair the server behind it, or run `stay delete apiservice {name}` if it was uninstalled");
        warning(format!("the aggregated API {name} is unavailable: {why}"), remedy)
    });
    of_lists.chain(of_caches).chain(of_services).collect()
}

/// `servers` has the URL of each master. Other checks report requests that get no response.
pub async fn observe(source: &Source, servers: &BTreeMap<String, String>) -> Unreadable {
    let client = source.client();
    let masters: Vec<_> = servers.iter().map(|(name, server)| of_master(source, name, server)).collect();
    // Periodic checks neither write to disks nor read all objects.
    let lists = async { if source.probes_disks { failed_lists(&client).await } else { BTreeMap::new() } };
    let (lists, caches, api_services) = tokio::join!(lists, join_all(masters), api_services(&client));
    Unreadable { lists, caches: caches.into_iter().flatten().flatten().collect(), api_services }
}

async fn of_master(source: &Source, name: &str, server: &str) -> Option<Vec<(String, String)>> {
    let channel = channel_to(&source.config, server).ok()?;
    let master = Source { config: source.config.clone(), channel, kubeconfig: None, probes_disks: false };
    let metrics = timeout(PATIENCE, master.get("/metrics")).await.ok()?.ok()?;
    let entry = |line: &str| Some((line.strip_prefix(METRIC)?.split('"').nth(1)?.to_owned(), name.to_owned()));
    Some(String::from_utf8_lossy(&metrics).lines().filter_map(entry).collect())
}

async fn failed_lists(client: &Client) -> BTreeMap<String, String> {
    let Ok(Ok(mut resources)) = timeout(PATIENCE, client.resources()).await else { return BTreeMap::new() };
    resources.retain(|resource| resource.verbs.iter().any(|verb| verb == "watch") && resource.plural != "events");
    let lists =
        stream::iter(resources).map(|resource| failed_list(client, resource).boxed()).buffer_unordered(LISTS_MAX);
    lists.take_until(sleep(2 * PATIENCE)).filter_map(std::future::ready).collect().await
}

async fn failed_list(client: &Client, resource: Resource) -> Option<(String, String)> {
    let selection = Selection { labels: NOTHING.to_owned(), ..Selection::default() };
    let why =
        match timeout(PATIENCE, client.list_objects(target_of(&resource, "", ""), selection, View::Metadata)).await {
            Ok(Err(error)) if error.status().code == 500 => error.to_string(),
            Err(_) if schema().resource(&resource.group, &resource.plural).is_none() => {
                format!("no response within {} s, possibly because its conversion webhook hangs", PATIENCE.as_secs())
            }
            _ => return None,
        };
    Some((qualified(&resource.group, &resource.plural), why))
}

async fn api_services(client: &Client) -> BTreeMap<String, String> {
    let listed = timeout(PATIENCE, client.list::<ApiService>("", Selection::default())).await;
    let Ok(Ok((services, _))) = listed else { return BTreeMap::new() };
    let unavailable = |service: &ApiService| {
        let conditions = &service.status.as_ref()?.conditions;
        let found = conditions.iter().find(|found| found.r#type == condition::AVAILABLE)?;
        (!condition::is_true(conditions, condition::AVAILABLE))
            .then(|| (service.meta().name.clone(), found.message.clone()))
    };
    services.iter().filter_map(unavailable).collect()
}
