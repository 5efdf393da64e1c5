//! Decides a node's next step for one volume.
//!
//! The caller reads the record, *then* observes the kernel, and performs the plan's actions in order until one fails.
//! Every action that lets the kernel connect or acknowledge writes follows a write of the record in the same plan. Safety
//! therefore depends neither on the age of the record, nor on time, nor on anything that a restart forgets.

use std::time::Duration;

use crate::record::{CopyId, Record, State};
use crate::status::{Connection, Disk, Role, Wait};

/// Attempts to connect that are made without a delay. An ordinary rejoin needs up to three.
const IMMEDIATE_CONNECTS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// How long the kernel takes to notice a silent peer.
    pub detect: Duration,
    /// How long the peer waits before it claims, so that a live primary wins.
    pub defer: Duration,
    /// How long a frozen primary's users may run. They can read stale data from its page cache.
    pub frozen: Duration,
    /// How long the owner waits for a peer that asked to connect.
    pub join: Duration,
    /// The pause before a failed disk or a failing connection is tried again.
    pub retry: Duration,
    /// The deadline of a request to the store.
    pub store: Duration,
    /// The deadline of a command or a local operation.
    pub command: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The kernel has no device for the volume.
    Down(Image),
    Up(Device),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    Missing,
    /// It has no replication metadata.
    Plain,
    Copy {
        id: CopyId,
        usable: bool,
    },
}

/// The kernel's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device {
    pub copy: CopyId,
    /// The [`Record::pairing`] that the connection was configured with.
    pub pairing: Option<u64>,
    pub role: Role,
    pub peer_role: Role,
    pub connection: Connection,
    pub disk: Disk,
    pub peer_disk: Disk,
    pub frozen: bool,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// Whether new users may mount the device. It takes effect before the actions.
    pub mountable: bool,
    pub waiting: Option<Wait>,
    /// When to plan again although nothing changed.
    pub recheck: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Compare-and-swap against the record that the plan was made from.
    Write(Record),
    /// Gives the existing image new metadata that declares it usable.
    Initialize(CopyId),
    /// Changes only the identity in the image's metadata.
    Relabel(CopyId),
    /// Creates an empty image that needs a full resync.
    Create(CopyId),
    /// Brings the device up. Its disk is at best `Consistent`.
    Attach(CopyId),
    Connect,
    /// Connects, and gives up local changes if both copies have some.
    ConnectDiscarding,
    Disconnect,
    Promote(Promotion),
    Demote,
    /// Completes the suspended writes, and accepts new ones.
    Resume,
    KillUsers,
    Detach,
    Unmount,
    Down,
    /// Extends the image to a capacity.
    Grow(u64),
    /// Offers the image's new space for the next connection. A primary that froze during a resize would deadlock, so this
    /// happens only in `Alone`.
    Resize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion {
    /// The kernel refuses it if the link to an up-to-date peer has failed since the observation.
    Connected,
    /// After a claim.
    Alone,
    /// After a claim of an `Outdated` disk, which only an administrator can have chosen.
    Forced,
}

/// The state machine of one copy. Times are measured from any fixed instant.
#[derive(Clone, Debug)]
pub struct Machine {
    node: String,
    timeouts: Timeouts,
    now: Duration,
    /// When the link was lost, or the last attempt to connect began.
    disconnected_at: Option<Duration>,
    frozen_at: Option<Duration>,
    disk_failed_at: Option<Duration>,
    connects: u32,
    asked_to_join: bool,
    users_killed: bool,
    grown_bytes: u64,
    resized_bytes: u64,
}

impl Machine {
    pub fn new(node: &str, timeouts: Timeouts) -> Self {
        Self {
            node: node.to_owned(),
            timeouts,
            now: Duration::ZERO,
            disconnected_at: None,
            frozen_at: None,
            disk_failed_at: None,
            connects: 0,
            asked_to_join: false,
            users_killed: false,
            grown_bytes: 0,
            resized_bytes: 0,
        }
    }

    /// Starts and stops the timers. Calling it before a read of the record lets them run during the read.
    pub fn observe(&mut self, device: &Device, now: Duration) {
        let connected = device.connection == Connection::Connected;
        self.disconnected_at = (!connected).then(|| self.disconnected_at.unwrap_or(now));
        self.frozen_at = device.frozen.then(|| self.frozen_at.unwrap_or(now));
        self.users_killed &= device.frozen;
        if connected {
            self.connects = 0;
        }
    }

    /// Notes that an action succeeded.
    pub fn completed(&mut self, action: &Action, now: Duration) {
        match action {
            Action::Connect | Action::ConnectDiscarding => {
                self.connects = self.connects.saturating_add(1);
                self.disconnected_at = Some(now);
                self.asked_to_join = false;
            }
            Action::Write(next) => self.asked_to_join = next.peer_ready && self.disconnected_at.is_some(),
            Action::Attach(_) => (self.connects, self.grown_bytes, self.resized_bytes) = (0, 0, 0),
            Action::Resize => self.resized_bytes = self.grown_bytes,
            Action::Grow(bytes) => self.grown_bytes = *bytes,
            _ => {}
        }
    }

    /// `record` is `None` if the store does not answer.
    pub fn plan(&mut self, record: Option<&Record>, observation: &Observation, now: Duration) -> Plan {
        self.now = now;
        let device = match observation {
            Observation::Up(device) => device,
            Observation::Down(image) => {
                return record.map_or(wait(Wait::Store), |record| self.bring_up(record, *image));
            }
        };
        self.observe(device, now);
        if device.frozen && !self.users_killed && self.remaining(self.frozen_at, self.timeouts.frozen).is_none() {
            self.users_killed = true;
            return act([Action::KillUsers]).because(Wait::Store);
        }
        // The kernel keeps acknowledging writes when the secondary's disk fails. A disconnect freezes it until the claim.
        let secondary_failed = match device.role {
            Role::Primary => device.peer_disk == Disk::Diskless,
            Role::Secondary => device.disk == Disk::Diskless && record.is_none(),
        };
        if secondary_failed && device.connection != Connection::StandAlone {
            return act([Action::Disconnect]).because(Wait::Store);
        }
        let Some(record) = record else {
            return Plan { mountable: device.is_serving(), ..wait(Wait::Store) };
        };
        let is_owner = record.owner == self.node;
        if record.copy_of(&self.node) != Some(device.copy) || (!is_owner && device.role == Role::Primary) {
            return act(abandon(device));
        }
        if device.disk == Disk::Diskless {
            self.disk_failed_at = Some(now);
            return without_disk(record, device, is_owner).because(Wait::FailedDisk);
        }
        if !is_owner {
            return self.as_peer(record, device);
        }
        let plan = self.as_owner(record, device);
        Plan { mountable: device.is_serving() && plan.waiting != Some(Wait::Users), ..plan }
    }

    fn bring_up(&self, record: &Record, image: Image) -> Plan {
        let Some(copy) = record.copy_of(&self.node) else {
            return wait(Wait::NotMember);
        };
        if let Some(delay) = self.remaining(self.disk_failed_at, self.timeouts.retry) {
            return wait(Wait::FailedDisk).at_most(delay);
        }
        let is_owner = record.owner == self.node;
        match (record.state, image) {
            (_, Image::Copy { id, .. }) if id == copy => act([Action::Attach(copy)]),
            (State::Alone, _) if !is_owner => act([Action::Create(copy), Action::Attach(copy)]),
            (State::New | State::Forced, _) if !is_owner => wait(Wait::Owner),
            (State::New | State::Forced, Image::Copy { usable: false, .. }) => wait(Wait::IncompleteCopy),
            (State::New, Image::Plain | Image::Copy { .. }) => act([Action::Initialize(copy), Action::Attach(copy)]),
            (State::Forced, Image::Copy { .. }) => act([Action::Relabel(copy), Action::Attach(copy)]),
            _ => wait(Wait::WrongCopy).at_most(self.timeouts.retry),
        }
    }

    fn as_owner(&self, record: &Record, device: &Device) -> Plan {
        match device.connection {
            Connection::Connecting | Connection::Connected if !is_expected_link(record, device) => {
                act([Action::Disconnect])
            }
            Connection::Connected => self.as_connected_owner(record, device),
            _ if matches!(record.state, State::New | State::Alone | State::Forced) => {
                self.as_sole_owner(record, device)
            }
            _ => self.as_disconnected_owner(record, device),
        }
    }

    /// The record says that this copy is the volume, so a restart does not matter.
    fn as_sole_owner(&self, record: &Record, device: &Device) -> Plan {
        if !matches!(device.disk, Disk::Outdated | Disk::Consistent | Disk::UpToDate) {
            wait(Wait::IncompleteCopy)
        } else if record.state != State::Alone || !device.is_serving() {
            self.claim(record, device)
        } else if self.needs_resize(device) {
            act([Action::Resize])
        } else if record.peer_ready {
            act([Action::Write(record.joining()), Action::Connect]).because(Wait::Peer)
        } else {
            wait(Wait::Peer)
        }
    }

    fn as_disconnected_owner(&self, record: &Record, device: &Device) -> Plan {
        let listening = device.connection == Connection::Connecting;
        if record.state == State::Joining
            && listening
            && device.is_serving()
            && let Some(delay) = self.remaining(self.disconnected_at, self.timeouts.join)
        {
            return wait(Wait::Peer).at_most(delay);
        }
        // A disk that was attached again may have failed earlier, while the other one took writes.
        // After a restore, only a primary that is still serving knows that it lost no claim.
        if device.disk == Disk::UpToDate && (record.state != State::Restored || device.is_serving()) {
            return self.claim(record, device);
        }
        if self.users_killed {
            // A primary cannot receive a resync.
            return act(abandon(device));
        }
        let plan = if listening || record.peer.is_none() {
            Plan { recheck: self.remaining(self.frozen_at, self.timeouts.frozen), ..Plan::default() }
        } else {
            self.connect(if record.peer_ready { record.joining() } else { record.touched() }, Action::Connect)
        };
        plan.because(if device.disk == Disk::Inconsistent { Wait::IncompleteCopy } else { Wait::PossiblyStale })
    }

    fn as_connected_owner(&self, record: &Record, device: &Device) -> Plan {
        if device.peer_role == Role::Primary {
            return wait(Wait::Peer);
        }
        if device.disk != Disk::UpToDate {
            return wait(Wait::Resync);
        }
        match (record.state, device.peer_disk == Disk::UpToDate, device.role) {
            // The kernel does not freeze when it loses a peer that is not up to date.
            (State::Paired, false, _) => act([Action::Write(record.joining())]),
            (State::Joining | State::Restored, true, _) => act([Action::Write(record.paired())]),
            (State::Paired, _, Role::Primary) if record.switchover => {
                act([Action::Unmount, Action::Demote]).because(Wait::Users)
            }
            (State::Paired, _, Role::Secondary) if record.switchover => act([Action::Write(record.handed_over())]),
            (State::Paired | State::Joining, _, Role::Secondary) => {
                act([Action::Write(record.touched()), Action::Promote(Promotion::Connected)])
            }
            (State::Paired, ..) if self.needs_resize(device) => act([Action::Disconnect]),
            (State::Paired, _, Role::Primary) => self.grow(record),
            _ => wait(Wait::Resync),
        }
    }

    fn as_peer(&self, record: &Record, device: &Device) -> Plan {
        let may_listen = match record.state {
            State::New | State::Forced => false,
            State::Alone => record.peer_ready,
            State::Joining | State::Paired | State::Restored => true,
        };
        if device.connection != Connection::StandAlone && (!may_listen || device.pairing != record.pairing()) {
            return act([Action::Disconnect]).because(Wait::Owner);
        }
        let up_to_date = device.disk == Disk::UpToDate;
        match (device.connection, record.state) {
            (Connection::Connected, _) if !up_to_date || device.peer_disk != Disk::UpToDate => wait(Wait::Resync),
            (Connection::Connected, State::Paired) if self.needs_resize(device) => {
                act([Action::Write(record.with_peer_ready())])
            }
            (Connection::Connected, State::Paired) => self.grow(record),
            (Connection::StandAlone, State::Alone) if self.needs_resize(device) => act([Action::Resize]),
            (_, State::New | State::Forced) | (Connection::Connected, _) => wait(Wait::Owner),
            (_, State::Paired) if up_to_date => match self.remaining(self.disconnected_at, self.timeouts.defer) {
                Some(delay) => wait(Wait::Owner).at_most(delay),
                None => self.claim(record, device),
            },
            (Connection::Connecting, _) => wait(Wait::PossiblyStale),
            (Connection::StandAlone, _) => self.rejoin(record).because(Wait::PossiblyStale),
        }
    }

    /// The peer connects only once the owner has dropped its old connection, on which it may be frozen.
    fn rejoin(&self, record: &Record) -> Plan {
        match (record.state, self.asked_to_join, record.peer_ready) {
            // Only `Alone` proves that none of this copy's additional writes was acknowledged.
            (State::Alone, ..) => self.connect(record.with_peer_ready(), Action::ConnectDiscarding),
            (State::Paired, ..) | (_, false, _) => act([Action::Write(record.with_peer_ready())]),
            (_, true, true) => Plan::default(),
            (_, true, false) => self.connect(record.touched(), Action::Connect),
        }
    }

    fn claim(&self, record: &Record, device: &Device) -> Plan {
        if device.connection != Connection::StandAlone {
            // Otherwise the copies could reconnect and diverge while the claim is in flight.
            return act([Action::Disconnect]);
        }
        let start = match (device.role, device.disk) {
            (Role::Primary, _) => device.frozen.then_some(Action::Resume),
            (Role::Secondary, Disk::Outdated) => Some(Action::Promote(Promotion::Forced)),
            (Role::Secondary, _) => Some(Action::Promote(Promotion::Alone)),
        };
        act([Action::Write(record.claimed(&self.node))].into_iter().chain(start)).because(Wait::Store)
    }

    fn connect(&self, next: Record, connect: Action) -> Plan {
        match self.remaining(self.disconnected_at, self.timeouts.retry) {
            Some(delay) if self.connects >= IMMEDIATE_CONNECTS => Plan::default().at_most(delay),
            _ => act([Action::Write(next), connect]),
        }
    }

    fn grow(&self, record: &Record) -> Plan {
        act((self.grown_bytes < record.size_bytes).then_some(Action::Grow(record.size_bytes)))
    }

    fn needs_resize(&self, device: &Device) -> bool {
        self.resized_bytes.max(device.size_bytes) < self.grown_bytes
    }

    fn remaining(&self, since: Option<Duration>, timeout: Duration) -> Option<Duration> {
        (since? + timeout).checked_sub(self.now).filter(|remaining| !remaining.is_zero())
    }
}

/// Takes a device down without acknowledging a suspended write.
///
/// The users die first, because a write that reached the local disk can still report success. The disk is detached before
/// I/O resumes, so that all later writes fail.
pub fn abandon(device: &Device) -> Vec<Action> {
    let primary = device.role == Role::Primary;
    let steps = [
        (primary, Action::KillUsers),
        (device.connection != Connection::StandAlone, Action::Disconnect),
        (primary && device.disk != Disk::Diskless, Action::Detach),
        (primary, Action::Resume),
        (primary, Action::Unmount),
        (true, Action::Down),
    ];
    steps.into_iter().filter_map(|(needed, action)| needed.then_some(action)).collect()
}

fn without_disk(record: &Record, device: &Device, is_owner: bool) -> Plan {
    let has_successor = is_owner
        && device.connection == Connection::Connected
        && is_expected_link(record, device)
        && device.peer_disk == Disk::UpToDate;
    match (has_successor, record.state, device.role) {
        (true, State::Joining, _) => act([Action::Write(record.paired())]),
        (true, State::Paired, Role::Primary) => act([Action::KillUsers, Action::Unmount, Action::Demote]),
        (true, State::Paired, Role::Secondary) => act([Action::Write(record.handed_over())]),
        _ => act(abandon(device)),
    }
}

/// Whether the owner may keep its connection, and believe what it shows of the peer.
fn is_expected_link(record: &Record, device: &Device) -> bool {
    matches!(record.state, State::Joining | State::Paired | State::Restored)
        && !record.peer_ready
        && device.pairing == record.pairing()
}

fn act(actions: impl IntoIterator<Item = Action>) -> Plan {
    Plan { actions: actions.into_iter().collect(), ..Plan::default() }
}

fn wait(reason: Wait) -> Plan {
    Plan::default().because(reason)
}

impl Plan {
    fn because(self, reason: Wait) -> Self {
        Self { waiting: Some(reason), ..self }
    }

    fn at_most(self, delay: Duration) -> Self {
        Self { recheck: Some(delay), ..self }
    }
}

impl Device {
    /// A device with neither a disk nor a connection.
    pub fn unconfigured(copy: CopyId) -> Self {
        Self {
            copy,
            pairing: None,
            role: Role::Secondary,
            peer_role: Role::Secondary,
            connection: Connection::StandAlone,
            disk: Disk::Diskless,
            peer_disk: Disk::Unknown,
            frozen: false,
            size_bytes: 0,
        }
    }

    pub fn is_serving(&self) -> bool {
        self.role == Role::Primary && self.disk == Disk::UpToDate && !self.frozen
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            detect: Duration::from_secs(6),
            defer: Duration::from_secs(3),
            frozen: Duration::from_secs(15),
            join: Duration::from_secs(15),
            retry: Duration::from_secs(20),
            store: Duration::from_secs(3),
            command: Duration::from_secs(60),
        }
    }
}
