//! Conversions to and from etcd's messages.

use proto::{
    etcdserverpb::{
        CompactionRequest, CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
        WatchCreateRequest, WatchResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request as Op,
        response_op::Response as OpResponse,
        watch_create_request::FilterType,
    },
    mvccpb::{self, KeyValue, event::EventType},
};

use super::{Event, EventKind, Kv, Message, Precondition, Range, Request, Response, WatchOptions, WriteOp};

#[derive(Clone, Debug, PartialEq)]
pub enum EtcdRequest {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() }
}

impl Range {
    fn end(&self) -> String {
        self.end.clone().unwrap_or_default()
    }

    fn to_delete(&self) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: self.key.clone().into(),
            range_end: self.end().into(),
            ..DeleteRangeRequest::default()
        }
    }

    fn to_get(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone().into(), range_end: self.end().into(), ..RangeRequest::default() }
    }
}

impl WriteOp {
    fn to_etcd(&self) -> Op {
        match self {
            WriteOp::Put { key, value } => Op::RequestPut(put(key, value)),
            WriteOp::Delete(range) => Op::RequestDeleteRange(range.to_delete()),
        }
    }
}

impl Request {
    /// A single write without precondition is a put or delete of its own, all others are transactions.
    pub fn to_etcd(&self) -> EtcdRequest {
        match self {
            Request::Get { range, revision, serializable } => {
                EtcdRequest::Range(RangeRequest { revision: *revision, serializable: *serializable, ..range.to_get() })
            }
            Request::Compact { revision } => {
                EtcdRequest::Compact(CompactionRequest { revision: *revision, physical: false })
            }
            Request::Write { precondition: None, ops } if ops.len() == 1 => match &ops[0] {
                WriteOp::Put { key, value } => EtcdRequest::Put(put(key, value)),
                WriteOp::Delete(range) => EtcdRequest::Delete(range.to_delete()),
            },
            Request::Write { precondition, ops } => {
                let op = |request| RequestOp { request: Some(request) };
                let compare = |Precondition { key, mod_revision }: &Precondition| Compare {
                    result: CompareResult::Equal as i32,
                    target: CompareTarget::Mod as i32,
                    key: key.clone().into(),
                    target_union: Some(TargetUnion::ModRevision(*mod_revision)),
                    ..Compare::default()
                };
                let read = |precondition: &Precondition| op(Op::RequestRange(Range::one(&precondition.key).to_get()));
                EtcdRequest::Txn(TxnRequest {
                    compare: precondition.iter().map(compare).collect(),
                    success: ops.iter().map(|write| op(write.to_etcd())).collect(),
                    failure: precondition.iter().map(read).collect(),
                })
            }
        }
    }
}

impl From<&KeyValue> for Kv {
    fn from(kv: &KeyValue) -> Kv {
        Kv {
            key: text(&kv.key),
            value: text(&kv.value),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
        }
    }
}

fn revision_of(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

impl From<&RangeResponse> for Response {
    fn from(response: &RangeResponse) -> Response {
        Response::Got { revision: revision_of(&response.header), kvs: response.kvs.iter().map(Kv::from).collect() }
    }
}

impl From<&PutResponse> for Response {
    fn from(response: &PutResponse) -> Response {
        Response::Wrote { revision: revision_of(&response.header) }
    }
}

impl From<&DeleteRangeResponse> for Response {
    fn from(response: &DeleteRangeResponse) -> Response {
        Response::Wrote { revision: revision_of(&response.header) }
    }
}

impl From<&CompactionResponse> for Response {
    fn from(response: &CompactionResponse) -> Response {
        Response::Compacted { revision: revision_of(&response.header) }
    }
}

impl From<&TxnResponse> for Response {
    fn from(response: &TxnResponse) -> Response {
        let revision = revision_of(&response.header);
        if response.succeeded {
            return Response::Wrote { revision };
        }
        let read = response.responses.first().and_then(|op| op.response.as_ref());
        let current = match read {
            Some(OpResponse::ResponseRange(range)) => range.kvs.first().map(Kv::from),
            _ => None,
        };
        Response::PreconditionFailed { revision, current }
    }
}

impl Response {
    /// The response that an error message stands for.
    ///
    /// Errors that mean "not executed" count as [`Response::Unknown`], too: the checker may leave such requests out.
    pub fn from_error(message: &str) -> Response {
        match message {
            "etcdserver: mvcc: required revision has been compacted" => Response::CompactedRevision,
            "etcdserver: mvcc: required revision is a future revision" => Response::FutureRevision,
            _ => Response::Unknown,
        }
    }
}

impl From<&mvccpb::Event> for Event {
    fn from(event: &mvccpb::Event) -> Event {
        Event {
            kind: if event.r#type() == EventType::Put { EventKind::Put } else { EventKind::Delete },
            kv: Kv::from(&event.kv.clone().unwrap_or_default()),
            previous: event.prev_kv.as_ref().map(Kv::from),
        }
    }
}

impl From<&WatchResponse> for Message {
    fn from(response: &WatchResponse) -> Message {
        let revision = revision_of(&response.header);
        match response {
            response if response.created => Message::Created { revision },
            response if response.canceled => Message::Canceled { compacted: response.compact_revision },
            response if response.events.is_empty() => Message::Progress { revision },
            response => {
                Message::Events { events: response.events.iter().map(Event::from).collect(), more: response.fragment }
            }
        }
    }
}

impl WatchOptions {
    pub fn to_etcd(&self) -> WatchCreateRequest {
        let filter = |wanted: bool, filter: FilterType| (!wanted).then_some(filter as i32);
        WatchCreateRequest {
            key: self.range.key.clone().into(),
            range_end: self.range.end().into(),
            start_revision: self.start,
            prev_kv: self.previous,
            progress_notify: self.progress,
            filters: [filter(self.puts, FilterType::Noput), filter(self.deletes, FilterType::Nodelete)]
                .into_iter()
                .flatten()
                .collect(),
            ..WatchCreateRequest::default()
        }
    }
}
