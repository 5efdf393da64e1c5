//! gRPC calls by method and status code, with the metric names of Go's gRPC servers.

use std::sync::{Arc, OnceLock};

use prometheus::{IntCounter, IntCounterVec};
use tonic::Code;

pub(super) const STARTED: [&str; 3] = ["grpc_type", "grpc_service", "grpc_method"];
pub(super) const HANDLED: [&str; 4] = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];

/// Number of gRPC status codes.
const CODES: usize = 17;

const UNARY: &str = "unary";
const SERVER_STREAM: &str = "server_stream";
const BIDI_STREAM: &str = "bidi_stream";

/// All served methods, so that their counters start at zero.
const METHODS: &[(&str, &str, &[&str])] = &[
    ("etcdserverpb.KV", UNARY, &["Range", "Put", "DeleteRange", "Txn", "Compact"]),
    ("etcdserverpb.KV", SERVER_STREAM, &["RangeStream"]),
    ("etcdserverpb.Watch", BIDI_STREAM, &["Watch"]),
    ("etcdserverpb.Lease", UNARY, &["LeaseGrant", "LeaseRevoke", "LeaseTimeToLive", "LeaseLeases"]),
    ("etcdserverpb.Lease", BIDI_STREAM, &["LeaseKeepAlive"]),
    ("etcdserverpb.Cluster", UNARY, &["MemberAdd", "MemberRemove", "MemberUpdate", "MemberList", "MemberPromote"]),
    (
        "etcdserverpb.Maintenance",
        UNARY,
        &["Alarm", "Status", "Defragment", "Hash", "HashKV", "MoveLeader", "Downgrade"],
    ),
    ("etcdserverpb.Maintenance", SERVER_STREAM, &["Snapshot"]),
    ("etcdserverpb.Auth", UNARY, &["AuthEnable", "AuthDisable", "AuthStatus", "Authenticate"]),
    ("etcdserverpb.Auth", UNARY, &["UserAdd", "UserGet", "UserList", "UserDelete"]),
    ("etcdserverpb.Auth", UNARY, &["UserChangePassword", "UserGrantRole", "UserRevokeRole"]),
    ("etcdserverpb.Auth", UNARY, &["RoleAdd", "RoleGet", "RoleList", "RoleDelete"]),
    ("etcdserverpb.Auth", UNARY, &["RoleGrantPermission", "RoleRevokePermission"]),
    ("v3lockpb.Lock", UNARY, &["Lock", "Unlock"]),
    ("v3electionpb.Election", UNARY, &["Campaign", "Proclaim", "Leader", "Resign"]),
    ("v3electionpb.Election", SERVER_STREAM, &["Observe"]),
];

/// The counters of one service.
pub struct CallMetrics {
    methods: Vec<Arc<Method>>,
}

struct Method {
    name: &'static str,
    labels: [String; 3],
    started: IntCounter,
    handled: IntCounterVec,
    /// Created when a call first ends with this code.
    ended: [OnceLock<IntCounter>; CODES],
}

impl CallMetrics {
    pub(super) fn new(service: &str, started: &IntCounterVec, handled: &IntCounterVec) -> CallMetrics {
        let of_service = METHODS.iter().filter(|(name, ..)| *name == service);
        let methods = of_service.flat_map(|(service, kind, names)| {
            names.iter().map(|name| {
                let labels = [*kind, *service, *name];
                let method = Method {
                    name,
                    labels: labels.map(str::to_owned),
                    started: started.with_label_values(&labels),
                    handled: handled.clone(),
                    ended: Default::default(),
                };
                method.ended(Code::Ok);
                Arc::new(method)
            })
        });
        CallMetrics { methods: methods.collect() }
    }

    /// Counts a call to `path`, such as `/etcdserverpb.KV/Put`; `None` for an unknown method.
    pub fn begin(&self, path: &str) -> Option<Call> {
        let name = path.rsplit('/').next()?;
        let method = self.methods.iter().find(|method| method.name == name)?.clone();
        method.started.inc();
        Some(Call { method, is_open: true })
    }
}

impl Method {
    fn ended(&self, code: Code) -> &IntCounter {
        self.ended[code as usize].get_or_init(|| {
            let [kind, service, name] = &self.labels;
            self.handled.with_label_values(&[kind.as_str(), service, name, &spelled(code)])
        })
    }
}

/// A status code as Go spells it.
fn spelled(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        other => format!("{other:?}"),
    }
}

/// A call in progress. Dropping it counts as canceled by the client.
pub struct Call {
    method: Arc<Method>,
    is_open: bool,
}

impl Call {
    pub fn is_unary(&self) -> bool {
        self.method.labels[0] == UNARY
    }

    pub fn end(&mut self, code: Code) {
        if std::mem::take(&mut self.is_open) {
            self.method.ended(code).inc();
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message;

    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn every_method_of_the_services_is_counted() {
        let described = prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap();
        let mut expected = BTreeSet::new();
        for file in &described.file {
            for service in &file.service {
                let service_name = format!("{}.{}", file.package(), service.name());
                if !METHODS.iter().any(|(name, ..)| *name == service_name) {
                    continue;
                }
                for method in &service.method {
                    let kind = match (method.client_streaming(), method.server_streaming()) {
                        (false, false) => UNARY,
                        (false, true) => SERVER_STREAM,
                        _ => BIDI_STREAM,
                    };
                    expected.insert((service_name.clone(), kind, method.name().to_owned()));
                }
            }
        }
        let counted = METHODS.iter().flat_map(|(service, kind, names)| {
            names.iter().map(|name| ((*service).to_owned(), *kind, (*name).to_owned()))
        });
        assert_eq!(counted.collect::<BTreeSet<_>>(), expected);
    }

    #[test]
    fn a_call_that_nobody_waits_for_any_more_counts_as_canceled() {
        let metrics = Metrics::new();
        let calls = metrics.calls("etcdserverpb.KV");
        calls.begin("/etcdserverpb.KV/Put").unwrap().end(Code::Unavailable);
        drop(calls.begin("/etcdserverpb.KV/Put"));
        assert!(calls.begin("/etcdserverpb.KV/Nothing").is_none());
        let text = metrics.text(Vec::new(), |_| true);
        let count = |code: &str| {
            let labels =
                format!(r#"grpc_code="{code}",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#);
            let line = format!("grpc_server_handled_total{{{labels}}} ");
            text.lines().find_map(|text| text.strip_prefix(&line)).map(str::to_owned)
        };
        assert_eq!(count("Unavailable").as_deref(), Some("1"));
        assert_eq!(count("Canceled").as_deref(), Some("1"));
        assert_eq!(count("OK").as_deref(), Some("0"));
        assert_eq!(count("NotFound"), None);
    }
}
