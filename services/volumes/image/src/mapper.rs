//! Device mapper devices, which are named after their loop devices. They do not depend on udev.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::{
    loop_device,
    tool::{command, run},
};

pub struct Mapping {
    pub name: String,
}

pub fn is_available() -> bool {
    Path::new("/dev/mapper/control").exists() && run(command("dmsetup").arg("version")).is_ok()
}

impl Mapping {
    pub fn origin(lower: &Path) -> Self {
        Self { name: format!("forestay-{}", lower.file_name().unwrap_or_default().to_string_lossy()) }
    }

    pub fn snapshot(lower: &Path) -> Self {
        Self { name: format!("{}-snapshot", Self::origin(lower).name) }
    }

    /// None if the mapping does not exist or has never had a table.
    pub fn device(&self) -> Option<PathBuf> {
        let has_name = |entry: &fs::DirEntry| {
            fs::read_to_string(entry.path().join("dm/name")).is_ok_and(|name| name.trim() == self.name)
        };
        let found = fs::read_dir("/sys/block").ok()?.flatten().find(has_name)?;
        Some(Path::new("/dev").join(found.file_name()))
    }

    pub fn run(&self, verb: &str, arguments: &[&str]) -> io::Result<String> {
        run(command("dmsetup").args(["--noudevsync", "--noudevrules", verb]).arg(&self.name).args(arguments))
    }

    /// Loads a table that covers `lower`, and creates the mapping if needed. The next resume activates the table.
    pub fn load(&self, target: &str, lower: &Path, parameters: &str) -> io::Result<()> {
        if self.run("info", &[]).is_err() {
            self.run("create", &["--notable"])?;
        }
        let table = format!("0 {} {target} {} {parameters}", loop_device::sectors(lower)?, lower.display());
        self.run("reload", &["--table", table.trim_end()]).map(drop)
    }

    /// Passes all I/O through to `lower`. The kernel suspends and resumes the device within one call.
    pub fn set_linear(&self, lower: &Path) -> io::Result<()> {
        self.load("linear", lower, "0")?;
        self.run("resume", &["--nolockfs"]).map(drop)
    }

    pub fn remove(&self) -> io::Result<()> {
        if self.device().is_some() {
            self.run("remove", &["--retry"])?;
        }
        Ok(())
    }
}
