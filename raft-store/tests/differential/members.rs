//! The Cluster and Maintenance services: membership changes, alarms, hashes, snapshots.

use std::time::Duration;

use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, HashKvRequest, HashRequest, Member,
    MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    MoveLeaderRequest, PutRequest, ResponseHeader, SnapshotRequest, StatusRequest, alarm_request::AlarmAction,
    cluster_client::ClusterClient, kv_client::KvClient, maintenance_client::MaintenanceClient,
};
use tonic::{Status, transport::Channel};

use super::servers::{ETCDS, etcd, is_installed, ours_with_a_door};

/// The member a request refers to.
#[derive(Clone, Copy, Debug)]
enum Who {
    /// The member that receives the request.
    Own,
    /// The member that was added last.
    Added,
    Nobody,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    List,
    /// A learner with these peer URLs; `own` is the URL of the member that receives the request.
    Add(&'static [&'static str]),
    Update(Who, &'static [&'static str]),
    Promote(Who),
    Remove(Who),
    MoveLeader(Who),
    Alarm(AlarmAction, Who, AlarmType),
    Put,
    Compact(i64),
    Hash,
    HashKv(i64),
    Defragment,
    Snapshot,
    Status,
}

const CALLS: &[Call] = &[
    Call::List,
    Call::Add(&[]),
    Call::Add(&["127.0.0.1:1"]),
    Call::Add(&["own"]),
    Call::Promote(Who::Own),
    Call::Promote(Who::Nobody),
    Call::Add(&["http://127.0.0.1:2", "http://127.0.0.1:1"]),
    Call::List,
    Call::Add(&["http://127.0.0.1:3"]),
    Call::Promote(Who::Added),
    Call::MoveLeader(Who::Added),
    Call::Update(Who::Nobody, &["http://127.0.0.1:4"]),
    Call::Update(Who::Added, &["own"]),
    Call::Update(Who::Own, &["own"]),
    Call::Remove(Who::Nobody),
    Call::Remove(Who::Added),
    Call::Remove(Who::Added),
    Call::List,
    Call::MoveLeader(Who::Own),
    Call::MoveLeader(Who::Nobody),
    Call::Put,
    Call::Alarm(AlarmAction::Get, Who::Nobody, AlarmType::None),
    Call::Alarm(AlarmAction::Activate, Who::Own, AlarmType::Nospace),
    Call::Alarm(AlarmAction::Activate, Who::Own, AlarmType::Nospace),
    Call::Put,
    Call::Status,
    Call::Alarm(AlarmAction::Get, Who::Nobody, AlarmType::Corrupt),
    Call::Alarm(AlarmAction::Get, Who::Nobody, AlarmType::Nospace),
    Call::Alarm(AlarmAction::Deactivate, Who::Nobody, AlarmType::Nospace),
    Call::Alarm(AlarmAction::Deactivate, Who::Own, AlarmType::Nospace),
    Call::Alarm(AlarmAction::Deactivate, Who::Own, AlarmType::Nospace),
    Call::Put,
    Call::Put,
    Call::Compact(3),
    Call::Hash,
    Call::HashKv(0),
    Call::HashKv(2),
    Call::HashKv(99),
    Call::Defragment,
    Call::Snapshot,
    Call::Status,
];

/// etcd drops a membership change that arrives while it applies the previous one, and never answers: repeat the
/// request.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// A store, and the ids of its members.
struct StoreClient {
    channel: Channel,
    own: Member,
    added: u64,
}

impl StoreClient {
    async fn at(channel: Channel) -> StoreClient {
        let mut client = ClusterClient::new(channel.clone());
        let list = client.member_list(MemberListRequest { linearizable: true }).await.unwrap();
        let own = list.into_inner().members.remove(0);
        StoreClient { channel, own, added: 0 }
    }

    fn id(&self, who: Who) -> u64 {
        match who {
            Who::Own => self.own.id,
            Who::Added => self.added,
            Who::Nobody => 12_345,
        }
    }

    fn name(&self, id: u64) -> &'static str {
        match id {
            0 => "none",
            id if id == self.own.id => "own",
            id if id == self.added => "added",
            _ => "another",
        }
    }

    fn urls(&self, urls: &[&str]) -> Vec<String> {
        let url = |url: &&str| if *url == "own" { self.own.peer_ur_ls[0].clone() } else { (*url).to_owned() };
        urls.iter().map(url).collect()
    }

    fn header(&self, header: Option<ResponseHeader>) -> String {
        header.map_or_else(
            || "without a header".to_owned(),
            |header| format!("from {} at {}", self.name(header.member_id), header.revision),
        )
    }

    fn members(&self, header: Option<ResponseHeader>, members: Vec<Member>) -> String {
        format!("{} {}", self.header(header), self.listed(members))
    }

    fn listed(&self, members: Vec<Member>) -> String {
        let mut message: Vec<String> = members
            .into_iter()
            .map(|member| {
                let urls = if member.id == self.own.id { Vec::new() } else { member.peer_ur_ls };
                let clients = member.client_ur_ls.len();
                format!(
                    "{} {:?} {urls:?} clients={clients} learns={}",
                    self.name(member.id),
                    member.name,
                    member.is_learner
                )
            })
            .collect();
        message.sort();
        format!("{message:?}")
    }

    async fn answer(&mut self, call: Call) -> String {
        self.message(call).await.unwrap_or_else(|status| format!("{:?} {}", status.code(), status.message()))
    }

    async fn message(&mut self, call: Call) -> Result<String, Status> {
        let mut client = ClusterClient::new(self.channel.clone());
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        let mut kv = KvClient::new(self.channel.clone());
        Ok(match call {
            Call::List => {
                let list = client.member_list(MemberListRequest { linearizable: true }).await?.into_inner();
                self.members(list.header, list.members)
            }
            Call::Add(urls) => {
                let add = MemberAddRequest { peer_ur_ls: self.urls(urls), is_learner: true };
                let added = client.member_add(add).await?.into_inner();
                let member = added.member.unwrap();
                self.added = member.id;
                format!("{} of {}", self.listed(vec![member]), self.members(added.header, added.members))
            }
            Call::Update(who, urls) => {
                let update = MemberUpdateRequest { id: self.id(who), peer_ur_ls: self.urls(urls) };
                let answer = client.member_update(update).await?.into_inner();
                self.members(answer.header, answer.members)
            }
            Call::Promote(who) => {
                let promote = MemberPromoteRequest { id: self.id(who) };
                let answer = client.member_promote(promote).await?.into_inner();
                self.members(answer.header, answer.members)
            }
            Call::Remove(who) => {
                let remove = MemberRemoveRequest { id: self.id(who) };
                let answer = client.member_remove(remove).await?.into_inner();
                self.members(answer.header, answer.members)
            }
            Call::MoveLeader(who) => {
                let moved = maintenance.move_leader(MoveLeaderRequest { target_id: self.id(who) }).await?.into_inner();
                format!("moved {}", self.header(moved.header))
            }
            Call::Alarm(action, who, alarm) => {
                let request = AlarmRequest { action: action as i32, member_id: self.id(who), alarm: alarm as i32 };
                let answer = maintenance.alarm(request).await?.into_inner();
                let alarms: Vec<_> =
                    answer.alarms.iter().map(|alarm| (self.name(alarm.member_id), alarm.alarm())).collect();
                // Without the header, which etcd 3.4 does not send.
                format!("{alarms:?}")
            }
            Call::Put => {
                let put = kv.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await?.into_inner();
                format!("put at {}", put.header.unwrap().revision)
            }
            Call::Compact(revision) => {
                kv.compact(CompactionRequest { revision, physical: true }).await?;
                "compacted".to_owned()
            }
            Call::Hash => {
                format!("hashed at {}", maintenance.hash(HashRequest {}).await?.into_inner().header.unwrap().revision)
            }
            Call::HashKv(revision) => {
                let hashed = maintenance.hash_kv(HashKvRequest { revision }).await?.into_inner();
                format!("hashed at {} from {}", hashed.header.unwrap().revision, hashed.compact_revision)
            }
            Call::Defragment => {
                let done = maintenance.defragment(DefragmentRequest {}).await?.into_inner();
                format!("defragmented {}", self.header(done.header))
            }
            Call::Snapshot => {
                let mut parts = maintenance.snapshot(SnapshotRequest {}).await?.into_inner();
                let (mut bytes, mut remaining) = (0, u64::MAX);
                while let Some(part) = parts.message().await? {
                    assert!(part.remaining_bytes <= remaining);
                    (bytes, remaining) = (bytes + part.blob.len(), part.remaining_bytes);
                }
                // The rows and their SHA-256.
                format!("more than a page: {}, {remaining} remain, odd by {}", bytes > 512, bytes % 512)
            }
            Call::Status => {
                let status = maintenance.status(StatusRequest {}).await?.into_inner();
                let errors = status.errors.join(",").replace(&self.own.id.to_string(), "own");
                let leader = self.name(status.leader);
                let header = self.header(status.header);
                format!("{header} led by {leader} learns={} sized={} {errors:?}", status.is_learner, status.db_size > 0)
            }
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_maintenance_go_as_those_of_etcd() {
    for program in ETCDS.into_iter().filter(|program| is_installed(program)) {
        let (_etcd, theirs) = etcd(program).await;
        let (node, _folder, ours) = ours_with_a_door().await;
        let (mut theirs, mut ours) = (StoreClient::at(theirs).await, StoreClient::at(ours).await);
        let mut differences = Vec::new();
        for (number, call) in CALLS.iter().enumerate() {
            let expected = loop {
                if let Ok(answer) = tokio::time::timeout(ANSWERED_WITHIN, theirs.answer(*call)).await {
                    break answer;
                }
            };
            let actual = ours.answer(*call).await;
            if actual != expected {
                differences.push(format!("{number} {call:?}\n  etcd: {expected}\n  here: {actual}"));
            }
        }
        assert!(differences.is_empty(), "as {program}:\n{}", differences.join("\n"));
        node.shutdown().await.unwrap();
    }
}
