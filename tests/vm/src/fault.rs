//! Fault injection: what can be made to fail in a testbed.

use std::time::Duration;

use anyhow::ensure;
use clap::Subcommand;
use futures::future::try_join_all;

use crate::{
    Link, Machine, Testbed,
    hardware::{Throttle, bytes, split_mount},
    machine::State,
};

#[derive(Clone, Debug, PartialEq, Subcommand)]
pub enum Fault {
    /// Kill Forestay on a machine (SIGKILL); systemd restarts it
    Kill { machine: String },
    /// Stop a machine's processor: the machine hangs
    Pause { machine: String },
    /// Resume a paused machine
    Resume { machine: String },
    /// Shut machines down cleanly, and start them again
    Reboot {
        #[arg(required = true)]
        machines: Vec<String>,
    },
    /// Cut the power of machines, all at once: data not yet written to their disks is lost
    PowerCut {
        #[arg(required = true)]
        machines: Vec<String>,
    },
    /// Switch machines on
    PowerOn {
        #[arg(required = true)]
        machines: Vec<String>,
    },
    /// Partition the network: cut machines off from all others, not from each other
    Partition {
        #[arg(required = true)]
        machines: Vec<String>,
    },
    /// Lose or delay packets from one machine to another, in this direction only
    Link {
        from: String,
        to: String,
        /// Share of packets that are lost, from 0 to 1
        #[arg(long, default_value_t = 0.0)]
        loss: f64,
        /// Delay of each packet, in milliseconds
        #[arg(long, default_value_t = 0)]
        delay_ms: u64,
    },
    /// End all partitions, losses and delays
    Heal,
    /// Fill a machine's root disk, or an extra disk given as MACHINE:/MOUNT
    FillDisk { machine: String },
    /// Free the space that fill-disk took
    FreeDisk { machine: String },
    /// Set a machine's clock forward, or back with a negative number
    Clock {
        machine: String,
        #[arg(allow_negative_numbers = true)]
        seconds: i64,
    },
}

// Extends `Fault`, which cannot gain variants because callers match it exhaustively.
#[derive(Debug, Subcommand)]
pub(crate) enum FaultCommand {
    #[command(flatten)]
    Basic(Fault),
    /// Limit the speed of each writable disk of a machine
    SlowDisk {
        machine: String,
        /// Reads and writes per second
        #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
        iops: u32,
        /// Bytes per second, such as 512K [default: unlimited]
        #[arg(long, value_name = "SIZE", value_parser = bytes)]
        bandwidth: Option<u64>,
    },
    /// Remove the limits that slow-disk set
    RestoreDisk { machine: String },
}

impl Testbed {
    pub(crate) async fn execute(&mut self, command: &FaultCommand) -> anyhow::Result<()> {
        let (machine, throttle) = match command {
            FaultCommand::Basic(fault) => return self.inject(fault).await,
            FaultCommand::SlowDisk { machine, iops, bandwidth } => {
                (machine, Throttle { iops: *iops, bytes_per_second: bandwidth.unwrap_or(0) })
            }
            FaultCommand::RestoreDisk { machine } => (machine, Throttle::default()),
        };
        self.require(&[machine], &[State::Running, State::Off])?;
        self.machine_mut(machine)?.throttle_disks(throttle).await
    }

    /// Injects a fault, and waits until it is in effect.
    ///
    /// # Errors
    /// If there is no such machine, or it is in the wrong state.
    pub async fn inject(&mut self, fault: &Fault) -> anyhow::Result<()> {
        match fault {
            Fault::Kill { machine } => self.shell(machine, "systemctl kill --signal=KILL 'forestay-*'").await,
            Fault::Pause { machine } => self.machine(machine)?.pause(),
            Fault::Resume { machine } => self.machine(machine)?.resume(),
            Fault::Reboot { machines } => {
                self.require(machines, &[State::Running])?;
                try_join_all(self.select(machines)?.map(Machine::reboot)).await.map(drop)
            }
            Fault::PowerCut { machines } => {
                self.require(machines, &[State::Running, State::Paused])?;
                try_join_all(self.select(machines)?.map(Machine::cut_power)).await.map(drop)
            }
            Fault::PowerOn { machines } => {
                self.require(machines, &[State::Off])?;
                try_join_all(self.select(machines)?.map(Machine::power_on)).await.map(drop)
            }
            Fault::Partition { machines } => self.partition(machines),
            Fault::Link { from, to, loss, delay_ms } => {
                ensure!((0.0..=1.0).contains(loss), "--loss must be between 0 and 1, not {loss}");
                self.link(from, to, Link { loss: *loss, delay: Duration::from_millis(*delay_ms) })
            }
            Fault::Heal => {
                self.heal();
                Ok(())
            }
            Fault::FillDisk { machine } => {
                let (machine, directory) = self.filler_directory(machine)?;
                let filler = format!("{directory}/filler");
                let free_space = format!("\"$(df --output=avail -B1 {directory} | tail -n 1)\"");
                // The metadata of so large a file takes space, too. So the rest is written until the disk is full.
                let fill = format!("fallocate -l {free_space} {filler}; cat /dev/zero >>{filler}; test -s {filler}");
                self.shell(machine, &fill).await
            }
            Fault::FreeDisk { machine } => {
                let (machine, directory) = self.filler_directory(machine)?;
                // A power cut may have lost the file, and must not bring it back.
                self.shell(machine, &format!("rm -f {directory}/filler && sync {directory}")).await
            }
            Fault::Clock { machine, seconds } => {
                self.shell(machine, &format!("date -s \"@$(($(date +%s) + {seconds}))\"")).await
            }
        }
    }

    /// Splits `MACHINE[:/MOUNT]` into the machine and a directory on that disk.
    fn filler_directory<'a>(&self, disk: &'a str) -> anyhow::Result<(&'a str, &'a str)> {
        let (machine, Some(mount)) = split_mount(disk)? else { return Ok((disk, "/root")) };
        ensure!(
            self.machine(machine)?.hardware.extra_disks.iter().any(|disk| disk.mount.as_deref() == Some(mount)),
            "{machine} has no disk at {mount}: start the cluster with --extra-disk SIZE:{mount}"
        );
        Ok((machine, mount))
    }

    /// Keeps a fault from affecting only some of its machines, or from waiting forever for a paused one.
    fn require(&self, machines: &[impl AsRef<str>], allowed: &[State]) -> anyhow::Result<()> {
        for name in machines.iter().map(AsRef::as_ref) {
            let state = self.machine(name)?.current_agent().state();
            let remedy = match state {
                State::Running => "power-cut",
                State::Paused => "resume",
                State::Off => "power-on",
            };
            ensure!(allowed.contains(&state), "{name} is {}: run `fault {remedy} {name}` first", state.name());
        }
        Ok(())
    }

    async fn shell(&self, machine: &str, line: &str) -> anyhow::Result<()> {
        self.require(&[machine], &[State::Running])?;
        self.machine(machine)?.shell(line).await.map(drop)
    }
}
