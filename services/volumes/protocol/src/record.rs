//! The arbitration record of one volume, and who may change it in which way.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of replicated volumes that a cluster can have. [`Record::index`] is less than this.
pub const INDEX_COUNT: u16 = 1000;
/// The TCP port of the volume with index 0.
pub const FIRST_PORT: u16 = 23_000;

/// Says which copy of a volume may be written. It changes only by compare-and-swap.
///
/// The transition methods do not check their preconditions: [`Record::permits`] does.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// A value that is unique to each creation and restore of the record, after which counters can repeat.
    pub epoch: String,
    /// Raised by every write, so that each one invalidates the delayed writes before it.
    pub counter: u64,
    /// Selects the device minor and the port. Unique in the cluster.
    pub index: u16,
    pub state: State,
    /// The only node that may be primary.
    pub owner: String,
    pub owner_copy: CopyId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_copy: Option<CopyId>,
    /// The peer wants to join. The owner must make a new connection, since an existing one may be half-open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub peer_ready: bool,
    /// The owner should hand the volume to the peer once it is `Paired` and unused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub switchover: bool,
    /// The capacity that both copies should have, without metadata. Growth begins only in `Paired`.
    pub size_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum State {
    /// The owner's image is the volume, and has yet to be prepared for replication.
    New,
    /// The owner's copy has every acknowledged write, and is not connected.
    Alone,
    /// The copies are connecting or resynchronizing. The peer may not take over.
    Joining,
    /// Either node may take over, if its disk has stayed up to date since it was connected.
    Paired,
    /// The record comes from a backup. The copies must meet to find out which is newer.
    Restored,
    /// An administrator chose the owner. The peer's copy is untouched until the owner finds its own usable.
    Forced,
}

/// Identifies one copy, in the record and in the image's metadata. A rebuilt copy has a new one, even on the same node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CopyId(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer<'a> {
    Node(&'a str),
    Controller,
    /// May do what the controller may, and force a promotion.
    Administrator,
    /// A restore of the store or of the volume's files.
    Restore,
}

/// Why a change of the record is not permitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    Malformed(&'static str),
    Stale { stored: u64, written: u64 },
    NoCopy { node: String },
    Transition { from: State, to: State },
}

impl Record {
    /// A volume that consists of the image on `owner`, whose capacity is `size_bytes`.
    pub fn new(epoch: &str, index: u16, owner: &str, size_bytes: u64) -> Self {
        Self {
            epoch: epoch.to_owned(),
            counter: 0,
            index,
            state: State::New,
            owner: owner.to_owned(),
            owner_copy: CopyId::derive(epoch, 0),
            peer: None,
            peer_copy: None,
            peer_ready: false,
            switchover: false,
            size_bytes,
        }
    }

    pub fn port(&self) -> u16 {
        FIRST_PORT.saturating_add(self.index)
    }

    /// The copy that `node` should have.
    pub fn copy_of(&self, node: &str) -> Option<CopyId> {
        if self.owner == node { Some(self.owner_copy) } else { self.peer_copy.filter(|_| self.is_peer(node)) }
    }

    pub fn is_peer(&self, node: &str) -> bool {
        self.peer.as_deref() == Some(node)
    }

    /// The node that `node` replicates with.
    pub fn partner_of(&self, node: &str) -> Option<&str> {
        if self.owner == node { self.peer.as_deref() } else { self.is_peer(node).then_some(&self.owner) }
    }

    /// Identifies the two copies, whichever is the owner. Nodes connect only if they agree on it.
    pub fn pairing(&self) -> Option<u64> {
        self.peer_copy.map(|peer| peer.0.wrapping_add(self.owner_copy.0))
    }

    /// Whether [`Record::with_peer`] is permitted: in other states, the peer can have writes that the owner lacks.
    pub fn can_change_peer(&self) -> bool {
        matches!(self.state, State::New | State::Alone)
    }

    /// Either node: changes only the counter.
    pub fn touched(&self) -> Self {
        Self { counter: self.counter.wrapping_add(1), ..self.clone() }
    }

    /// The owner, or the peer in `Paired`: `node` continues alone. After a forced promotion, this drops the peer.
    pub fn claimed(&self, node: &str) -> Self {
        let next = self.entering(State::Alone).owned_by(node);
        if self.state == State::Forced { Self { peer: None, peer_copy: None, ..next } } else { next }
    }

    /// The peer: asks the owner to connect. A resync may follow, so it gives up its right to take over.
    pub fn with_peer_ready(&self) -> Self {
        let state = if self.state == State::Paired { State::Joining } else { self.state };
        Self { peer_ready: true, ..self.entering(state) }
    }

    /// The owner: is about to connect, or saw that the peer's disk is not up to date.
    pub fn joining(&self) -> Self {
        self.entering(if self.state == State::Restored { State::Restored } else { State::Joining })
    }

    /// The owner: saw that the peer's disk is up to date.
    pub fn paired(&self) -> Self {
        self.entering(State::Paired)
    }

    /// The owner in `Paired`, once it is secondary: exchanges the roles.
    pub fn handed_over(&self) -> Self {
        self.touched().owned_by(self.peer.as_deref().unwrap_or(&self.owner))
    }

    /// The controller: adds, replaces or removes the second copy. Naming the present peer rebuilds its copy.
    pub fn with_peer(&self, peer: Option<&str>) -> Self {
        let next = self.entering(self.state);
        Self { peer: peer.map(str::to_owned), peer_copy: peer.map(|_| next.new_copy()), ..next }
    }

    /// The controller: requests or cancels a switchover. Any change of the owner clears the request.
    pub fn with_switchover(&self, switchover: bool) -> Self {
        Self { switchover, ..self.touched() }
    }

    /// The controller: raises the capacity.
    pub fn grown(&self, size_bytes: u64) -> Self {
        Self { size_bytes: size_bytes.max(self.size_bytes), ..self.touched() }
    }

    /// An administrator: makes the copy on `node` the volume, and gives up the writes that it lacks.
    pub fn forced(&self, node: &str) -> Self {
        self.entering(State::Forced).owned_by(node)
    }

    /// A restore of the store: keeps the copies, and forgets which is newer.
    pub fn restored(&self, epoch: &str) -> Self {
        Self {
            epoch: epoch.to_owned(),
            switchover: false,
            peer_ready: self.peer.is_some(),
            ..self.entering(State::Restored)
        }
    }

    /// Checks what holds for every record.
    pub fn validate(&self) -> Result<(), Refusal> {
        let needs_peer = self.peer_ready || matches!(self.state, State::Joining | State::Paired);
        let faults = [
            (self.epoch.is_empty(), "the epoch is empty"),
            (self.index >= INDEX_COUNT, "the index is too large"),
            (self.owner.is_empty() || self.is_peer(""), "a node name is empty"),
            (self.is_peer(&self.owner), "the owner and the peer are the same node"),
            (self.peer.is_some() != self.peer_copy.is_some(), "peer and peerCopy must be set together"),
            (needs_peer && self.peer.is_none(), "the state requires a peer"),
        ];
        faults.into_iter().find(|(found, _)| *found).map_or(Ok(()), |(_, fault)| Err(Refusal::Malformed(fault)))
    }

    /// Checks that `writer` may replace this record with `next`, which must be equal or one transition away.
    pub fn permits(&self, writer: Writer<'_>, next: &Self) -> Result<(), Refusal> {
        if next == self {
            return Ok(());
        }
        next.validate()?;
        if writer != Writer::Restore && next.counter != self.counter.wrapping_add(1) {
            return Err(Refusal::Stale { stored: self.counter, written: next.counter });
        }
        let permitted = match writer {
            Writer::Node(node) if node == self.owner => self.permits_owner(next),
            Writer::Node(node) if self.is_peer(node) => self.permits_peer(node, next),
            Writer::Node(node) => return Err(Refusal::NoCopy { node: node.to_owned() }),
            Writer::Controller => self.permits_controller(next),
            Writer::Administrator => self.permits_controller(next) || *next == self.forced(&next.owner),
            Writer::Restore => {
                let recreated = Self::new(&next.epoch, next.index, &next.owner, next.size_bytes);
                next.epoch != self.epoch && (*next == self.restored(&next.epoch) || *next == recreated)
            }
        };
        if permitted { Ok(()) } else { Err(Refusal::Transition { from: self.state, to: next.state }) }
    }

    fn permits_owner(&self, next: &Self) -> bool {
        *next == self.touched()
            || *next == self.claimed(&self.owner)
            || match self.state {
                State::Alone => self.peer_ready && *next == self.joining(),
                State::Joining | State::Restored => {
                    *next == if self.peer_ready { self.joining() } else { self.paired() }
                }
                State::Paired => *next == self.joining() || *next == self.handed_over(),
                State::New | State::Forced => false,
            }
    }

    fn permits_peer(&self, node: &str, next: &Self) -> bool {
        *next == self.touched()
            || *next == self.with_peer_ready()
            || (self.state == State::Paired && *next == self.claimed(node))
    }

    fn permits_controller(&self, next: &Self) -> bool {
        *next == self.with_switchover(next.switchover)
            || *next == self.grown(next.size_bytes)
            || (self.can_change_peer() && *next == self.with_peer(next.peer.as_deref()))
    }

    fn entering(&self, state: State) -> Self {
        Self { state, peer_ready: false, ..self.touched() }
    }

    fn owned_by(self, node: &str) -> Self {
        if self.owner == node {
            return self;
        }
        Self {
            owner: node.to_owned(),
            owner_copy: self.copy_of(node).unwrap_or_else(|| self.new_copy()),
            peer: Some(self.owner),
            peer_copy: Some(self.owner_copy),
            switchover: false,
            ..self
        }
    }

    fn new_copy(&self) -> CopyId {
        CopyId::derive(&self.epoch, self.counter)
    }
}

impl CopyId {
    /// FNV-1a, reduced to a positive number that JavaScript reads exactly. API servers of all versions must agree on it.
    fn derive(epoch: &str, counter: u64) -> Self {
        let bytes = counter.to_le_bytes().into_iter().chain(epoch.bytes());
        let hash =
            bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        Self((hash >> 12) + 1)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(fault) => write!(f, "invalid replication record: {fault}"),
            Self::Stale { stored, written } => {
                write!(f, "the replication record's counter is {stored} and cannot become {written}: read it again")
            }
            Self::NoCopy { node } => write!(f, "node {node} has no copy of this volume"),
            Self::Transition { from, to } => {
                write!(f, "this user may not make this change to the replication record (from {from} to {to})")
            }
        }
    }
}

impl std::error::Error for Refusal {}
