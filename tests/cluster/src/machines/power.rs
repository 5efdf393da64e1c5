//! Disks that outlive their machine, and power cuts that lose unsynced writes.

use std::{fs, net::Ipv4Addr, path::PathBuf, process::Command};

use super::{Machine, Testbed, ip};
use crate::eventually;

/// Shuts down ext4 without flushing data or journal (`EXT4_IOC_SHUTDOWN`, `EXT4_GOING_FLAGS_NOLOGFLUSH`).
const CUT_POWER: &str = "import fcntl, os, struct
fcntl.ioctl(os.open('/var/lib', os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

impl Testbed {
    fn disk(&self, name: &str) -> PathBuf {
        self.folder.join("disks").join(name)
    }

    /// Mounts the machine's disk at `/var/lib`. The disk is created on first use.
    fn mount_disk(&self, name: &str) {
        fs::create_dir_all(self.folder.join("disks")).unwrap();
        let script = r#"[ -e "$1" ] || mkfs.ext4 -q -m 0 -E lazy_journal_init=1 "$1" 4G
            mount -o loop,noinit_itable "$1" /var/lib"#;
        self.machine(name).run("sh", &["-ec", script, "sh", self.disk(name).to_str().unwrap()]);
    }

    /// Cuts the power of machines that have disks.
    pub async fn power_off(&mut self, names: &[&str]) {
        for name in names {
            self.machine(name).unplug();
        }
        for name in names {
            let machine = self.machines.remove(*name).unwrap();
            machine.run("/usr/bin/python3", &["-S", "-c", CUT_POWER]);
            ip(&format!("link delete {}", machine.port()));
            machine.kill();
            eventually("the kernel releases the disk", || async {
                let devices = Command::new("losetup").arg("--associated").arg(self.disk(name)).output().unwrap();
                devices.stdout.is_empty().then_some(())
            })
            .await;
        }
    }

    /// Destroys the disk of a machine that is powered off.
    pub fn destroy_disk(&self, name: &str) {
        fs::remove_file(self.disk(name)).unwrap();
    }

    /// Boots a machine with its disk, on a switch that [`Testbed::start`] created.
    pub fn power_on(&mut self, name: &str, address: Ipv4Addr) {
        let outer = self.boot(name);
        let mut machine = Machine::ready(name, address, outer, &self.folder);
        machine.plug(address.octets()[2]);
        // Announces the new hardware address.
        machine.renumber(address);
        self.machines.insert(name.to_owned(), machine);
        self.mount_disk(name);
    }
}
