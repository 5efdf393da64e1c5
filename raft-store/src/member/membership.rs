//! Membership: listing, adding and updating members, and publishing this member's attributes.

use std::{collections::BTreeMap, time::Duration};

use proto::{
    etcdserverpb,
    forestay::raft::v1::{Command, Found, Joiner, Peer, Publish, change_members_request::Change, command::Action},
};
use tokio::time::Instant;
use tonic::Status;

use super::{Bootstrap, Member, Options, failed};
use crate::{
    consensus,
    state_machine::{self, EtcdError},
};

/// Validates peer URLs and sorts them for comparison.
fn normalized_urls(mut urls: Vec<String>) -> Result<Vec<String>, EtcdError> {
    for url in &mut urls {
        url.truncate(url.trim_end_matches('/').len());
    }
    urls.sort();
    let known = urls.iter().all(|url| url.starts_with("http://") || url.starts_with("https://"));
    if urls.is_empty() || !known { Err(EtcdError::BadUrls) } else { Ok(urls) }
}

/// Delay before this member tries again to publish its attributes.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How often a member checks whether it was removed.
const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The interval while it has a leader. Leaders stop contacting the members that they have removed.
const MEMBERSHIP_RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// This member's attributes for the others.
pub(super) fn own_attributes(options: &Options) -> Peer {
    Peer {
        name: options.name.clone(),
        peer_urls: options.advertise_peer_urls.clone(),
        client_urls: options.advertise_client_urls.clone(),
        machine_version_max: options.machine_version_max,
        votes_once_ready: false,
    }
}

pub(super) fn bootstrap(options: &Options) -> consensus::Bootstrap {
    match &options.bootstrap {
        Bootstrap::SingleMember => consensus::Bootstrap::SingleMember(own_attributes(options)),
        Bootstrap::NewCluster(cluster) => consensus::Bootstrap::NewCluster(cluster.peers()),
        Bootstrap::JoinExisting(_) => consensus::Bootstrap::JoinExisting,
    }
}

/// Publishes this member's attributes once there is a leader, if they have changed.
pub(super) async fn publish_self(member: Member) {
    let shutdown = member.until_shutdown();
    loop {
        tokio::select! {
            try_publish_self = member.try_publish_self() => match try_publish_self {
                Ok(()) => return,
                Err(status) => tracing::debug!(%status, "cannot publish this member's attributes yet"),
            },
            () = shutdown.triggered() => return,
        }
        tokio::select! {
            () = tokio::time::sleep(RETRY_DELAY) => {}
            () = shutdown.triggered() => return,
        }
    }
}

impl Member {
    /// Adds a member as a learner. It is promoted once it has caught up, unless `stays_learner` is set.
    ///
    /// # Errors
    /// etcd's: invalid or duplicate URLs.
    pub async fn add_member(&self, peer_urls: Vec<String>, stays_learner: bool) -> Result<u64, Status> {
        let peer = Peer { peer_urls: normalized_urls(peer_urls)?, votes_once_ready: !stays_learner, ..Peer::default() };
        // Random: a removed member never returns with its old id.
        let member_id = rand::random::<u64>().max(1);
        self.change_members(Change::Add(Joiner { member_id, peer: Some(peer) })).await?;
        Ok(member_id)
    }

    /// # Errors
    /// etcd's: invalid or duplicate URLs, member not found.
    pub async fn update_member(&self, member_id: u64, peer_urls: Vec<String>) -> Result<(), Status> {
        let peer = Peer { peer_urls: normalized_urls(peer_urls)?, ..Peer::default() };
        self.change_members(Change::Update(Joiner { member_id, peer: Some(peer) })).await
    }

    /// # Errors
    /// etcd's errors for the change.
    pub async fn change_members(&self, change: Change) -> Result<(), Status> {
        Ok(self.raft_node().change_members(change).await?)
    }

    /// Updates this member's name and peer URLs after a restart with other flags, so that new members can find it.
    pub(super) async fn update_own_peer_urls(&self) -> Result<(), Status> {
        let peer_urls = normalized_urls(self.options().advertise_peer_urls.clone())?;
        let peer = Peer { name: self.options().name.clone(), peer_urls, ..Peer::default() };
        let agreed = self.raft_node().members().into_iter().find(|(id, ..)| *id == self.member_id());
        let is_other = agreed.is_some_and(|(_, agreed, _)| {
            (agreed.name, agreed.peer_urls) != (peer.name.clone(), peer.peer_urls.clone())
        });
        if self.options().peering.is_none() || !is_other {
            return Ok(());
        }
        let change = Change::Update(Joiner { member_id: self.member_id(), peer: Some(peer) });
        loop {
            match self.raft_node().change_members(change.clone()).await {
                // A joining member's change is in progress; members change one at a time.
                Err(EtcdError::Unhealthy) => tokio::time::sleep(RETRY_DELAY).await,
                changed => return Ok(changed?),
            }
        }
    }

    /// Waits until this member counts toward the quorum.
    pub async fn until_voter(&self) {
        self.raft_node().until_voter().await;
    }

    /// Waits until the cluster has removed this member.
    pub async fn until_removed(&self) {
        let (raft_node, mut recheck_at) = (self.raft_node(), Instant::now());
        loop {
            raft_node.while_alone().await;
            tokio::time::sleep(MEMBERSHIP_CHECK_INTERVAL).await;
            if raft_node.leader().is_some() && raft_node.is_member(self.member_id()) && Instant::now() < recheck_at {
                continue;
            }
            if raft_node.is_removed().await {
                return;
            }
            recheck_at = Instant::now() + MEMBERSHIP_RECHECK_INTERVAL;
        }
    }

    async fn try_publish_self(&self) -> Result<(), Status> {
        let raft_node = self.raft_node();
        raft_node.read_barrier().await?;
        if raft_node.applied_state().position().cluster_id == 0 {
            let found = Command { action: Some(Action::Found(Found { cluster_id: self.cluster_id() })) };
            raft_node.propose(&found).await?;
        }
        let peer = own_attributes(self.options());
        let published = state_machine::published_members(&*raft_node.applied_state().engine()).map_err(failed)?;
        if published.iter().any(|(id, known)| *id == self.member_id() && *known == peer) {
            return Ok(());
        }
        let publish = Publish { member_id: self.member_id(), peer: Some(peer) };
        raft_node.propose(&Command { action: Some(Action::Publish(publish)) }).await?;
        tracing::info!(member = format!("{:x}", self.member_id()), "member attributes published");
        Ok(())
    }

    /// All members with data. Peer URLs come from the committed membership, the rest from each member's published attributes.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub fn members(&self) -> Result<Vec<etcdserverpb::Member>, Status> {
        let mut published: BTreeMap<u64, Peer> =
            state_machine::published_members(&*self.raft_node().applied_state().engine())
                .map_err(failed)?
                .into_iter()
                .collect();
        // Its own attributes may have changed since they were published.
        published.insert(self.member_id(), own_attributes(self.options()));
        let members = self.raft_node().members().into_iter().map(|(id, agreed, is_learner)| {
            let attributes = published.remove(&id).unwrap_or(agreed.clone());
            etcdserverpb::Member {
                id,
                name: attributes.name,
                peer_ur_ls: agreed.peer_urls,
                client_ur_ls: attributes.client_urls,
                is_learner,
            }
        });
        Ok(members.collect())
    }
}
