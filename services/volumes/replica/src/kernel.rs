//! Reads the state of devices from `/proc/drbd`, which is current and needs no process.

use std::fs;

use volume_protocol::node::Device;
use volume_protocol::{Connection, Disk, Role};

use crate::error::Error;
use crate::resource::Resource;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    pub device: Device,
    pub resync_percent: Option<u8>,
}

/// The version of the module, if it is loaded.
pub fn version() -> Option<String> {
    fs::read_to_string("/proc/drbd").ok()?.split_whitespace().nth(1).map(str::to_owned)
}

pub fn read(resource: &Resource) -> Result<Reading, Error> {
    let blank = Device { pairing: resource.pairing, ..Device::unconfigured(resource.copy) };
    let Some(minor) = resource.minor else {
        return Ok(Reading { device: blank, resync_percent: None });
    };
    let text = fs::read_to_string("/proc/drbd").map_err(Error::io("read /proc/drbd"))?;
    let sectors =
        fs::read_to_string(format!("/sys/block/drbd{minor}/size")).map_err(Error::io("read the device's size"))?;
    let reading = sectors
        .trim()
        .parse::<u64>()
        .ok()
        .and_then(|sectors| parse(&text, minor, Device { size_bytes: sectors * 512, ..blank }));
    reading.ok_or(Error::Output { origin: "/proc/drbd", text })
}

fn parse(text: &str, minor: u16, blank: Device) -> Option<Reading> {
    let prefix = format!("{minor}: cs:");
    let mut lines = text.lines().skip_while(|line| !line.trim_start().starts_with(&prefix));
    let line = lines.next()?;
    let connection = match field(line, "cs:")? {
        "Unconfigured" => return Some(Reading { device: blank, resync_percent: None }),
        "StandAlone" => Connection::StandAlone,
        "Disconnecting" | "Unconnected" | "Timeout" | "BrokenPipe" | "NetworkFailure" | "ProtocolError"
        | "TearDown" | "WFConnection" | "WFReportParams" => Connection::Connecting,
        _ => Connection::Connected,
    };
    let (roles, disks) = (field(line, "ro:")?.split_once('/')?, field(line, "ds:")?.split_once('/')?);
    let device = Device {
        connection,
        role: role(roles.0),
        peer_role: role(roles.1),
        disk: disk(disks.0),
        peer_disk: disk(disks.1),
        frozen: line.split_whitespace().next_back()?.starts_with('s'),
        ..blank
    };
    let missing_kib: u64 = field(lines.next()?, "oos:")?.parse().ok()?;
    let resyncing =
        connection == Connection::Connected && [device.disk, device.peer_disk].contains(&Disk::Inconsistent);
    let missing_percent = (missing_kib * 1024 * 100).div_ceil(blank.size_bytes.max(1)).clamp(1, 100) as u8;
    Some(Reading { device, resync_percent: resyncing.then_some(100 - missing_percent) })
}

fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split_whitespace().find_map(|word| word.strip_prefix(name))
}

fn role(name: &str) -> Role {
    if name == "Primary" { Role::Primary } else { Role::Secondary }
}

fn disk(name: &str) -> Disk {
    match name {
        "Diskless" | "Failed" => Disk::Diskless, // literal: a disk state of DRBD
        "Inconsistent" => Disk::Inconsistent,
        "Outdated" => Disk::Outdated,
        "Consistent" => Disk::Consistent,
        "UpToDate" => Disk::UpToDate,
        _ => Disk::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use volume_protocol::CopyId;

    use super::*;

    const TEXT: &str = "version: 8.4.11 (api:1/proto:86-101)
 0: cs:Unconfigured
 1: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----
    ns:0 nr:0 dw:8 dr:0 al:1 bm:0 lo:0 pe:0 ua:0 ap:1 ep:1 wo:f oos:4

12: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
    ns:0 nr:768 dw:768 dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:256
";

    #[test]
    fn each_minor_has_its_own_state() {
        let blank = Device { size_bytes: 1 << 20, ..Device::unconfigured(CopyId(1)) };
        let read = |minor| parse(TEXT, minor, blank).map(|reading| (reading.device, reading.resync_percent));
        assert_eq!(read(0), Some((blank, None)));
        assert_eq!(read(1), Some((Device { role: Role::Primary, disk: Disk::UpToDate, frozen: true, ..blank }, None)));
        assert_eq!(read(2), None);
        let connected = Device { connection: Connection::Connected, peer_role: Role::Primary, ..blank };
        assert_eq!(
            read(12),
            Some((Device { disk: Disk::Inconsistent, peer_disk: Disk::UpToDate, ..connected }, Some(75)))
        );
    }
}
