//! Adds `RefuseManualStop` to the monitors' units that version 0.3 started. See docs/design/0060.

use std::path::Path;

use files::Durability;
use kubelet_host::state_file;

use super::{
    file_error,
    programs::{SLICE, output, plain},
};
use crate::Error;

/// systemd removes drop-ins in this directory together with their unit.
const TRANSIENT_UNITS: &str = "/run/systemd/transient";

/// `systemctl set-property` cannot change this property, so it takes a drop-in and a reload.
pub async fn protect() -> Result<(), Error> {
    let shown =
        output(plain("systemctl").args(["show", "--property=Id,Slice,RefuseManualStop", "run-*.service"])).await?;
    let shown = String::from_utf8_lossy(&shown);
    let units = unprotected(&shown);
    for unit in &units {
        let path = Path::new(TRANSIENT_UNITS).join(format!("{unit}.d/forestay.conf"));
        state_file::replace(&path, b"[Unit]\nRefuseManualStop=yes\n", 0o644, Durability::Unsynced)
            .map_err(file_error(&path))?;
    }
    if !units.is_empty() {
        output(plain("systemctl").arg("daemon-reload")).await?;
    }
    Ok(())
}

/// Parses the output of `systemctl show`, which has one paragraph per unit.
fn unprotected(shown: &str) -> Vec<&str> {
    let units = shown.split("\n\n").filter_map(|unit| {
        let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key));
        value("Id=").filter(|_| value("Slice=") == Some(SLICE) && value("RefuseManualStop=") == Some("no"))
    });
    units.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprotected_monitors_are_changed() {
        let units = [(SLICE, "old", "no"), (SLICE, "new", "yes"), ("system.slice", "foreign", "no")];
        let shown = units.map(|(slice, id, refuses)| format!("Slice={slice}\nId={id}\nRefuseManualStop={refuses}\n"));
        assert_eq!(unprotected(&shown.join("\n")), ["old"]);
    }
}
