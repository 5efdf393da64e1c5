//! The gRPC service `forestay.cluster.v1` of a master: joining, certificate renewal, status and snapshots.

use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use api_client::{Client, Error};
use apiserver_auth::{
    authentication, authorization::Attributes, revocation::NODE_USER, tokens::signing_keys::SigningKeys,
};
use apiserver_verbs::Api;
use forestay_machine::local_machine::{Live, LocalMachine};
use forestay_pki::{
    callers::require_administrator,
    certificates::{Holder, NODES, node_subjects},
};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use jiff::Timestamp;
use objects::condition;
use process_runtime::{
    grpc::ConnectInfo,
    tls::{PeerCertificate, fingerprints},
};
use proto::{
    forestay::cluster::v1::{
        self as api, JoinMasterRequest, JoinMasterResponse, JoinNodeRequest, JoinNodeResponse, SigningKeysRequest,
        SigningKeysResponse, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse, Terms,
        cluster_server::Cluster,
    },
    k8s::core::v1::{Endpoints, Node, Secret},
};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::{
    address_flags::AddressFlags,
    addresses::problems,
    join::{
        WITHOUT_KUBELET,
        joined_nodes::{Credential, JoinedNodes},
        token::{self, MachineKind, TokenError, TokenRecord},
        token_hmac::HmacKey,
    },
    master_list, peer_port,
    revocations::grpc_status,
    signing_keys, status,
    witness::{self, on_master::WitnessOptions},
};

const JOIN_AGAIN: &str =
    "run `forestay token create --print-join-command` on a master, then run the printed command on the node";

/// The settings that apply to joining machines.
pub struct ServiceOptions {
    pub certificate_lifetime: Duration,
    pub cluster_flags: Live<Vec<String>>,
    pub api_addresses: Live<AddressFlags>,
    pub witness: WitnessOptions,
    /// Fails if this process could not start again with its configuration.
    pub check_restart: Live<anyhow::Result<()>>,
    /// The running operation, for the status.
    pub operation: Live<futures::future::BoxFuture<'static, Option<api::Operation>>>,
}

/// The cluster service of one master.
pub struct ClusterService {
    local: LocalMachine,
    options: ServiceOptions,
    signing_keys: SigningKeys,
    api: Arc<Api>,
    /// Created once, at the first request.
    admin_client: OnceLock<Client>,
}

impl ClusterService {
    pub fn new(local: LocalMachine, options: ServiceOptions, signing_keys: SigningKeys, api: Arc<Api>) -> Self {
        Self { local, options, signing_keys, api, admin_client: OnceLock::new() }
    }

    fn admin_client(&self) -> Result<Client, Status> {
        if let Some(client) = self.admin_client.get() {
            return Ok(client.clone());
        }
        let client = self.local.client_as(&Holder::Admin).map_err(internal)?;
        Ok(self.admin_client.get_or_init(|| client).clone())
    }

    fn joined_nodes(&self) -> JoinedNodes<'_> {
        JoinedNodes { store: self.api.objects.store().as_ref(), revocations: self.api.revocations() }
    }

    async fn check_token(&self, client: &Client, token: &api::Token, kind: MachineKind) -> Result<(), Status> {
        let rejected = |error: TokenError| Status::unauthenticated(error.to_string());
        let kept = match client.get::<Secret>(token::NAMESPACE, &token::object_name(&token.id)).await {
            Ok(secret) => TokenRecord::read(&secret).map(|record| (record, secret)),
            Err(Error::NotFound(_) | Error::Invalid(_)) => None,
            Err(error) => return Err(Status::unavailable(format!("cannot look up the token: {error}"))),
        };
        let (record, secret) = kept.ok_or_else(|| rejected(TokenError::Unknown(kind)))?;
        record.validate(&token.secret, kind, Timestamp::now()).map_err(rejected)?;
        let trusted =
            self.local.certificates().cluster_ca().and_then(|pem| Ok(fingerprints(&pem)?)).map_err(internal)?;
        if record.ca.is_some_and(|ca| !trusted.contains(&ca)) {
            return Err(rejected(TokenError::RotatedCa(token.id.clone(), kind)));
        }
        if kind != MachineKind::Node {
            let key = self.local.certificates().cluster_key().map_err(internal)?;
            if !HmacKey::of(&key).has_signed(&secret) {
                return Err(rejected(TokenError::Unsealed(token.id.clone(), kind)));
            }
        }
        Ok(())
    }

    /// Checks that a node may have new certificates for its present ones. Returns whether they get the group of kubelets,
    /// which requires a Node object. A renewal never adds that group.
    async fn check_renewal(
        &self,
        client: &Client,
        info: &ConnectInfo,
        name: &str,
        has_kubelet: bool,
    ) -> Result<bool, Status> {
        let user = authentication::of_certificate(info.peer.as_ref());
        let attributes = Attributes {
            verb: "create",
            version: "v1",
            resource: "nodes",
            subresource: "renewal",
            name,
            ..Attributes::default()
        };
        self.api.authorize_attributes(&user, &attributes).await.map_err(grpc_status)?;
        match client.get::<Node>("", name).await {
            // Only Kubernetes' kubelet shares its name with a separate service proxy.
            Ok(node) if !is_kubelet(info) && (has_kubelet || !objects::node::has_stock_kubelet(&node)) => {
                Err(Status::permission_denied(format!(
                    "the certificate of node {name} is for a machine without a kubelet, but a Node of that name exists: {JOIN_AGAIN}"
                )))
            }
            Ok(_) => Ok(is_kubelet(info)),
            Err(Error::NotFound(_)) if !has_kubelet => Ok(false),
            Err(Error::NotFound(_)) => Err(Status::permission_denied(format!(
                "cannot renew certificates because the cluster has no node {name}: {JOIN_AGAIN}"
            ))),
            Err(error) => Err(api_unavailable(error)),
        }
    }

    /// The peer URLs of all masters' stores, including masters that are down.
    fn store_peer_urls(&self) -> Result<Vec<String>, Status> {
        let members = self.local.store.as_ref().map(|store| store.members()).transpose()?.unwrap_or_default();
        Ok(members.into_iter().flat_map(|member| member.peer_ur_ls).collect())
    }

    async fn cluster_terms(&self, client: &Client) -> Result<Terms, Status> {
        let local = &self.local;
        let own = (local.advertise_address().to_string(), local.api_port);
        let masters = master_list::merge_masters(&[own], master_addresses(client).await?);
        Ok(Terms {
            authority: self.local.certificates().cluster_ca().map_err(internal)?,
            masters: masters
                .iter()
                .map(|(host, port)| format!("https://{}", process_runtime::tls::authority(host, *port)))
                .collect(),
            flags: (self.options.cluster_flags)(),
        })
    }

    /// With a certificate for an address of the API a node could pose as the API. That it connects from there proves
    /// nothing, except for a node on a master's own machine.
    fn check_is_not_of_api(&self, address: IpAddr, source: IpAddr) -> Result<(), Status> {
        let (local, text) = (&self.local, address.to_string());
        let masters = process_runtime::tls::endpoints(&self.store_peer_urls()?).unwrap_or_default();
        let is_of_master = address == local.advertise_address() || masters.iter().any(|(host, _)| *host == text);
        if !(self.options.api_addresses)().api_names().contains(&text) || (is_of_master && address == source) {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "{address} is an API server address (--tls-san, --virtual-address) and cannot be included in a node's certificate: pass another address with --advertise-address"
        )))
    }

    /// Checks that no other node, no master and no Service has `address`, which is not the one that the node connects from.
    async fn check_address(&self, client: &Client, name: &str, address: IpAddr, source: IpAddr) -> Result<(), Status> {
        let text = address.to_string();
        let (nodes, _) = client.list::<Node>("", api_client::Selection::default()).await.map_err(api_unavailable)?;
        let is_other = |node: &&Node| {
            let addresses = node.status.iter().flat_map(|status| &status.addresses);
            let meta = proto::Kind::meta(*node);
            meta.name != name
                && !meta.labels.contains_key(objects::label::BEHIND_NAT)
                && addresses.into_iter().any(|known| known.address == text)
        };
        let masters = master_list::merge_masters(
            &process_runtime::tls::endpoints(&self.store_peer_urls()?).unwrap_or_default(),
            master_addresses(client).await?,
        );
        let owner = match nodes.iter().find(is_other) {
            Some(node) => format!("of the node {}", proto::Kind::meta(node).name),
            None if masters.iter().any(|(host, _)| *host == text) => "of a master".to_owned(),
            None if self.local.service_cidr.contains(address) => "of a Service".to_owned(),
            None => return Ok(()),
        };
        Err(Status::permission_denied(format!(
            "{address} is the address {owner}, but this machine is connecting from {source}: pass this machine's own address with --advertise-address"
        )))
    }
}

fn is_kubelet(info: &ConnectInfo) -> bool {
    info.peer.as_ref().is_some_and(|peer| peer.organizations.iter().any(|group| group == NODES))
}

/// Whether a node shows that `address` is its own, by connecting from it. Another address, of a machine behind NAT or with
/// several ones, takes a token the first time: `renewed` is the node's present certificate if it has sent no token.
///
/// # Errors
/// For an address that the node can never have, or not without a token.
fn is_own_address(address: IpAddr, source: IpAddr, renewed: Option<&PeerCertificate>) -> Result<bool, Status> {
    if address == source {
        return Ok(true);
    }
    let refused = |why: &str| {
        Err(Status::permission_denied(format!(
            "this machine is connecting from {source} but advertises {address}: {why}"
        )))
    };
    if address.is_unspecified() || address.is_multicast() || (address.is_loopback() && !source.is_loopback()) {
        return refused("set --advertise-address to an address that the masters can reach");
    }
    if !address.is_loopback() && renewed.is_some_and(|present| !present.is_valid_for(&address.to_string())) {
        return refused(&format!("to use a new address that the master cannot see, {JOIN_AGAIN}"));
    }
    Ok(false)
}

async fn master_addresses(client: &Client) -> Result<Vec<(String, u16)>, Status> {
    match client.get::<Endpoints>(master_list::NAMESPACE, master_list::API_SERVICE).await {
        Ok(endpoints) => Ok(master_list::addresses_in(&endpoints)),
        // API servers on loopback are not listed.
        Err(Error::NotFound(_)) => Ok(Vec::new()),
        Err(error) => Err(api_unavailable(error)),
    }
}

/// Rejects the name of a ready node. One that is not ready may be this machine before it was reinstalled.
async fn check_name_is_free(client: &Client, name: &str) -> Result<(), Status> {
    let node = match client.get::<Node>("", name).await {
        Ok(node) => node,
        Err(Error::NotFound(_)) => return Ok(()),
        Err(error) => return Err(api_unavailable(error)),
    };
    let conditions = node.status.iter().flat_map(|status| &status.conditions);
    if conditions
        .into_iter()
        .any(|condition| condition.r#type == condition::READY && condition.status == condition::TRUE)
    {
        return Err(Status::already_exists(format!(
            "a node named {name} already exists and is ready: choose another --node-name; if that node is this machine, delete the node first"
        )));
    }
    Ok(())
}

fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("{error:#}"))
}

fn api_unavailable(error: Error) -> Status {
    Status::unavailable(format!("cannot call the API server: {error}"))
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn join_node(&self, request: Request<JoinNodeRequest>) -> Result<Response<JoinNodeResponse>, Status> {
        let info = request.extensions().get::<ConnectInfo>().cloned();
        let info = info.ok_or_else(|| Status::unimplemented("JoinNode is served only on the API server's TLS port"))?;
        let has_kubelet = !request.metadata().contains_key(WITHOUT_KUBELET);
        let JoinNodeRequest { token, name, address, kubelet_request, proxy_request, behind_nat } = request.into_inner();
        let problems = objects::validate::dns_subdomain(&name);
        if !problems.is_empty() {
            return Err(Status::invalid_argument(format!("invalid node name {name:?}: {}", problems.join("; "))));
        }
        let address: IpAddr = address
            .parse()
            .map_err(|_| Status::invalid_argument(format!("the node's address {address:?} is not an IP address")))?;
        let address = address.to_canonical();
        let client = self.admin_client()?;
        let is_itself = info.peer.as_ref().is_some_and(|peer| peer.common_name == format!("{NODE_USER}{name}"));
        let (credential, is_registered) = match (&token, &info.certificate) {
            (Some(token), _) => {
                self.check_token(&client, token, MachineKind::Node).await?;
                if !(is_itself && is_kubelet(&info)) {
                    check_name_is_free(&client, &name).await?;
                }
                (Credential::Token { id: &token.id }, true)
            }
            (None, Some(present)) if is_itself => {
                (Credential::Certificate(present), self.check_renewal(&client, &info, &name, has_kubelet).await?)
            }
            (None, _) => {
                return Err(Status::unauthenticated(format!(
                    "only the node {name} itself can renew its certificates; a new node needs a --token"
                )));
            }
        };
        let source = info.address.ip().to_canonical();
        if !behind_nat {
            self.check_is_not_of_api(address, source)?;
        }
        if !behind_nat && !is_own_address(address, source, credential.certificate())? {
            self.check_address(&client, &name, address, source).await?;
        }
        let authority = self.local.certificates().cluster_authority().map_err(internal)?;
        let authority = authority.ok_or_else(|| {
            Status::unimplemented("this API server does not have the CA key: send the request to a master")
        })?;
        let lifetime = self.options.certificate_lifetime;
        // Other machines, masters too, may have the address of a node behind NAT.
        let host = if behind_nat { apiserver_outbound::tunnels::SERVER_NAME.to_owned() } else { address.to_string() };
        let [kubelet, proxy] = node_subjects(&name, &host, is_registered);
        let invalid = |error: process_runtime::tls::Error| Status::invalid_argument(error.to_string());
        let kubelet_certificate = authority.certify(&kubelet_request, &kubelet, lifetime).map_err(invalid)?;
        let proxy_certificate = authority.certify(&proxy_request, &proxy, lifetime).map_err(invalid)?;
        // After signing: a revocation is either seen here, or dated no earlier than the new certificates.
        self.joined_nodes().register(&name, source, &credential, [&kubelet_certificate, &proxy_certificate]).await?;
        info!(node = name, %address, by_token = token.is_some(), "issued a node's certificates");
        let terms = Some(self.cluster_terms(&client).await?);
        Ok(Response::new(JoinNodeResponse { terms, kubelet_certificate, proxy_certificate }))
    }

    async fn list_joined_nodes(
        &self,
        request: Request<api::ListJoinedNodesRequest>,
    ) -> Result<Response<api::ListJoinedNodesResponse>, Status> {
        require_administrator(&request)?;
        let trusted = self.local.certificates().cluster_ca().map_err(internal)?;
        let nodes = self.joined_nodes().list(&trusted, Timestamp::now().as_second()).await?;
        Ok(Response::new(api::ListJoinedNodesResponse { nodes }))
    }

    async fn join_master(&self, request: Request<JoinMasterRequest>) -> Result<Response<JoinMasterResponse>, Status> {
        let client = self.admin_client()?;
        self.check_token(&client, &request.into_inner().token.unwrap_or_default(), MachineKind::Master).await?;
        let store = self.local.store.as_ref().ok_or_else(|| {
            Status::unimplemented("this cluster's roles run as separate processes: restart it with `forestay master`")
        })?;
        if store.options().peering.is_none() {
            return Err(peer_port::open(&self.local, &*self.options.check_restart));
        }
        let mut stores = vec![self.local.peer_url()];
        stores.extend(self.store_peer_urls()?);
        stores.dedup();
        let authorities = self.local.certificates().export_bundle().map_err(internal)?;
        info!("sent the CA keys to a new master");
        Ok(Response::new(JoinMasterResponse { terms: Some(self.cluster_terms(&client).await?), authorities, stores }))
    }

    async fn join_witness(
        &self,
        request: Request<api::JoinWitnessRequest>,
    ) -> Result<Response<api::JoinWitnessResponse>, Status> {
        let source = request.extensions().get::<ConnectInfo>().map(|info| info.address);
        let source =
            source.ok_or_else(|| Status::unimplemented("JoinWitness is served only on the API server's TLS port"))?;
        let api::JoinWitnessRequest { token, name, address, signing_request } = request.into_inner();
        self.check_token(&self.admin_client()?, &token.unwrap_or_default(), MachineKind::Witness).await?;
        let address = address
            .parse()
            .map_err(|_| Status::invalid_argument(format!("{address:?} is not an IP address with a port")))?;
        witness::on_master::admit(&self.options.witness, &name, (address, source), &signing_request)
            .await
            .map(Response::new)
    }

    async fn announce_witness(
        &self,
        request: Request<api::AnnounceWitnessRequest>,
    ) -> Result<Response<api::AnnounceWitnessResponse>, Status> {
        witness::search::note(&self.options.witness, request.get_ref())?;
        Ok(Response::new(api::AnnounceWitnessResponse {}))
    }

    async fn fetch_keyring(
        &self,
        request: Request<api::FetchKeyringRequest>,
    ) -> Result<Response<api::FetchKeyringResponse>, Status> {
        let keyring = self.local.certificates().keyring().ok();
        let keyring = keyring.filter(|keyring| keyring.accepts(&request.get_ref().credential));
        let keyring =
            keyring.ok_or_else(|| Status::unauthenticated("only masters of this cluster may fetch its keyring"))?;
        let address = request.extensions().get::<ConnectInfo>().map(|info| info.address.ip().to_string());
        info!(generation = keyring.generation, address, "sent the keyring to another master");
        Ok(Response::new(api::FetchKeyringResponse { keyring: keyring.to_json() }))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        require_administrator(&request)?;
        let virtual_address = (self.options.api_addresses)().virtual_address;
        let (status, problem, operation) = tokio::join!(
            status::master_status(&self.local),
            problems::of_master(&self.local, virtual_address),
            (self.options.operation)()
        );
        Ok(Response::new(StatusResponse { operation, address_problem: problem.map(Into::into), ..status? }))
    }

    async fn signing_keys(
        &self,
        request: Request<SigningKeysRequest>,
    ) -> Result<Response<SigningKeysResponse>, Status> {
        require_administrator(&request)?;
        signing_keys::change(&self.signing_keys, request.into_inner()).await.map(Response::new)
    }

    type SnapshotStream = BoxStream<'static, Result<SnapshotResponse, Status>>;

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        require_administrator(&request)?;
        let store = self.local.store.as_ref().ok_or_else(|| {
            Status::unimplemented(
                "the store is running in another process: run `etcdctl snapshot save` against that process",
            )
        })?;
        let pieces = store.snapshot().await?.map_ok(|sent| SnapshotResponse {
            piece: sent.blob,
            remaining_bytes: sent.remaining_bytes,
            revision: sent.header.unwrap_or_default().revision,
        });
        Ok(Response::new(pieces.boxed()))
    }
}

#[cfg(test)]
mod tests {
    use process_runtime::tls::{Ca, Subject};

    use super::*;

    #[test]
    fn an_address_that_the_master_does_not_see_takes_a_token_once() {
        // As masters of version 0.2 issued it to a node behind NAT.
        let subject = Subject::server("system:node:w1", ["localhost", "127.0.0.1", "192.168.0.7"]);
        let identity = Ca::create("test").unwrap().issue(&subject, Duration::from_secs(60)).unwrap();
        let present = identity.certificate().unwrap();
        let answers = |renewed| {
            ["10.0.0.7", "192.168.0.7", "10.0.0.100", "127.0.0.1", "0.0.0.0"]
                .map(|address| is_own_address(address.parse().unwrap(), [10, 0, 0, 7].into(), renewed).ok())
        };
        assert_eq!(answers(None), [Some(true), Some(false), Some(false), None, None]);
        assert_eq!(answers(Some(&present)), [Some(true), Some(false), None, None, None]);
    }
}
