//! Eviction signals and thresholds, in the syntax of the kubelet's flags. Pure.

use std::{collections::BTreeMap, time::Duration};

use proto::quantity;

use crate::pressure::Pressure;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    /// Memory that is free, or in page cache that can be freed.
    MemoryAvailable,
    /// The same of what pods may use.
    AllocatableMemoryAvailable,
    /// The disk of the pods' files.
    NodeFsAvailable,
    NodeFsInodesFree,
    /// The disk of images and containers.
    ImageFsAvailable,
    ImageFsInodesFree,
    PidAvailable,
}

impl Signal {
    pub(super) const NAMES: [(&str, Self); 6] = [
        ("memory.available", Self::MemoryAvailable),
        ("nodefs.available", Self::NodeFsAvailable),
        ("nodefs.inodesFree", Self::NodeFsInodesFree),
        ("imagefs.available", Self::ImageFsAvailable),
        ("imagefs.inodesFree", Self::ImageFsInodesFree),
        ("pid.available", Self::PidAvailable),
    ];

    fn parse(name: &str) -> Result<Self, ParseError> {
        let found = Self::NAMES.iter().find(|(known, _)| *known == name);
        found.map(|(_, signal)| *signal).ok_or_else(|| ParseError::Signal(name.to_owned()))
    }

    /// The name in flags and metrics. Flags cannot set the signal of allocatable memory.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, signal)| *signal == self).map_or("allocatableMemory.available", |(name, _)| name)
    }

    pub fn is_image_fs(self) -> bool {
        matches!(self, Self::ImageFsAvailable | Self::ImageFsInodesFree)
    }

    pub fn pressure(self) -> Pressure {
        match self {
            Self::MemoryAvailable | Self::AllocatableMemoryAvailable => Pressure::Memory,
            Self::NodeFsAvailable | Self::NodeFsInodesFree | Self::ImageFsAvailable | Self::ImageFsInodesFree => {
                Pressure::Disk
            }
            Self::PidAvailable => Pressure::Pid,
        }
    }

    /// The resource, as messages name it.
    pub fn resource(self) -> &'static str {
        match self {
            Self::MemoryAvailable | Self::AllocatableMemoryAvailable => "memory",
            Self::NodeFsAvailable | Self::ImageFsAvailable => "ephemeral-storage",
            Self::NodeFsInodesFree | Self::ImageFsInodesFree => "inodes",
            Self::PidAvailable => "pids",
        }
    }
}

/// An amount, or a share of the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Amount(u64),
    Share {
        millionths: u64,
        /// A share of a large disk is more than a node needs.
        amount_max: u64,
    },
}

impl Level {
    const NONE: Self = Self::Amount(0);

    /// "100Mi" or "10%".
    fn parse(text: &str) -> Result<Self, ParseError> {
        if let Some(percent) = text.strip_suffix('%') {
            let percent = percent.parse::<f64>().ok().filter(|percent| (0.0..=100.0).contains(percent));
            let percent = percent.ok_or_else(|| invalid(text, &"expected a percentage from 0% to 100%"))?;
            return Ok(Self::Share { millionths: (percent * 10_000.0).round() as u64, amount_max: u64::MAX });
        }
        let amount = quantity::parse(text).map_err(|error| invalid(text, &error))?;
        u64::try_from(amount.value()).map(Self::Amount).map_err(|_| invalid(text, &"must not be negative"))
    }

    /// The amount, if there is so much in all.
    pub fn of(self, capacity: u64) -> u64 {
        match self {
            Self::Amount(amount) => amount,
            Self::Share { millionths, amount_max } => {
                let share = u128::from(capacity) * u128::from(millionths) / 1_000_000;
                u64::try_from(share).unwrap_or(u64::MAX).min(amount_max)
            }
        }
    }
}

/// A node is short of something if less than this is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Threshold {
    pub signal: Signal,
    pub level: Level,
    /// How long it may last before pods are evicted. Zero: a hard threshold, which leaves pods no time either.
    pub grace: Duration,
    /// How much more must be available before the shortage is over.
    pub reclaim: Level,
}

impl Threshold {
    fn hard(signal: Signal, level: Level) -> Self {
        Self { signal, level, grace: Duration::ZERO, reclaim: Level::NONE }
    }

    pub fn is_hard(&self) -> bool {
        self.grace.is_zero()
    }
}

/// Kubernetes' defaults, but at most 5 GiB of a large disk: there a tenth has room for thousands of images.
pub fn defaults() -> Vec<Threshold> {
    const DISK_MAX: u64 = 5 << 30;
    let share = |percent: u64, amount_max| Level::Share { millionths: percent * 10_000, amount_max };
    let hard = [
        (Signal::MemoryAvailable, Level::Amount(100 << 20)),
        (Signal::NodeFsAvailable, share(10, DISK_MAX)),
        (Signal::NodeFsInodesFree, share(5, u64::MAX)),
        (Signal::ImageFsAvailable, share(15, DISK_MAX)),
        (Signal::ImageFsInodesFree, share(5, u64::MAX)),
        (Signal::PidAvailable, share(10, u64::MAX)),
    ];
    with_allocatable(hard.map(|(signal, level)| Threshold::hard(signal, level)).to_vec())
}

/// Raises the hard threshold of the node's disk, which has `capacity` bytes, to at least `bytes`.
pub fn keep_free(thresholds: &mut [Threshold], capacity: u64, bytes: u64) {
    let of_disk = thresholds.iter_mut().filter(|own| own.signal == Signal::NodeFsAvailable && own.is_hard());
    of_disk.filter(|own| own.level.of(capacity) < bytes).for_each(|own| own.level = Level::Amount(bytes));
}

/// Thresholds as flags have them, each list separated by commas: `memory.available<100Mi` for `hard` and `soft`,
/// `memory.available=1m30s` for the grace periods of `soft`, `nodefs.available=1Gi` for `reclaim`.
#[derive(Clone, Debug, Default)]
pub struct ThresholdFlags {
    /// None: the defaults.
    pub hard: Option<String>,
    pub soft: String,
    pub soft_grace: String,
    pub reclaim: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("unknown signal {0:?}: choose one of {names}", names = Signal::NAMES.map(|(name, _)| name).join(", "))]
    Signal(String),
    #[error("{text:?}: {reason}")]
    Invalid { text: String, reason: String },
    #[error("each threshold in --eviction-soft requires a matching duration in --eviction-soft-grace-period")]
    MissingGrace,
}

fn invalid(text: &str, reason: &impl ToString) -> ParseError {
    ParseError::Invalid { text: text.to_owned(), reason: reason.to_string() }
}

impl ThresholdFlags {
    /// # Errors
    /// Names the part that is wrong.
    pub fn parse(&self) -> Result<Vec<Threshold>, ParseError> {
        let levels = |text: &str| {
            let levels = pairs(text, '<')?.into_iter().map(|(signal, level)| Ok((signal, Level::parse(level)?)));
            levels.collect::<Result<Vec<_>, ParseError>>()
        };
        let mut thresholds: Vec<Threshold> = match &self.hard {
            None => defaults().into_iter().filter(|own| own.signal != Signal::AllocatableMemoryAvailable).collect(),
            Some(hard) => levels(hard)?.into_iter().map(|(signal, level)| Threshold::hard(signal, level)).collect(),
        };
        let graces: BTreeMap<Signal, &str> = pairs(&self.soft_grace, '=')?.into_iter().collect();
        // 0 % and 100 % turn a threshold off.
        let is_on = |level: Level| !matches!(level, Level::Share { millionths: 0 | 1_000_000, .. } | Level::Amount(0));
        for (signal, level) in levels(&self.soft)?.into_iter().filter(|(_, level)| is_on(*level)) {
            let grace = graces.get(&signal);
            let grace = grace.ok_or(ParseError::MissingGrace)?;
            let grace = user_time::duration::parse(grace).map_err(|error| invalid(grace, &error))?;
            thresholds.push(Threshold { grace, ..Threshold::hard(signal, level) });
        }
        for (signal, level) in pairs(&self.reclaim, '=')? {
            let reclaim = Level::parse(level)?;
            thresholds.iter_mut().filter(|own| own.signal == signal).for_each(|own| own.reclaim = reclaim);
        }
        thresholds.retain(|threshold| is_on(threshold.level));
        Ok(with_allocatable(thresholds))
    }
}

/// What holds for the machine's memory holds for that of pods, too.
fn with_allocatable(mut thresholds: Vec<Threshold>) -> Vec<Threshold> {
    let memory = thresholds.iter().find(|own| own.signal == Signal::MemoryAvailable && own.is_hard()).copied();
    thresholds.extend(memory.map(|memory| Threshold { signal: Signal::AllocatableMemoryAvailable, ..memory }));
    thresholds
}

/// Reads "signal<value,signal<value".
fn pairs(text: &str, separator: char) -> Result<Vec<(Signal, &str)>, ParseError> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    // Kubernetes accepts these signals, but always uses the thresholds of nodefs or imagefs for them.
    let parts = parts.filter(|part| {
        !matches!(part.split_once(separator), Some(("containerfs.available" | "containerfs.inodesFree", _)))
    });
    let pair = |part: &'_ str| -> Result<(Signal, usize), ParseError> {
        let at = part.find(separator).ok_or_else(|| invalid(part, &format!("expected signal{separator}value")))?;
        Ok((Signal::parse(part[..at].trim())?, at + separator.len_utf8()))
    };
    parts.map(|part| pair(part).map(|(signal, value)| (signal, part[value..].trim()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(hard: Option<&str>, soft: &str, soft_grace: &str, reclaim: &str) -> Result<Vec<Threshold>, ParseError> {
        let text = str::to_owned;
        ThresholdFlags { hard: hard.map(text), soft: text(soft), soft_grace: text(soft_grace), reclaim: text(reclaim) }
            .parse()
    }

    #[test]
    fn only_a_small_disk_needs_a_higher_threshold_to_keep_space_free() {
        let (mut large, mut small) = (defaults(), defaults());
        keep_free(&mut large, 10 << 30, 192 << 20);
        keep_free(&mut small, 400 << 20, 192 << 20);
        assert_eq!((large, small[1].level), (defaults(), Level::Amount(192 << 20)));
    }

    #[test]
    fn thresholds_have_the_syntax_of_the_kubelet() {
        let found = flags(
            Some("memory.available<1Gi,nodefs.available<12.5%,imagefs.available<0%"),
            "memory.available<2Gi",
            "memory.available=1m30s",
            "memory.available=100Mi",
        );
        let found = found.unwrap();
        let hard = Threshold {
            reclaim: Level::Amount(100 << 20),
            ..Threshold::hard(Signal::MemoryAvailable, Level::Amount(1 << 30))
        };
        let disk = Level::Share { millionths: 125_000, amount_max: u64::MAX };
        let expected = [
            hard,
            Threshold::hard(Signal::NodeFsAvailable, disk),
            Threshold { level: Level::Amount(2 << 30), grace: Duration::from_secs(90), ..hard },
            Threshold { signal: Signal::AllocatableMemoryAvailable, ..hard },
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn mistakes_are_named() {
        for (found, problem) in [
            (flags(Some("memory<1Gi"), "", "", ""), "unknown signal \"memory\""),
            (flags(Some("memory.available=1Gi"), "", "", ""), "signal<value"),
            (flags(Some("memory.available<101%"), "", "", ""), "expected a percentage"),
            (flags(Some("memory.available<-1"), "", "", ""), "negative"),
            (flags(None, "memory.available<1Gi", "", ""), "--eviction-soft-grace-period"),
        ] {
            let error = found.unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
        assert_eq!(flags(None, "", "", ""), Ok(defaults()));
    }

    /// 12 of 252 GB are less than a tenth, but enough: the node must keep accepting pods.
    #[test]
    fn a_share_of_a_large_disk_is_limited_by_default() {
        const GIB: u64 = 1 << 30;
        let disk = defaults().into_iter().find(|own| own.signal == Signal::ImageFsAvailable).unwrap().level;
        assert_eq!([disk.of(20 * GIB), disk.of(252 * GIB)], [3 * GIB, 5 * GIB]);
    }

    #[test]
    fn minimum_reclaim_extends_to_the_default_threshold_of_allocatable_memory() {
        let last = flags(None, "", "", "memory.available=7").unwrap().pop().unwrap();
        assert_eq!((last.signal, last.reclaim), (Signal::AllocatableMemoryAvailable, Level::Amount(7)));
    }

    #[test]
    fn containerfs_signals_are_ignored() {
        assert_eq!(flags(None, "containerfs.available<5%", "containerfs.available=1m", ""), Ok(defaults()));
    }

    #[test]
    fn disabled_soft_threshold_needs_no_grace_period() {
        for soft in ["pid.available<0%", "nodefs.available<100%"] {
            assert_eq!(flags(None, soft, "", ""), Ok(defaults()), "{soft}");
        }
    }
}
