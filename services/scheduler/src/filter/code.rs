//! The codes of reasons, by which programs know them. Events carry them, so a released code does not change.

use super::Reason;

/// The code of reasons that are free text.
const OTHER: &str = "Other";

/// A [`Reason`] that borrows nothing: its text for people, and its code for programs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CodedReason {
    pub text: String,
    pub code: String,
}

impl From<Reason<'_>> for CodedReason {
    fn from(reason: Reason<'_>) -> Self {
        Self { text: reason.to_string(), code: reason.code() }
    }
}

impl From<String> for CodedReason {
    fn from(text: String) -> Self {
        Self { text, code: OTHER.to_owned() }
    }
}

/// Takes the reasons without fields, whose code is their name.
macro_rules! codes {
    ($($plain:ident,)*) => {
        impl<'a> Reason<'a> {
            /// `HostPorts`, `Insufficient:cpu`, `Taint:KEY:VALUE`.
            pub fn code(&self) -> String {
                match self {
                    $(Self::$plain => stringify!($plain).to_owned(),)*
                    Self::Insufficient { resource, .. } => format!("Insufficient:{resource}"),
                    Self::Taint { key, value } => format!("Taint:{key}:{value}"),
                    Self::Claim(_) | Self::ResourceClaim(_) | Self::DeviceFault(_) | Self::BesideNominated(_) => {
                        OTHER.to_owned()
                    }
                }
            }

            /// `None` for free text, and for codes of later versions. `exceeds_node` is not in the code, and reads as false.
            pub fn from_code(code: &'a str) -> Option<Self> {
                Some(match code.split(':').collect::<Vec<_>>()[..] {
                    $([stringify!($plain)] => Self::$plain,)*
                    ["Insufficient", resource] => Self::Insufficient { resource, exceeds_node: false },
                    ["Taint", key, value] => Self::Taint { key, value },
                    _ => return None,
                })
            }
        }
    };
}

codes! {
    Unschedulable,
    NodeAffinity,
    NotNamed,
    AddedAffinity,
    HostPorts,
    TooManyPods,
    PodAffinity,
    PodAntiAffinity,
    ExistingPodAntiAffinity,
    TopologySpread,
    MissingTopologyLabel,
    ClaimInUse,
    DiskConflict,
    TooManyVolumes,
    LostVolume,
    VolumeNodeAffinity,
    VolumeZone,
    NoVolume,
    NotEnoughStorage,
    DevicesElsewhere,
    NotEnoughDevices,
    InvalidPools,
}
