//! The endpoints of the Service `kubernetes` are the running API servers. Each registers itself with a lease.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use api_client::{Client, Selection};
use apiserver::{api::RequestContext, storage::Store};
use async_trait::async_trait;
use futures::stream::BoxStream;
use proto::{
    etcdserverpb::{
        RangeRequest, RangeResponse, RequestOp, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest,
        WatchResponse, request_op::Request,
    },
    k8s::{core::v1::Endpoints, discovery::v1::EndpointSlice},
};
use tests::{eventually, stores::StoreKind};
use tonic::Status;

/// A store that can be disconnected from one API server, as if that was killed.
struct DisconnectableStore {
    store: Arc<dyn Store>,
    is_cut: Arc<AtomicBool>,
    /// The next key that is written under a lease is lost.
    forgets: AtomicBool,
}

impl DisconnectableStore {
    fn way(&self) -> Result<&dyn Store, Status> {
        if self.is_cut.load(Ordering::SeqCst) { Err(Status::unavailable("cut off")) } else { Ok(&*self.store) }
    }
}

#[async_trait]
impl Store for DisconnectableStore {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.way()?.range(request).await
    }
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let leases = |op: &RequestOp| matches!(&op.request, Some(Request::RequestPut(put)) if put.lease != 0);
        if request.success.iter().any(leases) && self.forgets.swap(false, Ordering::SeqCst) {
            return Err(Status::unavailable("the leader was lost"));
        }
        self.way()?.txn(request).await
    }
    async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.way()?.compact(revision).await
    }
    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        self.way()?.watch(create).await
    }
    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status> {
        self.way()?.lease_grant(ttl_seconds).await
    }
    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        self.way()?.lease_keep_alive(id).await
    }
    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        self.way()?.lease_revoke(id).await
    }
    async fn status(&self) -> Result<StatusResponse, Status> {
        self.way()?.status().await
    }
}

/// Addresses and ports behind the `kubernetes` Service, where Endpoints and EndpointSlices agree on them.
async fn listed(client: &Client) -> Option<BTreeSet<String>> {
    let endpoints = client.get::<Endpoints>("default", "kubernetes").await.ok()?;
    let in_endpoints: BTreeSet<String> = endpoints
        .subsets
        .iter()
        .flat_map(|subset| subset.addresses.iter().map(|address| format!("{}:{}", address.ip, subset.ports[0].port)))
        .collect();
    let of_service = Selection { labels: "kubernetes.io/service-name=kubernetes".into(), ..Selection::default() };
    let (slices, _) = client.list::<EndpointSlice>("default", of_service).await.ok()?;
    let in_slices: BTreeSet<String> = slices
        .iter()
        .flat_map(|slice| {
            let port = slice.ports.first().and_then(|port| port.port).unwrap_or_default();
            slice.endpoints.iter().map(move |endpoint| format!("{}:{port}", endpoint.addresses[0]))
        })
        .collect();
    (in_endpoints == in_slices).then_some(in_slices)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_kubernetes_service_has_exactly_the_running_apiservers() {
    let running_store = StoreKind::InMemory.start().await.unwrap();
    // Two machines, and a second master on the first.
    let places = ["10.0.0.1:6443", "10.0.0.2:6443", "10.0.0.1:6543"];
    let apiservers: Vec<(apiserver::Server, Arc<AtomicBool>)> = places
        .iter()
        .map(|place| {
            let place: SocketAddr = place.parse().unwrap();
            let options = apiserver::ApiOptions { advertise: Some((place.ip(), place.port())), ..Default::default() };
            let is_cut = Arc::<AtomicBool>::default();
            // The first word of each is lost, with the leader of the store perhaps.
            let store = running_store.store.clone();
            let store = DisconnectableStore { store, is_cut: is_cut.clone(), forgets: AtomicBool::new(true) };
            (apiserver::Server::new(options.into(), Arc::new(store)), is_cut)
        })
        .collect();
    for (apiserver, _) in &apiservers {
        apiserver.start().await;
    }
    let admin =
        RequestContext { user: "kubernetes-admin".into(), groups: vec!["system:masters".into()], ..Default::default() };
    let client = Client::from_channel(apiservers[0].0.channel_as(admin));
    let names = async |living: &[&str]| {
        let living: BTreeSet<String> = living.iter().map(|place| (*place).to_owned()).collect();
        eventually("the Service names them", || async { (listed(&client).await? == living).then_some(()) }).await;
    };
    names(&places).await;
    // Killed: its lease runs out.
    apiservers[1].1.store(true, Ordering::SeqCst);
    names(&[places[0], places[2]]).await;
    // Back again.
    apiservers[1].1.store(false, Ordering::SeqCst);
    names(&places).await;
    // Stopped in order.
    apiservers[1].0.stop().await;
    apiservers[2].0.stop().await;
    names(&[places[0]]).await;
    apiservers[0].0.stop().await;
    running_store.stop().await;
}
