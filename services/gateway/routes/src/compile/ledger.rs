//! Totals over all routes and Ingresses, which let a pass compile only some of them.

use std::{collections::HashMap, sync::Arc};

use super::{budget::BYTES_MAX, ownership::RECORD_BYTES_MAX};
use crate::key::Key;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Total {
    /// The routes that are attached to a listener of a Gateway.
    Attached(Key, String),
    /// The references to a backend in the table of a Gateway.
    BackendUses(Key, String),
    /// An upper bound of what a namespace adds to any table.
    TableBytes(Arc<str>),
    /// An upper bound of the size of a namespace's Secrets on the shared Gateway.
    CertificateBytes(Arc<str>),
    /// An upper bound of what a namespace adds to the record of host owners.
    RecordBytes(Arc<str>),
    /// The Ingresses of this controller.
    Ingresses,
    /// The routes that wait for the shared Gateway to be created.
    WaitingRoutes,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    totals: HashMap<Total, usize>,
    shares: HashMap<Key, Vec<(Total, usize)>>,
    /// Whether a namespace may exceed a limit. Each of its routes then depends on all older ones.
    pub may_exceed_limit: bool,
}

impl Ledger {
    pub fn get(&self, total: &Total) -> usize {
        self.totals.get(total).copied().unwrap_or(0)
    }

    pub fn add(&mut self, route: &Key, total: Total, amount: usize) {
        let sum = self.totals.entry(total.clone()).or_default();
        *sum += amount;
        self.may_exceed_limit |= match total {
            Total::TableBytes(_) | Total::CertificateBytes(_) => *sum > BYTES_MAX,
            Total::RecordBytes(_) => *sum >= RECORD_BYTES_MAX,
            _ => false,
        };
        self.shares.entry(route.clone()).or_default().push((total, amount));
    }

    /// Subtracts the shares of a route, and returns the totals that became zero.
    pub fn withdraw(&mut self, route: &Key) -> Vec<Total> {
        let mut emptied = Vec::new();
        for (total, amount) in self.shares.remove(route).unwrap_or_default() {
            match self.totals.remove(&total).unwrap_or(0).saturating_sub(amount) {
                0 => emptied.push(total),
                rest => _ = self.totals.insert(total, rest),
            }
        }
        emptied
    }
}
