//! The Pod Security policy of a namespace: levels and versions, by the labels `pod-security.kubernetes.io/...`.

use std::{collections::BTreeMap, fmt};

use apiserver_request::Causes;
use objects::label::POD_SECURITY_PREFIX;

/// How much a pod may ask for, from everything to little.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    #[default]
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Privileged => "privileged",
            Self::Baseline => "baseline",
            Self::Restricted => "restricted",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        [Self::Privileged, Self::Baseline, Self::Restricted].into_iter().find(|level| level.as_str() == text)
    }
}

/// The version of Kubernetes whose rules hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Version {
    /// 1.N
    Minor(u32),
    #[default]
    Latest,
}

impl Version {
    fn parse(text: &str) -> Option<Self> {
        if text == "latest" {
            return Some(Self::Latest);
        }
        let minor = text.strip_prefix("v1.")?;
        let is_number = minor.bytes().all(|byte| byte.is_ascii_digit()) && (minor == "0" || !minor.starts_with('0'));
        minor.parse().ok().filter(|_| is_number).map(Self::Minor)
    }

    /// The minor version, which is higher than any other for the latest one.
    pub fn minor(self) -> u32 {
        match self {
            Self::Minor(minor) => minor,
            Self::Latest => u32::MAX,
        }
    }
}

/// "restricted:latest"
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standard {
    pub level: Level,
    pub version: Version,
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            Version::Latest => write!(f, "{}:latest", self.level.as_str()),
            Version::Minor(minor) => write!(f, "{}:v1.{minor}", self.level.as_str()),
        }
    }
}

/// What happens to pods that break a standard: they are refused, noted in the audit log, or their users warned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
}

impl Policy {
    /// The policy that the labels of a namespace ask for, with the mistakes in them. A wrong level is read as the strictest one
    /// for enforcement, and as none for the rest; a wrong version as the latest.
    pub fn of(labels: &BTreeMap<String, String>) -> (Self, Causes) {
        let (mut policy, mut causes) = (Self::default(), Causes::default());
        if !labels
            .range(POD_SECURITY_PREFIX.to_owned()..)
            .next()
            .is_some_and(|(key, _)| key.starts_with(POD_SECURITY_PREFIX))
        {
            return (policy, causes);
        }
        let mut warns_as_enforced = false;
        for mode in ["enforce", "audit", "warn"] {
            let (key, version_key) =
                (format!("{POD_SECURITY_PREFIX}{mode}"), format!("{POD_SECURITY_PREFIX}{mode}-version"));
            let standard = match mode {
                "enforce" => &mut policy.enforce,
                "audit" => &mut policy.audit,
                _ => &mut policy.warn,
            };
            if let Some(text) = labels.get(&key) {
                let level = Level::parse(text);
                if level.is_none() {
                    let detail = "must be one of privileged, baseline, restricted";
                    causes.invalid(format!("metadata.labels[{key}]"), text, detail);
                }
                let strictest = if mode == "enforce" { Level::Restricted } else { Level::Privileged };
                standard.level = level.unwrap_or(strictest);
                warns_as_enforced |= mode == "enforce" && level.is_some();
            }
            if let Some(text) = labels.get(&version_key) {
                let version = Version::parse(text);
                if version.is_none() {
                    causes.invalid(format!("metadata.labels[{version_key}]"), text, "must be \"latest\" or \"v1.x\"");
                }
                standard.version = version.unwrap_or_default();
            }
        }
        if warns_as_enforced
            && !labels.contains_key(&format!("{POD_SECURITY_PREFIX}warn"))
            && policy.enforce.level > policy.warn.level
        {
            policy.warn.level = policy.enforce.level;
            if !labels.contains_key(&format!("{POD_SECURITY_PREFIX}warn-version")) {
                policy.warn.version = policy.enforce.version;
            }
        }
        (policy, causes)
    }

    /// Whether any pod is allowed, without a word.
    pub fn allows_everything(&self) -> bool {
        [self.enforce, self.audit, self.warn].iter().all(|standard| standard.level == Level::Privileged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_choose_levels_and_versions() {
        for (labels, expected, mistakes) in [
            ("", "privileged:latest privileged:latest privileged:latest", 0),
            ("enforce=baseline", "baseline:latest privileged:latest baseline:latest", 0),
            ("enforce=baseline enforce-version=v1.20", "baseline:v1.20 privileged:latest baseline:v1.20", 0),
            ("enforce=baseline warn=privileged", "baseline:latest privileged:latest privileged:latest", 0),
            ("enforce=baseline warn-version=v1.0", "baseline:latest privileged:latest baseline:v1.0", 0),
            ("audit=restricted warn=baseline", "privileged:latest restricted:latest baseline:latest", 0),
            ("enforce=strict audit=strict warn=strict", "restricted:latest privileged:latest privileged:latest", 3),
            ("enforce=baseline enforce-version=v1.01", "baseline:latest privileged:latest baseline:latest", 1),
            ("enforce=baseline enforce-version=1.20", "baseline:latest privileged:latest baseline:latest", 1),
        ] {
            let pairs = labels.split_whitespace().filter_map(|pair| pair.split_once('='));
            let labels_of =
                pairs.map(|(mode, value)| (format!("{POD_SECURITY_PREFIX}{mode}"), value.to_owned())).collect();
            let (Policy { enforce, audit, warn }, causes) = Policy::of(&labels_of);
            assert_eq!(format!("{enforce} {audit} {warn}"), expected, "{labels}");
            assert_eq!(causes.into_causes().len(), mistakes, "{labels}");
        }
    }
}
