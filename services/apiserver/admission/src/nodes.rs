//! What the admission cache keeps of an encoded Node.

use std::collections::BTreeMap;

use apiserver_request::protobuf_field;
use objects::{condition, label};
use prost::Message;
use proto::k8s::core::v1::Node;

const TOPOLOGY_KEYS: [&str; 2] = [label::ZONE, label::REGION];
/// `status.nodeInfo.kubeletVersion` of kubelets that refuse pods with a token volume, those of version 0.1.
const KUBELET_WITHOUT_TOKENS: &str = "v1.36.0+forestay";
/// That field in a Node's message.
const KUBELET_VERSION: &[u32] = &[3, 7, 7];

pub(crate) type Labels = BTreeMap<String, String>;

/// The labels of an encoded Node that its pods get.
pub(crate) fn topology(node: &[u8]) -> Labels {
    let mut labels = proto::envelope::metadata(node).map(|meta| meta.labels).unwrap_or_default();
    labels.retain(|key, _| TOPOLOGY_KEYS.contains(&key.as_str()));
    labels
}

/// Whether the kubelet of an encoded Node refuses pods that mount a token, by its own report.
pub(crate) fn lacks_tokens(node: &[u8]) -> bool {
    protobuf_field::text(node, KUBELET_VERSION) == KUBELET_WITHOUT_TOKENS
}

/// Whether an encoded Node may get pods.
pub(crate) fn is_ready(node: &[u8]) -> bool {
    let conditions = Node::decode(node).ok().and_then(|node| node.status).unwrap_or_default().conditions;
    conditions.iter().any(|condition| condition.r#type == condition::READY && condition.status == condition::TRUE)
}
