//! Timeouts of idle IPVS connections.
//!
//! IPVS resets a connection after 15 idle minutes by default, which breaks database connection pools. In the other
//! modes conntrack keeps idle connections for a day, as kube-proxy configures it.

use std::{fs, path::Path};

use anyhow::Context as _;
use ipvs_rs::{Change, Ipvs, Timeouts};
use tracing::info;

use crate::sysctl::ESTABLISHED_SECONDS;

/// Raises the timeout for idle connections if it is too short. Returns the original timeouts, which are saved in
/// `file`.
///
/// # Errors
/// Where the kernel does not answer, or the file cannot be written.
pub async fn raise(kernel: &mut Ipvs, file: &Path) -> anyhow::Result<Timeouts> {
    let present = kernel.timeouts().await?;
    // After a crash the current values may be ours.
    let before = read_saved(file).unwrap_or(present);
    fs::write(file, text(before)).with_context(|| format!("cannot write {}", file.display()))?;
    if let Some(wanted) = wanted(present) {
        kernel.change(Change::SetTimeouts(wanted)).await.context("cannot increase IPVS timeouts")?;
        info!(
            before = present.tcp_seconds,
            now = wanted.tcp_seconds,
            "increased the IPVS timeout for idle connections"
        );
    }
    Ok(before)
}

/// Restores the timeouts saved by [`raise`].
///
/// # Errors
/// Where the kernel rejects them.
pub async fn restore(kernel: &mut Ipvs, file: &Path) -> anyhow::Result<()> {
    // Earlier builds did not change them, and left the file empty.
    if let Some(before) = read_saved(file) {
        kernel.change(Change::SetTimeouts(before)).await.context("cannot restore IPVS timeouts")?;
    }
    Ok(())
}

/// The timeouts to set if the current ones are too short. Pure.
fn wanted(present: Timeouts) -> Option<Timeouts> {
    let wanted = Timeouts { tcp_seconds: ESTABLISHED_SECONDS, ..Timeouts::default() };
    (present.tcp_seconds < ESTABLISHED_SECONDS).then_some(wanted)
}

fn text(Timeouts { tcp_seconds, tcp_fin_seconds, udp_seconds }: Timeouts) -> String {
    format!("{tcp_seconds} {tcp_fin_seconds} {udp_seconds}\n")
}

fn read_saved(file: &Path) -> Option<Timeouts> {
    let text = fs::read_to_string(file).ok()?;
    let numbers: Vec<u32> = text.split_whitespace().map_while(|number| number.parse().ok()).collect();
    let [tcp_seconds, tcp_fin_seconds, udp_seconds] = numbers[..] else { return None };
    Some(Timeouts { tcp_seconds, tcp_fin_seconds, udp_seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: Timeouts = Timeouts { tcp_seconds: 900, tcp_fin_seconds: 120, udp_seconds: 300 };

    #[test]
    fn idle_connections_are_kept_for_a_day_at_least() {
        let day = Timeouts { tcp_seconds: 86400, tcp_fin_seconds: 0, udp_seconds: 0 };
        assert_eq!(wanted(DEFAULT), Some(day));
        assert_eq!(wanted(Timeouts { tcp_seconds: 86400, ..DEFAULT }), None);
        assert_eq!(wanted(Timeouts { tcp_seconds: 7 * 86400, ..DEFAULT }), None);
    }

    #[test]
    fn what_the_machine_had_reads_back_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ipvs-is-ours");
        assert_eq!(read_saved(&file), None);
        fs::write(&file, "").unwrap();
        assert_eq!(read_saved(&file), None, "an earlier build's");
        fs::write(&file, text(DEFAULT)).unwrap();
        assert_eq!(read_saved(&file), Some(DEFAULT));
    }
}
