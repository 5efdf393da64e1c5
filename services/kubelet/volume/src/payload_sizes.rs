//! Shares one size limit among the volumes of a pod that contain API objects. Pure.

use std::collections::{HashMap, HashSet};

use kubelet_pod::expansion::Allowance;

/// For all these volumes of a pod: it can name one large key any number of times.
pub const POD_BYTES_MAX: usize = 256 << 20;

/// The configMap, secret, downwardAPI and projected volumes of a pod, by name.
#[derive(Debug, Default)]
pub(crate) struct Payloads {
    /// Their shares of [`POD_BYTES_MAX`].
    bytes: HashMap<String, usize>,
    /// Those that this process has written.
    pub written: HashSet<String>,
}

impl Payloads {
    /// Calls `write` with what the other volumes have left.
    pub fn write<E>(&mut self, volume: &str, write: impl FnOnce(&mut Allowance) -> Result<(), E>) -> Result<(), E> {
        let before = self.bytes.remove(volume).unwrap_or(0);
        let mut allowance = Allowance::new(POD_BYTES_MAX.saturating_sub(self.bytes.values().sum()));
        let outcome = write(&mut allowance);
        // After a failure, the volume may have its old or its new files.
        self.bytes.insert(volume.to_owned(), allowance.taken().max(if outcome.is_ok() { 0 } else { before }));
        self.written.extend(outcome.is_ok().then(|| volume.to_owned()));
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separately_written_volumes_share_one_limit() {
        let mut payloads = Payloads::default();
        let mut fits =
            |volume: &str, mebibytes: usize| payloads.write(volume, |left| left.take(mebibytes << 20)).is_ok();
        assert!(fits("a", 200) && fits("a", 201) && !fits("a", 300) && !fits("b", 100));
        assert!(fits("a", 100) && fits("b", 100));
    }
}
