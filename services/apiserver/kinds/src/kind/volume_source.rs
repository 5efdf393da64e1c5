//! What volumes of pods and PersistentVolumes have in common: exactly one source.

use apiserver_request::Causes;
use proto::{codec::schema, k8s::core::v1::NfsVolumeSource, wire::Fields};

use crate::field_path::LazyPath;

/// Lifetimes of a service account's token.
const TOKEN_SECONDS_MIN: i64 = 600;
const TOKEN_SECONDS_MAX: i64 = 1 << 32;

/// The JSON names of the sources that an encoded message has, in the order given.
pub(in crate::kind) fn sources(message: &str, encoded: &[u8], order: &[&'static str]) -> Vec<&'static str> {
    let message = &schema()[schema().message(message).expect("callers name messages of the schema")];
    let mut fields = Fields::new(encoded);
    let numbers = std::iter::from_fn(|| fields.next().ok()?.map(|(number, _)| number));
    let mut names: Vec<&str> = numbers.filter_map(|number| Some(message.field(number)?.json_name)).collect();
    names.sort_by_key(|name| order.iter().position(|known| known == name));
    names
}

/// Refuses all sources but the first, and forgets what else is wrong with them. Call it after their other checks.
pub(in crate::kind) fn require_one(sources: &[&str], field: &str, causes: &mut Causes) {
    let Some((first, others)) = sources.split_first() else {
        return causes.required(field, "must specify a volume type");
    };
    for other in others {
        let below = format!("{field}.{other}");
        causes.retain(|cause| !is_below(&cause.field, &below));
        let name = match *other {
            "cephfs" => "cephFS",
            "downwardAPI" => "downwarAPI",
            name => name,
        };
        causes.forbidden(format!("{field}.{name}"), "may not specify more than 1 volume type");
    }
    if *first == "gcePersistentDisk" {
        let ours = format!("{field}.gcePersistentDisk.");
        causes.retain(|cause| {
            if let Some(rest) = cause.field.strip_prefix(&ours) {
                cause.field = format!("{field}.persistentDisk.{rest}");
            }
            true
        });
    }
}

/// Whether a path is that of `parent` or of something in it.
pub(in crate::kind) fn is_below(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

pub(in crate::kind) fn validate_nfs(nfs: Option<&NfsVolumeSource>, field: &str, causes: &mut Causes) {
    // Kubelets before version 0.3 would pass it to `mount` as an option.
    if let Some(nfs) = nfs.filter(|nfs| nfs.server.starts_with('-')) {
        causes.invalid(format!("{field}.nfs.server"), &nfs.server, "must be a host name or an IP address");
    }
}

/// For tokens in projected volumes, and those that CSI drivers ask for.
pub(in crate::kind) fn validate_token_seconds(seconds: Option<i64>, field: impl LazyPath, causes: &mut Causes) {
    let (seconds, detail) = match seconds {
        Some(seconds) if seconds < TOKEN_SECONDS_MIN => (seconds, "may not specify a duration less than 10 minutes"),
        Some(seconds) if seconds > TOKEN_SECONDS_MAX => {
            (seconds, "may not specify a duration larger than 2^32 seconds")
        }
        _ => return,
    };
    causes.invalid_number(format!("{field}.expirationSeconds"), seconds, detail);
}
