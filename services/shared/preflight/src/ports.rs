//! Finds the process that occupies a TCP port.

use std::{fs, path::PathBuf};

/// `TCP_LISTEN` in /proc/net/tcp.
const LISTEN: &str = "0A";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub pid: u32,
    pub name: String,
}

/// Only root can find the processes of other users.
pub fn listener(port: u16) -> Option<Listener> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let sockets: Vec<PathBuf> = tables.concat().lines().filter_map(|row| listening_socket(row, port)).collect();
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let mut descriptors = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        descriptors.find(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|file| sockets.contains(&file)))?;
        Some(Listener { pid, name: fs::read_to_string(process.path().join("comm")).ok()?.trim().to_owned() })
    })
}

/// The socket of a row, as the links in /proc/PID/fd name it.
fn listening_socket(row: &str, port: u16) -> Option<PathBuf> {
    let columns: Vec<&str> = row.split_whitespace().collect();
    let (local, state, inode) = (columns.get(1)?, columns.get(3)?, columns.get(9)?);
    (*state == LISTEN && local.ends_with(&format!(":{port:04X}"))).then(|| format!("socket:[{inode}]").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listening_sockets_of_the_port_match() {
        let row = "0: 00000000:192B 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 1";
        assert_eq!(listening_socket(row, 6443), Some("socket:[4711]".into()));
        assert_eq!(listening_socket(row, 6444), None);
        assert_eq!(listening_socket(&row.replace(LISTEN, "01"), 6443), None);
    }
}
