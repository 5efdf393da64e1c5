//! Range reads with all of etcd's options, at the current or an earlier revision.

use std::{
    cmp::Ordering,
    io,
    ops::{ControlFlow, Range},
};

use bytes::{Bytes, BytesMut};
use prost::Message;
use proto::{
    etcdserverpb::{
        RangeRequest, RangeResponse, ResponseHeader,
        range_request::{SortOrder, SortTarget},
    },
    forestay::raft::v1::Position,
    mvccpb::KeyValue,
};

use super::{
    EtcdError,
    layout::{self, Latest},
    mvcc,
    next_page::{BufferedRows, NextPage},
};
use engine::{View, after_prefix};

/// How many versions a scan of the history skips one by one before it seeks to the next relevant one.
const SCAN_SKIP_MAX: usize = 32;

/// Limits of a read, and what is already known.
pub struct RangeOptions<'a> {
    /// The result of the previous page; data at a revision never changes.
    pub known: Option<NextPage>,
    /// The page ends after this size, as if its limit were reached.
    pub page_bytes_max: usize,
    /// Size of the rows to keep for the next page.
    pub next_page_bytes_max: usize,
    /// Whether the response may grow by this many bytes.
    pub allow_bytes: &'a dyn Fn(usize) -> bool,
}

impl Default for RangeOptions<'_> {
    fn default() -> Self {
        RangeOptions { known: None, page_bytes_max: usize::MAX, next_page_bytes_max: 0, allow_bytes: &|_| true }
    }
}

/// Whether a request is for one key instead of a range.
pub fn single_key(range_end: &[u8]) -> bool {
    range_end.is_empty()
}

fn unbounded(range_end: &[u8]) -> bool {
    range_end == [0]
}

/// The next possible key.
pub fn next_key(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// Runs a Range request. The header has the revision of the view.
pub fn range(
    view: &dyn View,
    position: &Position,
    request: &RangeRequest,
    options: RangeOptions<'_>,
) -> io::Result<Result<RangeResponse, EtcdError>> {
    Ok(page(view, position, request, options)?.map(|(response, _)| response))
}

/// Like [`range`]. Also returns what the next page can use, if there is one.
pub fn page(
    view: &dyn View,
    position: &Position,
    request: &RangeRequest,
    options: RangeOptions<'_>,
) -> io::Result<Result<(RangeResponse, Option<NextPage>), EtcdError>> {
    if request.revision > position.revision {
        return Ok(Err(EtcdError::FutureRevision));
    }
    let revision = if request.revision > 0 { request.revision } else { position.revision };
    if revision < position.compacted_revision {
        return Ok(Err(EtcdError::Compacted));
    }
    let prunes = request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    let order = sort_order(request);
    // Sorting and filtering need all keys first.
    let fetches_all = request.sort_order() != SortOrder::None || prunes;
    let is_plain = !fetches_all && order == SortOrder::None;
    let fetch = if request.count_only {
        Some(0)
    } else if fetches_all || request.limit <= 0 {
        None
    } else {
        // As in etcd, one more key is sorted than returned.
        Some(request.limit as usize + usize::from(!is_plain))
    };
    let mut kvs = Vec::new();
    let mut take = |kv: KeyValue, bytes: usize| {
        kvs.push(kv);
        (options.allow_bytes)(bytes)
    };
    let keeps_rest = is_plain && !request.count_only && request.limit > 0;
    let known = options.known.as_ref().map(|rest| rest.count);
    let rows = match options.known {
        Some(rest) => rest.rows,
        None => BufferedRows::with_capacity(if keeps_rest { options.next_page_bytes_max } else { 0 }),
    };
    let mut reader = RangeReader {
        fetch,
        page_bytes_max: options.page_bytes_max,
        known,
        rows,
        ..RangeReader::new(view, request, &mut take)
    };
    reader.take_known()?;
    let found = if reader.is_done() {
        reader.found()
    } else if revision == position.revision {
        reader.current()?
    } else {
        reader.earlier(position, revision)?
    };
    if found.is_broken_off {
        return Ok(Err(EtcdError::TooManyRequests));
    }
    let count = found.count;

    if prunes {
        let keep = |revision: i64, min: i64, max: i64| (max == 0 || revision <= max) && (min == 0 || revision >= min);
        kvs.retain(|kv| {
            keep(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
                && keep(kv.create_revision, request.min_create_revision, request.max_create_revision)
        });
    }
    match order {
        SortOrder::None => {}
        SortOrder::Ascend => kvs.sort_by(|a, b| compare(request.sort_target(), a, b)),
        SortOrder::Descend => kvs.sort_by(|a, b| compare(request.sort_target(), b, a)),
    }
    let beyond = request.limit > 0 && kvs.len() > request.limit as usize;
    if beyond {
        kvs.truncate(request.limit as usize);
    }
    let left = if is_plain && !request.count_only { count - kvs.len() as i64 } else { 0 };
    let more = beyond || left > 0;
    if request.keys_only {
        for kv in &mut kvs {
            kv.value.clear();
        }
    }
    let header = ResponseHeader { revision: position.revision, ..ResponseHeader::default() };
    let rest = (keeps_rest && left > 0).then_some(NextPage { count: left, rows: found.rows });
    Ok(Ok((RangeResponse { header: Some(header), kvs, more, count }, rest)))
}

fn sort_order(request: &RangeRequest) -> SortOrder {
    match request.sort_order() {
        // Keys are already in order. For any other sort target, the default order is ascending.
        SortOrder::None if request.sort_target() != SortTarget::Key => SortOrder::Ascend,
        order => order,
    }
}

fn compare(target: SortTarget, a: &KeyValue, b: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}

/// Passes all key-values of a range at `revision` to `take`.
pub(super) fn visit(
    view: &dyn View,
    position: &Position,
    request: &RangeRequest,
    take: &mut dyn FnMut(KeyValue),
) -> io::Result<()> {
    let mut take = |kv| {
        take(kv);
        true
    };
    visit_while(view, position, request, &mut take)
}

/// Like [`visit`], until `take` returns false.
pub(super) fn visit_while(
    view: &dyn View,
    position: &Position,
    request: &RangeRequest,
    take: &mut dyn FnMut(KeyValue) -> bool,
) -> io::Result<()> {
    let mut take = |kv, _| take(kv);
    let reader = RangeReader::new(view, request, &mut take);
    let is_current = request.revision <= 0 || request.revision == position.revision;
    if is_current {
        reader.current()?
    } else {
        reader.at(request.revision)?
    };
    Ok(())
}

/// Like [`visit`], but always reads from the history.
pub(super) fn visit_history(
    view: &dyn View,
    request: &RangeRequest,
    revision: i64,
    take: &mut dyn FnMut(KeyValue),
) -> io::Result<()> {
    let mut take = |kv, _| {
        take(kv);
        true
    };
    RangeReader::new(view, request, &mut take).at(revision)?;
    Ok(())
}

struct RangeResult {
    count: i64,
    /// The memory limit was reached.
    is_broken_off: bool,
    rows: BufferedRows,
}

struct RangeReader<'a> {
    view: &'a dyn View,
    request: &'a RangeRequest,
    /// The next key to read.
    from: Bytes,
    /// Number of key-values to return; `None` for all.
    fetch: Option<usize>,
    page_bytes_max: usize,
    /// Called with a key-value and its size; returns false if the memory limit is reached.
    take: &'a mut dyn FnMut(KeyValue, usize) -> bool,
    taken: usize,
    bytes: usize,
    is_broken_off: bool,
    count: i64,
    known: Option<i64>,
    /// Rows after the page.
    rows: BufferedRows,
}

impl<'a> RangeReader<'a> {
    fn new(
        view: &'a dyn View,
        request: &'a RangeRequest,
        take: &'a mut dyn FnMut(KeyValue, usize) -> bool,
    ) -> RangeReader<'a> {
        RangeReader {
            view,
            request,
            from: request.key.clone(),
            fetch: None,
            page_bytes_max: usize::MAX,
            take,
            taken: 0,
            bytes: 0,
            is_broken_off: false,
            count: 0,
            known: None,
            rows: BufferedRows::default(),
        }
    }

    fn wants_more(&self) -> bool {
        self.fetch.is_none_or(|fetch| self.taken < fetch) && self.bytes < self.page_bytes_max
    }

    fn push(&mut self, kv: KeyValue) {
        let bytes = kv.encoded_len();
        (self.taken, self.bytes) = (self.taken + 1, self.bytes + bytes);
        self.is_broken_off = !(self.take)(kv, bytes);
    }

    /// Whether the page is complete and the total count known.
    fn is_done(&self) -> bool {
        self.is_broken_off || self.known.is_some_and(|known| !self.wants_more() || self.taken as i64 >= known)
    }

    fn found(self) -> RangeResult {
        RangeResult { count: self.known.unwrap_or(self.count), is_broken_off: self.is_broken_off, rows: self.rows }
    }

    fn shown(&self, latest: Latest) -> io::Result<KeyValue> {
        let needs_value = !self.request.keys_only || self.request.sort_target() == SortTarget::Value;
        if needs_value { layout::with_value(self.view, latest) } else { Ok(latest.kv.unwrap_or_default()) }
    }

    /// Uses the rows that the previous page has kept.
    fn take_known(&mut self) -> io::Result<()> {
        while !self.is_done()
            && let Some(latest) = self.rows.pop()?
        {
            let kv = self.shown(latest)?;
            self.from = next_key(&kv.key);
            self.push(kv);
        }
        Ok(())
    }

    /// The rows of the latest versions that are not read yet.
    fn latest_rows(&self) -> Range<Bytes> {
        let end = &self.request.range_end;
        let to = if unbounded(end) { after_prefix(b"k").into() } else { layout::latest_key(end) };
        layout::latest_key(&self.from)..to
    }

    fn flow(&self) -> ControlFlow<()> {
        if self.is_done() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn take_row(&mut self, row: &[u8]) -> io::Result<()> {
        self.count += 1;
        if self.wants_more() {
            // Key and value share one copy.
            let latest = layout::decode("a key", Bytes::copy_from_slice(row))?;
            let kv = self.shown(latest)?;
            self.push(kv);
        } else {
            self.rows.push(row);
        }
        Ok(())
    }

    /// Adds a key as of `revision`, if it existed.
    fn take_version(&mut self, key: &[u8], revision: i64) -> io::Result<()> {
        let Some(kv) = mvcc::version_at(self.view, key, revision)? else { return Ok(()) };
        self.count += 1;
        if self.wants_more() {
            self.push(kv);
        } else {
            self.rows.push(&Latest { kv: Some(kv), ..Latest::default() }.encode_to_vec());
        }
        Ok(())
    }

    fn current(mut self) -> io::Result<RangeResult> {
        if single_key(&self.request.range_end) {
            if let Some(latest) = layout::read_latest(self.view, &self.from)? {
                self.count = 1;
                if self.wants_more() {
                    self.push(layout::with_value(self.view, latest)?);
                }
            }
            return Ok(self.found());
        }
        let rows = self.latest_rows();
        self.view.scan(&rows.start, &rows.end, &mut |_, row| {
            self.take_row(row)?;
            Ok(self.flow())
        })?;
        Ok(self.found())
    }

    /// Reads an earlier revision: the latest versions, except for keys that changed since.
    fn earlier(mut self, position: &Position, revision: i64) -> io::Result<RangeResult> {
        if single_key(&self.request.range_end) {
            return self.at(revision);
        }
        let rows = self.latest_rows();
        let Some(changed) = mvcc::changed_since(self.view, position, revision, &rows)? else {
            return self.at(revision);
        };
        let mut changed = changed.into_iter().peekable();
        self.view.scan(&rows.start, &rows.end, &mut |key, row| {
            // Keys deleted since then, in order with the others.
            while !self.is_done()
                && let Some(before) = changed.next_if(|changed| changed < key)
            {
                self.take_version(&before[1..], revision)?;
            }
            if self.is_done() {
                return Ok(ControlFlow::Break(()));
            }
            match changed.next_if(|changed| changed == key) {
                Some(changed) => self.take_version(&changed[1..], revision)?,
                None => self.take_row(row)?,
            }
            Ok(self.flow())
        })?;
        while !self.is_done()
            && let Some(last) = changed.next()
        {
            self.take_version(&last[1..], revision)?;
        }
        Ok(self.found())
    }

    /// Reads an earlier revision from the history.
    fn at(mut self, revision: i64) -> io::Result<RangeResult> {
        let (key, end) = (self.from.clone(), &self.request.range_end);
        if single_key(end) {
            if let Some(kv) = mvcc::version_at(self.view, &key, revision)? {
                self.count = 1;
                if self.wants_more() {
                    self.push(kv);
                }
            }
            return Ok(self.found());
        }
        let bound = |key: &[u8]| {
            let mut row = BytesMut::from(&b"v"[..]);
            layout::escape(key, &mut row);
            row.to_vec()
        };
        let to = if unbounded(end) { after_prefix(b"v") } else { bound(end) };
        let view = self.view;
        // The versions of a key are adjacent, newest first: the first one that is old enough counts.
        let mut decided: Vec<u8> = Vec::new();
        let mut next = Some(bound(&key));
        while let Some(from) = next.take() {
            let mut passed = 0;
            view.scan(&from, &to, &mut |row, version| {
                let Some((user_key, row_revision)) = layout::split_version_key(row) else {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "a version index row has no revision"));
                };
                let versions_of = &row[..row.len() - 8];
                let is_newer = row_revision > revision;
                if is_newer || decided == versions_of || user_key.as_slice() < key.as_ref() {
                    passed += 1;
                    if passed <= SCAN_SKIP_MAX {
                        return Ok(ControlFlow::Continue(()));
                    }
                    // Seek instead of scanning all versions of a key that changes often.
                    next = Some(if is_newer {
                        layout::version_key(&user_key, revision).to_vec()
                    } else {
                        after_prefix(versions_of)
                    });
                    return Ok(ControlFlow::Break(()));
                }
                passed = 0;
                decided.clear();
                decided.extend_from_slice(versions_of);
                let version = layout::decode_version(version)?;
                if !version.deleted {
                    self.count += 1;
                    if self.wants_more() {
                        let change = layout::read_change(view, row_revision, version.sub)?;
                        if let Some(kv) = change.and_then(|change| change.kv) {
                            self.push(kv);
                        }
                    }
                }
                Ok(self.flow())
            })?;
        }
        Ok(self.found())
    }
}
