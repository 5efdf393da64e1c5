//! The value of `--service-node-port-range`.

use std::{fmt, ops::RangeInclusive, str::FromStr};

/// A non-empty range of ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    first: u16,
    last: u16,
}

impl PortRange {
    /// Kubernetes' default range for NodePorts.
    pub const NODE_PORTS: Self = Self { first: 30000, last: 32767 };

    pub fn ports(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }

    /// Accepts the forms of kube-apiserver: `FIRST-LAST`, `FIRST+OFFSET` and a single port.
    fn parse(text: &str) -> Option<Self> {
        let (first, second) = text.split_once(['-', '+']).unwrap_or((text, text));
        let number = |digits: &str| digits.parse::<u16>().ok().filter(|_| !digits.starts_with('+'));
        let (first, second) = (number(first)?, number(second)?);
        let last = if text.contains('+') { first.checked_add(second)? } else { second };
        // In a Service, port 0 means "not allocated".
        let first = first.max(1);
        (first <= last).then_some(Self { first, last })
    }
}

impl FromStr for PortRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text.trim()).ok_or("expected an ascending range of ports up to 65535, such as 30000-32767")
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.first, self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_forms_are_accepted_and_others_rejected() {
        for (text, expected) in [("80-90", "80-90"), ("80+10", "80-90"), (" 80 ", "80-80"), ("0-65535", "1-65535")] {
            assert_eq!(text.parse::<PortRange>().unwrap().to_string(), expected);
        }
        for text in ["", "0", "90-80", "1-65536", "65535+1", "80-", "-80", "1-2-3", "1-+2", "80:90"] {
            assert!(text.parse::<PortRange>().is_err(), "{text}");
        }
    }
}
