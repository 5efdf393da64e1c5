//! What a new Node gets from the kubelet's flags: labels, taints and its id in a cloud. Pure.
//!
//! Follows Kubernetes' `initialNode` and `updateDefaultLabels`.

use std::collections::BTreeMap;

use objects::{label, taint, validate};
use proto::{
    Kind,
    k8s::core::v1::{Node, Taint},
};

/// The labels that follow the flag at each start. All others belong to the administrator once the Node exists.
const FOLLOWING: [&str; 11] = [
    label::HOSTNAME,
    label::OS,
    label::ARCH,
    label::INSTANCE_TYPE,
    label::ZONE,
    label::REGION,
    label::BETA_OS,
    label::BETA_ARCH,
    label::BETA_INSTANCE_TYPE,
    label::BETA_ZONE,
    label::BETA_REGION,
];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Registration {
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    pub provider_id: String,
    /// A cloud controller manager initializes the Node, and owns its addresses.
    pub has_cloud_provider: bool,
}

impl Registration {
    pub(crate) fn apply_to_new(&self, node: &mut Node) {
        node.meta_mut().labels.extend(self.labels.clone());
        let spec = node.spec.get_or_insert_default();
        spec.provider_id = self.provider_id.clone();
        spec.taints = self.taints.clone();
        if self.has_cloud_provider && self.taints.iter().all(|own| own.key != taint::UNINITIALIZED) {
            spec.taints.push(new_taint(taint::UNINITIALIZED, "true", taint::NO_SCHEDULE));
        }
    }

    /// Returns the flags that the Node differs from afterwards.
    pub(crate) fn apply_to_existing(&self, node: &mut Node) -> Vec<String> {
        let mut ignored = Vec::new();
        for (key, value) in &self.labels {
            let labels = &mut node.meta_mut().labels;
            match (FOLLOWING.contains(&key.as_str()), value.is_empty()) {
                (true, true) => _ = labels.remove(key),
                (true, false) => _ = labels.insert(key.clone(), value.clone()),
                (false, _) if labels.get(key) != Some(value) => ignored.push(format!("--node-labels={key}={value}")),
                (false, _) => {}
            }
        }
        let spec = node.spec.clone().unwrap_or_default();
        let known: Vec<String> = spec.taints.iter().map(taint_text).collect();
        let lacking = self.taints.iter().map(taint_text).filter(|taint| !known.contains(taint));
        ignored.extend(lacking.map(|taint| format!("--register-with-taints={taint}")));
        if !self.provider_id.is_empty() && spec.provider_id != self.provider_id {
            ignored.push(format!("--provider-id={}", self.provider_id));
        }
        ignored
    }
}

fn new_taint(key: &str, value: &str, effect: &str) -> Taint {
    Taint { key: key.to_owned(), value: value.to_owned(), effect: effect.to_owned(), ..Default::default() }
}

fn taint_text(Taint { key, value, effect, .. }: &Taint) -> String {
    if value.is_empty() { format!("{key}:{effect}") } else { format!("{key}={value}:{effect}") }
}

const EFFECTS: [&str; 3] = [taint::NO_SCHEDULE, taint::PREFER_NO_SCHEDULE, taint::NO_EXECUTE];

/// Why a label or taint is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("expected KEY=VALUE")]
    LabelSyntax,
    #[error("expected KEY[=VALUE]:EFFECT, where EFFECT is one of {}", EFFECTS.join(", "))]
    TaintSyntax,
    #[error("the {part} {text:?} is invalid: {problems}")]
    Invalid { part: &'static str, text: String, problems: String },
    #[error("use --behind-nat instead")]
    BehindNat,
    #[error(
        "a node may not set this reserved label on itself: run `stay label node NAME {0}`, or choose a key under \
         node.kubernetes.io or your own domain"
    )]
    Reserved(String),
}

fn check(key: &str, value: &str) -> Result<(), ParseError> {
    let problems = [("key", key, validate::qualified_name(key)), ("value", value, validate::label_value(value))];
    match problems.into_iter().find(|(.., problems)| !problems.is_empty()) {
        Some((part, text, problems)) => {
            Err(ParseError::Invalid { part, text: text.to_owned(), problems: problems.join("; ") })
        }
        None => Ok(()),
    }
}

/// Reads `KEY=VALUE`.
///
/// # Errors
/// Returns an error if the label is invalid or reserved.
pub fn parse_label(text: &str) -> Result<(String, String), ParseError> {
    let (key, value) = text.split_once('=').ok_or(ParseError::LabelSyntax)?;
    let (key, value) = (key.trim(), value.trim());
    check(key, value)?;
    if key == label::BEHIND_NAT {
        return Err(ParseError::BehindNat);
    }
    if !label::is_allowed_for_kubelet(key) {
        return Err(ParseError::Reserved(format!("{key}={value}")));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Reads `KEY[=VALUE]:EFFECT`.
///
/// # Errors
/// Returns an error if the taint is invalid.
pub fn parse_taint(text: &str) -> Result<Taint, ParseError> {
    let parts = text.split_once(':').filter(|(_, effect)| EFFECTS.contains(effect));
    let (pair, effect) = parts.ok_or(ParseError::TaintSyntax)?;
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    check(key, value)?;
    Ok(new_taint(key, value, effect))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_taints_are_read_or_refused_with_the_reason() {
        for text in ["disk=ssd", "example.com/a=", "topology.kubernetes.io/zone=a", "x.node.kubernetes.io/y=1"] {
            assert_eq!(parse_label(text).map(|(key, value)| format!("{key}={value}")).as_deref(), Ok(text));
        }
        for (text, why) in [
            ("disk", "KEY=VALUE"),
            ("a b=c", "the key \"a b\""),
            ("a=b=c", "the value \"b=c\""),
            ("node-role.kubernetes.io/db=", "stay label node"),
            ("node-restriction.kubernetes.io/a=b", "stay label node"),
        ] {
            assert!(parse_label(text).unwrap_err().to_string().contains(why), "{text}");
        }
        for text in ["gpu=a100:NoSchedule", "node-role.kubernetes.io/db:NoExecute"] {
            assert_eq!(taint_text(&parse_taint(text).unwrap()), text);
        }
        for text in ["gpu", "gpu=a:Never", "gpu=a=b:NoSchedule", ":NoSchedule", "gpu:NoSchedule-"] {
            assert!(parse_taint(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_existing_node_takes_only_kubernetes_own_labels() {
        let registration = |zone: &str, disk: &str, taint| Registration {
            labels: [(label::ZONE.into(), zone.into()), ("disk".into(), disk.into())].into(),
            taints: vec![parse_taint(taint).unwrap()],
            provider_id: format!("cloud://{disk}"),
            has_cloud_provider: false,
        };
        let mut node = Node::default();
        let first = registration("a", "ssd", "gpu:NoSchedule");
        first.apply_to_new(&mut node);
        assert_eq!(first.apply_to_existing(&mut node), [""; 0]);
        let mut expected = node.clone();
        expected.meta_mut().labels.insert(label::ZONE.into(), "b".into());
        assert_eq!(
            registration("b", "hdd", "gpu:NoExecute").apply_to_existing(&mut node),
            ["--node-labels=disk=hdd", "--register-with-taints=gpu:NoExecute", "--provider-id=cloud://hdd"]
        );
        assert_eq!(node, expected);
    }
}
