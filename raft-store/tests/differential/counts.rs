//! Statistics of a run: a run without requests finds no differences.

use std::collections::BTreeMap;

use proto::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request};

use super::rng::Ask;

/// How often each kind of response occurred, and how often each option was used successfully.
#[derive(Debug, Default)]
pub struct Counts {
    answers: BTreeMap<String, usize>,
    options: BTreeMap<&'static str, usize>,
}

/// Minimum counts over all seeds: about half of the usual ones.
const ANSWERS: &[(&str, usize)] = &[
    ("range", 400),
    ("put", 280),
    ("delete", 120),
    ("txn", 200),
    ("compact", 15),
    ("grant", 30),
    ("revoke", 7),
    ("keep-alive", 15),
    ("lease", 25),
    ("leases", 15),
    ("watch", 55),
    ("watch, canceled by compaction", 5),
    ("FailedPrecondition etcdserver: lease already exists", 5),
    ("InvalidArgument etcdserver: duplicate key given in txn request", 15),
    ("InvalidArgument etcdserver: key is not provided", 30),
    ("InvalidArgument etcdserver: key not found", 30),
    ("InvalidArgument etcdserver: lease is provided", 3),
    ("InvalidArgument etcdserver: request is too large", 2),
    ("InvalidArgument etcdserver: too many operations in txn request", 2),
    ("InvalidArgument etcdserver: value is provided", 15),
    ("NotFound etcdserver: requested lease not found", 50),
    ("OutOfRange etcdserver: mvcc: required revision has been compacted", 40),
    ("OutOfRange etcdserver: mvcc: required revision is a future revision", 50),
    ("OutOfRange etcdserver: too large lease TTL", 6),
];
const OPTIONS: &[(&str, usize)] = &[
    ("range.range_end", 200),
    ("range.limit", 100),
    ("range.revision", 80),
    ("range.sort_order", 100),
    ("range.sort_target", 60),
    ("range.serializable", 80),
    ("range.keys_only", 50),
    ("range.count_only", 40),
    ("range.min_mod_revision", 25),
    ("range.max_mod_revision", 25),
    ("range.min_create_revision", 12),
    ("range.max_create_revision", 12),
    ("put.lease", 15),
    ("put.prev_kv", 80),
    ("put.ignore_value", 8),
    ("put.ignore_lease", 8),
    ("delete.range_end", 12),
    ("delete.prev_kv", 50),
    ("txn.compare", 120),
    ("txn.compare.range_end", 12),
    ("txn.nested", 20),
    ("compact.physical", 4),
    ("lease.keys", 10),
    ("watch.range_end", 20),
    ("watch.filters", 18),
    ("watch.prev_kv", 20),
    ("watch.progress_notify", 15),
    ("watch.fragment", 15),
];

impl Counts {
    pub fn note(&mut self, ask: &Ask, answer: &str) {
        let line = answer.lines().next().unwrap_or_default();
        let is_refused = line.contains("etcdserver:");
        let kind = if is_refused { line } else { line.split(' ').next().unwrap_or_default() };
        *self.answers.entry(kind.to_owned()).or_default() += 1;
        if answer.lines().any(|line| line.contains(" canceled=true ") && !line.contains(" compact=0 ")) {
            *self.answers.entry(format!("{kind}, canceled by compaction")).or_default() += 1;
        }
        for option in options_of(ask).into_iter().filter(|_| !is_refused) {
            *self.options.entry(option).or_default() += 1;
        }
    }

    pub fn check(&self) {
        for (kind, least) in ANSWERS {
            let count = self.answers.get(*kind).copied().unwrap_or_default();
            assert!(count >= *least, "{kind:?} was answered {count} times, not {least}: {self:#?}");
        }
        for (option, least) in OPTIONS {
            let count = self.options.get(*option).copied().unwrap_or_default();
            assert!(count >= *least, "{option} was used {count} times, not {least}: {self:#?}");
        }
    }
}

fn used<const N: usize>(options: [(&'static str, bool); N]) -> Vec<&'static str> {
    options.into_iter().filter(|(_, is_used)| *is_used).map(|(option, _)| option).collect()
}

fn options_of(ask: &Ask) -> Vec<&'static str> {
    match ask {
        Ask::Range(range) => options_of_range(range),
        Ask::Put(put) => used([
            ("put.lease", put.lease != 0),
            ("put.prev_kv", put.prev_kv),
            ("put.ignore_value", put.ignore_value),
            ("put.ignore_lease", put.ignore_lease),
        ]),
        Ask::Delete(delete) => {
            used([("delete.range_end", !delete.range_end.is_empty()), ("delete.prev_kv", delete.prev_kv)])
        }
        Ask::Txn(txn) => used([
            ("txn.compare", !txn.compare.is_empty()),
            ("txn.compare.range_end", txn.compare.iter().any(|compare| !compare.range_end.is_empty())),
            ("txn.nested", is_nested(txn)),
        ]),
        Ask::Compact(compaction) => used([("compact.physical", compaction.physical)]),
        Ask::TimeToLive(request) => used([("lease.keys", request.keys)]),
        Ask::Watch(watch, _) => used([
            ("watch.range_end", !watch.range_end.is_empty()),
            ("watch.filters", !watch.filters.is_empty()),
            ("watch.prev_kv", watch.prev_kv),
            ("watch.progress_notify", watch.progress_notify),
            ("watch.fragment", watch.fragment),
        ]),
        _ => Vec::new(),
    }
}

fn options_of_range(range: &RangeRequest) -> Vec<&'static str> {
    used([
        ("range.range_end", !range.range_end.is_empty()),
        ("range.limit", range.limit > 0),
        ("range.revision", range.revision > 0),
        ("range.sort_order", range.sort_order != 0),
        ("range.sort_target", range.sort_target != 0),
        ("range.serializable", range.serializable),
        ("range.keys_only", range.keys_only),
        ("range.count_only", range.count_only),
        ("range.min_mod_revision", range.min_mod_revision > 0),
        ("range.max_mod_revision", range.max_mod_revision > 0),
        ("range.min_create_revision", range.min_create_revision > 0),
        ("range.max_create_revision", range.max_create_revision > 0),
    ])
}

fn is_nested(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| matches!(op.request, Some(Request::RequestTxn(_))))
}
