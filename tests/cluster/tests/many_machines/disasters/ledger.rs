//! The model: which records were acknowledged, and therefore must exist.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// Records by number, with the time of their acknowledgement.
#[derive(Default)]
pub struct Ledger(BTreeMap<u32, Instant>);

impl Ledger {
    pub fn acknowledge(&mut self, number: u32, now: Instant) {
        self.0.insert(number, now);
    }

    /// Accepts the announced loss of a restore: all records that are newer than the start of its backup.
    pub fn roll_back(&mut self, backup_started: Instant) {
        self.0.retain(|_, acknowledged| *acknowledged < backup_started);
    }

    /// Returns an error that lists the acknowledged records that were not found.
    pub fn verify(&self, found: &BTreeSet<u32>) -> Result<(), String> {
        let lost: Vec<_> = self.0.keys().filter(|number| !found.contains(number)).collect();
        match lost.len() {
            0 => Ok(()),
            count => Err(format!("{count} of {} acknowledged records are lost: {lost:?}", self.0.len())),
        }
    }
}

#[test]
fn rollback_excuses_only_records_newer_than_the_backup() {
    let (mut ledger, start) = (Ledger::default(), Instant::now());
    let at = |seconds| start + std::time::Duration::from_secs(seconds);
    ledger.acknowledge(1, at(1));
    ledger.acknowledge(2, at(3));
    assert!(ledger.verify(&[1].into()).is_err());
    ledger.roll_back(at(2));
    assert_eq!(ledger.verify(&[1].into()), Ok(()));
    assert!(ledger.verify(&[2].into()).is_err());
}
