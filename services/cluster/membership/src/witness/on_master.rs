//! What a master does for the witness: admits it, keeps its certificate, settings and address current, and reports on it.

use std::{convert::Infallible, fs, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use forestay_machine::{
    calls::status_text,
    local_machine::{Live, LocalMachine},
};
use forestay_pki::{certificates::Holder, keyring::Authorities};
use jiff::Timestamp;
use process_runtime::tls::{
    self, ClientTls, PeerCertificate, Subject, Transport, Validity, is_signed_by, write_private,
};
use proto::forestay::cluster::v1::{
    Certificate, DescribeWitnessRequest, DescribeWitnessResponse, JoinWitnessResponse, WitnessCredentials,
    WitnessStatus, witness_maintenance_client::WitnessMaintenanceClient,
};
use raft_store::{
    Member,
    witness::{WitnessMember, server_name},
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tonic::{Response, Status, transport::Channel};
use tracing::{debug, info, warn};

use super::{
    search,
    settings::{self, MasterView},
};

/// File of a master: the URL of the witness, for `forestay recover`.
const KNOWN_WITNESS: &str = "known-witness";
/// Shorter than the time for which `stay` waits for the status.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two looks at the membership, and after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Between two looks at its certificate.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

type Client = WitnessMaintenanceClient<Channel>;

/// What a master needs to admit and maintain the witness.
pub struct WitnessOptions {
    pub local: LocalMachine,
    pub certificate_lifetime: Duration,
    /// The cluster-wide flags that a witness uses.
    pub flags: Live<Vec<String>>,
    /// Signals that this master has adopted a new keyring.
    pub keyring_changes: watch::Sender<()>,
    /// The address that the witness last announced.
    pub announced_witness: watch::Sender<Option<SocketAddr>>,
}

/// Which certificate the server must have.
#[derive(Clone, Copy)]
pub enum Expect {
    ThisAddress,
    /// That of the witness with this id, for any address.
    Member(u64),
}

/// Adds a witness whose token is valid, and which has connected from `source`.
pub async fn admit(
    options: &WitnessOptions,
    name: &str,
    (address, source): (SocketAddr, SocketAddr),
    signing_request: &str,
) -> Result<JoinWitnessResponse, Status> {
    let store = options.local.store.as_ref().filter(|store| store.options().peering.is_some());
    let store = store.ok_or_else(|| Status::unimplemented("a witness needs two masters: add the second one first"))?;
    let problems = objects::validate::dns_subdomain(name);
    if !problems.is_empty() {
        return Err(Status::invalid_argument(format!("invalid --node-name {name:?}: {}", problems.join("; "))));
    }
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    check_address(address, source, &master_endpoints(&options.local, store))?;
    let keyring = options.local.certificates().keyring().map_err(|error| Status::internal(format!("{error:#}")))?;
    let url = format!("https://{address}");
    let issued = |id| {
        let issued = issue(&keyring.store, (id, &url), signing_request, options.certificate_lifetime);
        issued.map_err(|error| Status::invalid_argument(format!("{error:#}")))
    };
    // A faulty request must add no member.
    issued(0)?;
    let member_id = store.add_witness(name, &url).await?;
    let credentials = issued(member_id)?;
    info!(witness = name, url, "added a witness");
    Ok(JoinWitnessResponse { cluster_id: store.cluster_id(), member_id, credentials: Some(credentials) })
}

/// This master is where it is now: without the witness it may lack the quorum to change the membership.
pub(super) fn master_endpoints(local: &LocalMachine, store: &Member) -> Vec<(String, u16)> {
    let others = store.members().unwrap_or_default().into_iter().filter(|member| member.id != store.member_id());
    let urls = others.flat_map(|member| member.peer_ur_ls).chain([local.peer_url()]);
    urls.flat_map(|url| tls::endpoints(&[url]).unwrap_or_default()).collect()
}

/// With a certificate for a master's address, the witness could answer in its place and receive the data.
pub(super) fn check_address(address: SocketAddr, source: SocketAddr, masters: &[(String, u16)]) -> Result<(), Status> {
    let (ip, host) = (address.ip(), address.ip().to_string());
    let is_unfit = match ip.is_loopback() {
        // A trial on one machine.
        true => !source.ip().to_canonical().is_loopback() || masters.contains(&(host, address.port())),
        false => ip.is_unspecified() || ip.is_multicast() || masters.iter().any(|(master, _)| *master == host),
    };
    if is_unfit || address.port() == 0 {
        return Err(Status::invalid_argument(format!(
            "a witness cannot use {address}: set --advertise-address and --store-peer-port to an address on a third \
             machine that the masters can reach"
        )));
    }
    Ok(())
}

fn issue(
    authorities: &Authorities,
    (id, url): (u64, &str),
    signing_request: &str,
    lifetime: Duration,
) -> Result<WitnessCredentials> {
    let hosts = tls::endpoints(&[url.to_owned()])?.into_iter().map(|(host, _)| host).chain([server_name(id)]);
    let certificate =
        authorities.signer.open()?.certify(signing_request, &Subject::server("witness", hosts), lifetime)?;
    Ok(WitnessCredentials {
        certificate: certificate + &authorities.signer.intermediates(),
        authorities: authorities.trusted_pem(),
    })
}

fn is_current(id: u64, credentials: &WitnessCredentials, authorities: &Authorities) -> bool {
    credentials.authorities == authorities.trusted_pem()
        && is_signed_by(&credentials.certificate, &authorities.signer.certificate)
        && PeerCertificate::from_pem(&credentials.certificate).is_ok_and(|own| own.is_valid_for(&server_name(id)))
}

fn validity(credentials: &WitnessCredentials) -> Option<Validity> {
    PeerCertificate::from_pem(&credentials.certificate).ok()?.validity()
}

/// Every master does this, also without a quorum.
pub async fn maintain(options: &WitnessOptions, store: &Member) -> Infallible {
    let (mut changes, path) = (options.keyring_changes.subscribe(), options.local.data_dir.join(KNOWN_WITNESS));
    let (mut announced, mut saved) =
        (options.announced_witness.subscribe(), fs::read_to_string(&path).unwrap_or_default());
    let (mut seen, mut due) = (None, Instant::now());
    loop {
        let has_new_keyring = timeout(RETRY_DELAY, changes.changed()).await.is_ok();
        let Some(witness) = store.witness() else { continue };
        if saved != witness.url {
            saved.clone_from(&witness.url);
            if let Err(error) = write_private(&path, &saved) {
                warn!(%error, "cannot save the witness's address");
            }
        }
        let view = view_of(options, store).await;
        let has_changed = seen.replace((witness.clone(), view.clone())) != seen;
        if has_new_keyring || has_changed || announced.borrow_and_update().has_changed() || due <= Instant::now() {
            due = Instant::now();
            match Box::pin(look_after(options, store, &witness, &view)).await {
                Ok(()) => due += CHECK_INTERVAL.min(options.certificate_lifetime / 20),
                // The store logs that it is unreachable, and `stay doctor` that its certificate is overdue.
                Err(error) => debug!(error = format!("{error:#}"), "cannot maintain the witness; retrying"),
            }
        }
    }
}

async fn view_of(options: &WitnessOptions, store: &Member) -> MasterView {
    let leads = store.status().await.is_ok_and(|status| status.leader == store.member_id());
    MasterView {
        api_url: format!("https://{}", SocketAddr::new(options.local.advertise_address(), options.local.api_port)),
        hosts: master_endpoints(&options.local, store).into_iter().map(|(host, _)| host).collect(),
        flags: leads.then(|| (options.flags)()),
    }
}

async fn look_after(
    options: &WitnessOptions,
    store: &Member,
    witness: &WitnessMember,
    view: &MasterView,
) -> Result<()> {
    let described = describe(&options.local, witness, Expect::ThisAddress, DescribeWitnessRequest::default()).await;
    let (mut client, described) = match described {
        Ok(described) => described,
        Err(error) => return search::run(options, store, witness).await.with_context(|| format!("{error:#}")),
    };
    if !described.has_leader && is_ahead(&described, store) {
        warn!(
            "this master cannot lead because it lacks writes that another master committed with the witness: start \
             that master; if it is permanently lost, run `forestay recover --force` to continue without those writes"
        );
    }
    let (authorities, present) =
        (options.local.certificates().keyring()?.store, described.credentials.clone().unwrap_or_default());
    if !is_current(witness.id, &present, &authorities)
        || validity(&present).is_none_or(|time| time.is_due(Timestamp::now()))
    {
        renew(options, &mut client, witness, &described).await?;
    }
    if witness.url != witness.agreed_url {
        timeout(ANSWER_TIMEOUT, store.commit_witness_url(witness)).await.context("the store has no quorum")??;
        info!(witness = witness.name, url = witness.url, "updated the witness's address in the membership");
    }
    let present = described.settings.unwrap_or_default();
    let wanted = settings::wanted(&present, view, &options.local.certificates().cluster_ca()?);
    if wanted != present {
        answer(client.configure(wanted)).await?;
        // The other master may have written at the same time.
        return Err(anyhow!("the witness has not confirmed its settings yet"));
    }
    Ok(())
}

pub(super) async fn renew(
    options: &WitnessOptions,
    client: &mut Client,
    witness: &WitnessMember,
    described: &DescribeWitnessResponse,
) -> Result<()> {
    // Read after the signing request: see `Maintenance::next_key`.
    let (authorities, lifetime) = (options.local.certificates().keyring()?.store, options.certificate_lifetime);
    answer(client.renew(issue(&authorities, (witness.id, &witness.url), &described.signing_request, lifetime)?))
        .await?;
    info!(witness = witness.name, "renewed the witness's certificate");
    Ok(())
}

fn is_ahead(described: &DescribeWitnessResponse, store: &Member) -> bool {
    described.state.and_then(|state| state.required).is_some_and(|required| !store.has_log_up_to(&required))
}

/// `None` if the cluster has no witness.
pub async fn status(local: &LocalMachine) -> Option<WitnessStatus> {
    let store = local.store.as_ref()?;
    let witness = store.witness()?;
    let described = describe(local, &witness, Expect::ThisAddress, DescribeWitnessRequest { check_disk: true }).await;
    let known =
        WitnessStatus { name: witness.name, url: witness.url, votes: witness.votes, ..WitnessStatus::default() };
    let described = match described {
        Ok((_, described)) => described,
        Err(error) => return Some(WitnessStatus { silence: format!("{error:#}"), ..known }),
    };
    let (is_ahead, credentials) = (is_ahead(&described, store), described.credentials.unwrap_or_default());
    let keyring = local.certificates().keyring();
    Some(WitnessStatus {
        version: described.version,
        certificate: validity(&credentials).map(|Validity { issued, ends }| Certificate {
            name: "witness".to_owned(),
            issued: issued.as_second(),
            ends: ends.as_second(),
        }),
        has_current_authorities: keyring.is_ok_and(|keyring| is_current(witness.id, &credentials, &keyring.store)),
        is_ahead,
        disk_error: described.disk_error,
        ..known
    })
}

/// What the witness of this cluster says, if there is one and it answers. It needs no running store.
pub async fn describe_known(local: &LocalMachine, cluster_id: u64) -> Option<DescribeWitnessResponse> {
    let url = fs::read_to_string(local.data_dir.join(KNOWN_WITNESS)).ok()?;
    let mut client = Client::new(connect(local, &url, Expect::ThisAddress).ok()?);
    let described = answer(client.describe(DescribeWitnessRequest::default())).await.ok()?;
    (described.state?.cluster_id == cluster_id).then_some(described)
}

pub(super) async fn describe(
    local: &LocalMachine,
    witness: &WitnessMember,
    expect: Expect,
    request: DescribeWitnessRequest,
) -> Result<(Client, DescribeWitnessResponse)> {
    let mut client = Client::new(connect(local, &witness.url, expect)?);
    let described = answer(client.describe(request)).await?;
    ensure!(
        described.state.unwrap_or_default().member_id == witness.id,
        "a different witness is running at that address"
    );
    Ok((client, described))
}

/// # Errors
/// Where this master's certificates cannot be read.
pub fn connect(local: &LocalMachine, url: &str, expect: Expect) -> Result<Channel> {
    let certificates = local.certificates();
    let server_name = if let Expect::Member(id) = expect { Some(server_name(id)) } else { None };
    let identity =
        certificates.identity(&Holder::Store)?.with_transport(Transport { server_name, ..Transport::default() });
    Ok(tls::channel(&[url.to_owned()], &ClientTls { ca_pem: certificates.store_ca()?, identity: Some(identity) })?)
}

/// # Errors
/// Where the witness refuses, or is slow.
pub async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T> {
    let answer = timeout(ANSWER_TIMEOUT, call).await.ok();
    let answer = answer.with_context(|| format!("no response within {} s", ANSWER_TIMEOUT.as_secs()))?;
    answer.map(Response::into_inner).map_err(|status| anyhow!("{}", status_text(&status)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_gets_no_certificate_for_the_address_of_a_master() {
        let masters = [("10.0.0.1".to_owned(), 2380)];
        let is_fit =
            |address: &str| check_address(address.parse().unwrap(), ([10, 0, 0, 3], 9).into(), &masters).is_ok();
        assert!(is_fit("10.0.0.3:2380") && is_fit("192.0.2.7:2380"));
        for unfit in ["10.0.0.1:2381", "127.0.0.1:2380", "0.0.0.0:2380", "10.0.0.3:0"] {
            assert!(!is_fit(unfit), "{unfit}");
        }
    }
}
