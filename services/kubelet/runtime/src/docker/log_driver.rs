//! Docker's log drivers whose files the kubelet reads.

use crate::logs::LogFormat;

/// How Docker stores the output of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogDriver {
    /// Keeps every byte.
    #[default]
    Local,
    /// Docker replaces what is no UTF-8, and characters that it cuts in two in a long line.
    JsonFile,
}

impl LogDriver {
    pub const ALL: [Self; 2] = [Self::Local, Self::JsonFile];

    /// Docker's name for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::JsonFile => "json-file",
        }
    }

    pub(super) fn format(self) -> LogFormat {
        match self {
            Self::Local => LogFormat::Local,
            Self::JsonFile => LogFormat::JsonFile,
        }
    }
}
