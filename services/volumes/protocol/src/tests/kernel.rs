//! A model of DRBD on three machines, which tracks the copies that have every acknowledged write.
//!
//! Each end of a connection learns of changes and failures separately, and arbitrarily late.

use crate::node::{Action, Device, Image, Observation, Promotion};
use crate::{Connection, Disk, Record, Role};

#[derive(Clone, Copy, Debug)]
pub struct Kernel {
    pub image: Image,
    pub device: Option<Device>,
    pub has_users: bool,
    /// The copy has every acknowledged write. Only the checks may read this.
    pub complete: bool,
    /// The copy started a data generation that the other lacks.
    pub ahead: bool,
    capacity_bytes: u64,
    /// The part of the capacity that DRBD knows of.
    offered_bytes: u64,
    crashed_primary: bool,
    discarding: bool,
    /// The other end of a working connection.
    partner: Option<usize>,
}

#[derive(Clone, Debug)]
pub struct Kernels {
    pub nodes: [Kernel; 3],
    pub fencing: bool,
    /// Users were served from a copy that lacks an acknowledged write.
    pub lost: bool,
    pub may_deadlock: bool,
}

const EMPTY: Kernel = Kernel {
    image: Image::Missing,
    device: None,
    has_users: false,
    complete: false,
    ahead: false,
    capacity_bytes: 1 << 20,
    offered_bytes: 0,
    crashed_primary: false,
    discarding: false,
    partner: None,
};

impl Kernel {
    pub fn observe(&self) -> Observation {
        self.device.map_or(Observation::Down(self.image), Observation::Up)
    }

    pub fn disk(&self) -> Disk {
        self.device.map_or(Disk::Diskless, |device| device.disk)
    }

    pub fn is_primary(&self) -> bool {
        self.device.is_some_and(|device| device.role == Role::Primary)
    }

    fn up(&mut self) -> &mut Device {
        self.device.as_mut().expect("the device is up")
    }

    fn set_disk(&mut self, disk: Disk) {
        self.up().disk = disk;
        self.image = Image::Copy { id: self.up().copy, usable: disk != Disk::Inconsistent };
    }

    pub fn detach(&mut self) {
        self.crashed_primary |= self.is_primary();
        self.device = self.device.map(|device| Device { disk: Disk::Diskless, ..device });
    }
}

impl Kernels {
    pub fn new() -> Self {
        Self {
            nodes: [Kernel { image: Image::Plain, complete: true, ..EMPTY }, EMPTY, EMPTY],
            fencing: true,
            lost: false,
            may_deadlock: false,
        }
    }

    /// Returns whether the action succeeded.
    pub fn perform(&mut self, i: usize, action: &Action, record: &Record) -> bool {
        let node = &mut self.nodes[i];
        match *action {
            Action::Initialize(id) | Action::Relabel(id) => node.image = Image::Copy { id, usable: true },
            Action::Create(id) => *node = Kernel { image: Image::Copy { id, usable: false }, ..EMPTY },
            Action::Attach(id) => {
                let usable = node.image == Image::Copy { id, usable: true };
                let disk = if usable { Disk::Consistent } else { Disk::Inconsistent };
                node.offered_bytes = node.capacity_bytes;
                node.device = Some(Device { disk, ..Device::unconfigured(id) });
            }
            Action::Connect | Action::ConnectDiscarding => {
                if node.up().connection != Connection::StandAlone {
                    return false;
                }
                (node.up().connection, node.up().pairing) = (Connection::Connecting, record.pairing());
                node.discarding = *action == Action::ConnectDiscarding;
            }
            Action::Disconnect => {
                self.cut(i);
                self.notice(i);
                self.nodes[i].up().connection = Connection::StandAlone;
            }
            Action::Promote(promotion) => return self.promote(i, promotion),
            Action::Demote => (node.up().role, node.up().frozen) = (Role::Secondary, false),
            Action::Resume => {
                let frozen = std::mem::take(&mut node.up().frozen);
                node.ahead |= frozen && node.disk() == Disk::UpToDate;
                // A suspended write that reached the local disk succeeds, even if the disk is detached by now.
                if frozen && node.has_users {
                    self.acknowledge(&[i]);
                }
            }
            Action::KillUsers => node.has_users = false,
            Action::Detach => node.detach(),
            Action::Unmount => return !node.has_users && !node.up().frozen,
            Action::Down => self.power_off(i),
            Action::Grow(bytes) => node.capacity_bytes = node.capacity_bytes.max(bytes),
            Action::Resize => {
                self.may_deadlock |= node.up().connection != Connection::StandAlone || node.up().frozen;
                node.offered_bytes = node.capacity_bytes;
            }
            Action::Write(_) => {}
        }
        true
    }

    pub fn power_off(&mut self, i: usize) {
        self.cut(i);
        self.nodes[i].detach();
        (self.nodes[i].device, self.nodes[i].has_users) = (None, false);
    }

    /// Breaks the connection, without telling either end.
    pub fn cut(&mut self, i: usize) {
        if let Some(j) = self.nodes[i].partner.take() {
            self.nodes[j].partner = None;
        }
    }

    /// Node `i` learns its peer's state, or that the connection is broken.
    pub fn notice(&mut self, i: usize) {
        let peer = self.nodes[i].partner.and_then(|j| self.nodes[j].device);
        let Some(device) = self.nodes[i].device.as_mut().filter(|device| device.connection == Connection::Connected)
        else {
            return;
        };
        if let Some(peer) = peer {
            (device.peer_role, device.peer_disk) = (peer.role, peer.disk);
            return;
        }
        (device.connection, device.peer_role) = (Connection::Connecting, Role::Secondary);
        if device.peer_disk != Disk::Inconsistent {
            device.peer_disk = Disk::Unknown;
            device.frozen = self.fencing && device.role == Role::Primary;
        }
    }

    pub fn handshake(&mut self, i: usize, j: usize) {
        let listening = |k: usize| {
            self.nodes[k].device.filter(|d| d.connection == Connection::Connecting && d.disk != Disk::Diskless)?.pairing
        };
        if listening(i).is_none() || listening(i) != listening(j) {
            return;
        }
        let rank = |node: Kernel| {
            (node.disk() != Disk::Inconsistent, node.ahead, node.ahead && !node.discarding, node.crashed_primary)
        };
        let (s, t) = if rank(self.nodes[i]) >= rank(self.nodes[j]) { (i, j) } else { (j, i) };
        let (source, target) = (self.nodes[s], self.nodes[t]);
        let resync = target.disk() == Disk::Inconsistent || source.ahead || source.crashed_primary;
        let split_brain = target.ahead && !target.discarding;
        if split_brain
            || source.disk() == Disk::Inconsistent
            || (target.is_primary() && (resync || source.is_primary()))
        {
            return [s, t].into_iter().for_each(|k| self.nodes[k].up().connection = Connection::StandAlone);
        }
        self.nodes[s].set_disk(Disk::UpToDate);
        self.nodes[t].set_disk(if resync { Disk::Inconsistent } else { Disk::UpToDate });
        (self.nodes[t].ahead, self.nodes[t].crashed_primary) = (false, false);
        for (k, other) in [(s, t), (t, s)] {
            let node = &mut self.nodes[k];
            (node.partner, node.discarding) = (Some(other), false);
            (node.up().connection, node.up().frozen) = (Connection::Connected, false);
            node.up().size_bytes = source.offered_bytes.min(target.offered_bytes);
            self.notice(k);
        }
    }

    pub fn finish_resync(&mut self, target: usize) {
        if let Some(source) = self.nodes[target].partner
            && (self.nodes[source].disk(), self.nodes[target].disk()) == (Disk::UpToDate, Disk::Inconsistent)
        {
            self.nodes[target].set_disk(Disk::UpToDate);
            self.nodes[target].complete = self.nodes[source].complete;
            (self.nodes[source].ahead, self.nodes[source].crashed_primary) = (false, false);
        }
    }

    /// The users on node `i` write. Returns whether that was acknowledged.
    pub fn write(&mut self, i: usize) -> bool {
        let node = self.nodes[i];
        let Some(device) = node.device.filter(|device| node.has_users && !device.frozen) else {
            return false;
        };
        let replicating = device.connection == Connection::Connected && device.peer_disk != Disk::Diskless;
        let remote = node.partner.filter(|j| self.nodes[*j].disk() != Disk::Diskless);
        let copies: Vec<_> =
            remote.into_iter().chain([i]).filter(|k| self.nodes[*k].disk() == Disk::UpToDate).collect();
        if copies.is_empty() || (replicating && remote.is_none()) {
            return false;
        }
        self.acknowledge(&copies);
        true
    }

    fn acknowledge(&mut self, copies: &[usize]) {
        for (k, node) in self.nodes.iter_mut().enumerate() {
            self.lost |= copies.contains(&k) && !node.complete;
            node.complete &= copies.contains(&k);
            node.ahead |= copies == [k];
        }
    }

    fn promote(&mut self, i: usize, promotion: Promotion) -> bool {
        let agreed = self.nodes[i].partner.is_some_and(|j| !self.nodes[j].is_primary());
        let node = &mut self.nodes[i];
        let connected = node.up().connection == Connection::Connected;
        let fenced = promotion != Promotion::Connected || node.up().peer_disk == Disk::Inconsistent;
        let permitted = if connected { agreed } else { fenced };
        if !permitted || matches!(node.disk(), Disk::Diskless | Disk::Inconsistent) {
            return false;
        }
        (node.up().role, node.up().disk) = (Role::Primary, Disk::UpToDate);
        node.ahead |= !connected;
        true
    }
}
