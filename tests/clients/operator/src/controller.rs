//! Makes the cluster have what each website consists of.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::{
    api::{apps::v1::Deployment, core::v1::ConfigMap},
    jiff::Timestamp,
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ObjectMeta, Patch, PatchParams},
    core::NamespaceResourceScope,
    runtime::{
        controller::{Action, Controller},
        finalizer::{self, Event, finalizer},
        watcher,
    },
};
use serde_json::json;

use crate::{
    objects,
    website::{Website, WebsiteStatus},
};

/// The map that lists the websites of all namespaces, in the operator's own.
pub const DIRECTORY: &str = "websites";
const FINALIZER: &str = "forestay.example/directory";
const MANAGER: &str = "website-operator";
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(500);

struct Context {
    client: Client,
    /// The operator's own namespace.
    namespace: String,
}

/// Between tries to watch. kube's default grows to a minute while the API server is away.
struct EachSecond;

impl Iterator for EachSecond {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }
}

impl kube::runtime::utils::Backoff for EachSecond {
    fn reset(&mut self) {}
}

/// Reconciles for ever.
pub async fn run(client: Client, namespace: String) {
    let all = watcher::Config::default;
    Controller::new(Api::<Website>::all(client.clone()), all())
        .owns(Api::<Deployment>::all(client.clone()), all())
        .owns(Api::<ConfigMap>::all(client.clone()), all())
        .trigger_backoff(EachSecond)
        .run(reconcile, try_again, Arc::new(Context { client, namespace }))
        .for_each(|outcome| async {
            if let Err(error) = outcome {
                eprintln!("{error}");
            }
        })
        .await;
}

async fn reconcile(site: Arc<Website>, context: Arc<Context>) -> Result<Action, finalizer::Error<kube::Error>> {
    let websites: Api<Website> = context.beside(&site);
    let work = |event| async {
        match event {
            Event::Apply(site) => context.apply(&site).await?,
            Event::Cleanup(site) => context.enter(&site, None).await?,
        }
        Ok(Action::await_change())
    };
    finalizer(&websites, FINALIZER, site, work).await
}

fn try_again(_: Arc<Website>, _: &finalizer::Error<kube::Error>, _: Arc<Context>) -> Action {
    Action::requeue(PAUSE_AFTER_ERROR)
}

impl Context {
    fn beside<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(&self, site: &Website) -> Api<K> {
        Api::namespaced(self.client.clone(), &site.namespace().unwrap_or_default())
    }

    async fn apply(&self, site: &Website) -> kube::Result<()> {
        let (name, ours) = (site.name_any(), PatchParams::apply(MANAGER).force());
        let pages: Api<ConfigMap> = self.beside(site);
        pages.patch(&name, &ours, &Patch::Apply(objects::page(site))).await?;
        let deployments: Api<Deployment> = self.beside(site);
        let deployment = deployments.patch(&name, &ours, &Patch::Apply(objects::deployment(site))).await?;
        self.enter(site, Some(&site.spec.domain)).await?;
        let status = objects::status(site, &deployment, Timestamp::now());
        if site.status.as_ref() != Some(&status) {
            let websites: Api<Website> = self.beside(site);
            websites.patch_status(&name, &ours, &Patch::Apply(status_only(&status))).await?;
        }
        Ok(())
    }

    /// Writes the website into the directory, or takes it out. An owner reference does not reach across namespaces, so
    /// garbage collection would leave the entry. Each website is a field manager of its own, whose entries leave when it
    /// applies none.
    async fn enter(&self, site: &Website, domain: Option<&str>) -> kube::Result<()> {
        let key = format!("{}.{}", site.namespace().unwrap_or_default(), site.name_any());
        let entries = domain.map(|domain| (key.clone(), domain.to_owned())).into_iter().collect();
        let metadata = ObjectMeta { name: Some(DIRECTORY.to_owned()), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, data: Some(entries), ..ConfigMap::default() };
        let maps: Api<ConfigMap> = Api::namespaced(self.client.clone(), &self.namespace);
        maps.patch(DIRECTORY, &PatchParams::apply(&key), &Patch::Apply(map)).await?;
        Ok(())
    }
}

fn status_only(status: &WebsiteStatus) -> serde_json::Value {
    json!({ "apiVersion": Website::api_version(&()), "kind": Website::kind(&()), "status": status })
}
