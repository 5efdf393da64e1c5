//! From the text of a [`Reason`] back to the reason: a pod's condition has only the text.
//!
//! It compares with what `Display` writes, and so has no wording of its own.

use super::Reason;

/// The reasons without fields.
const PLAIN: &[Reason<'static>] = &[
    Reason::Unschedulable,
    Reason::NodeAffinity,
    Reason::NotNamed,
    Reason::AddedAffinity,
    Reason::HostPorts,
    Reason::TooManyPods,
    Reason::PodAffinity,
    Reason::PodAntiAffinity,
    Reason::ExistingPodAntiAffinity,
    Reason::TopologySpread,
    Reason::MissingTopologyLabel,
    Reason::ClaimInUse,
    Reason::DiskConflict,
    Reason::TooManyVolumes,
    Reason::LostVolume,
    Reason::VolumeNodeAffinity,
    Reason::VolumeZone,
    Reason::NoVolume,
    Reason::NotEnoughStorage,
    Reason::DevicesElsewhere,
    Reason::NotEnoughDevices,
    Reason::InvalidPools,
];
/// Marks the place of a field in a reason's text.
const FIELD: &str = "\0";

impl<'a> Reason<'a> {
    /// `None` for the reasons that are free text. `exceeds_node` is not in the text, and reads as false.
    pub fn parse(text: &'a str) -> Option<Self> {
        let insufficient = |resource| Self::Insufficient { resource, exceeds_node: false };
        if let Some(&[resource]) = fields(&insufficient(FIELD), text).as_deref() {
            return Some(insufficient(resource));
        }
        if let Some(&[key, value]) = fields(&Self::Taint { key: FIELD, value: FIELD }, text).as_deref() {
            return Some(Self::Taint { key, value });
        }
        PLAIN.iter().find(|reason| reason.to_string() == text).cloned()
    }
}

/// What `text` has where `pattern` has [`FIELD`].
fn fields<'a>(pattern: &Reason<'_>, text: &'a str) -> Option<Vec<&'a str>> {
    let pattern = pattern.to_string();
    let literals: Vec<&str> = pattern.split(FIELD).collect();
    let [first, between @ .., last] = literals.as_slice() else { return None };
    let mut rest = text.strip_prefix(first)?.strip_suffix(last)?;
    let mut found = Vec::new();
    for literal in between {
        let (field, after) = rest.split_once(literal)?;
        found.push(field);
        rest = after;
    }
    found.push(rest);
    Some(found)
}
