//! Reads the flags that `forestay service` saves in `/etc/forestay/ROLE` (docs/design/0100).

pub mod list;
pub mod syntax;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, Args as _, Command, ValueEnum};

use self::{list::FlagList, syntax::EnvironmentFile};
use crate::command_flags::{MasterFlags, NodeFlags, UpFlags, WitnessFlags};

pub const DATA_DIR_VARIABLE: &str = "FORESTAY_DATA_DIR";

/// A command that has a systemd unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Service {
    Up,
    Master,
    Node,
    Witness,
}

impl Service {
    pub const ALL: [Self; 4] = [Self::Up, Self::Master, Self::Node, Self::Witness];

    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Master => "master",
            Self::Node => "node",
            Self::Witness => "witness",
        }
    }

    pub fn unit(self) -> String {
        format!("forestay-{}", self.name())
    }

    /// `up` is both master and node, so it runs instead of them.
    pub fn conflicts_with(self, other: Self) -> bool {
        matches!((self, other), (Self::Up, Self::Master | Self::Node) | (Self::Master | Self::Node, Self::Up))
    }

    /// The command's flags, except `--config`.
    pub fn grammar(self) -> Command {
        let command = Command::new(self.name()).arg(Arg::new("verbose").long("verbose").action(ArgAction::Count));
        match self {
            Self::Up => UpFlags::augment_args(command),
            Self::Master => MasterFlags::augment_args(command),
            Self::Node => NodeFlags::augment_args(command),
            Self::Witness => WitnessFlags::augment_args(command),
        }
    }
}

/// The environment file of one service.
#[derive(Clone, Debug)]
pub struct Saved {
    pub service: Service,
    pub flags: FlagList,
    pub environment: EnvironmentFile,
}

impl Saved {
    pub fn parse(service: Service, text: &str) -> Self {
        let environment = EnvironmentFile::parse(text);
        let flags = FlagList::split(&service.grammar(), &syntax::words(environment.get("FLAGS").unwrap_or_default()));
        Self { service, flags, environment }
    }

    /// Flags keep their spelling unless one of them has changed.
    pub fn text(&self) -> String {
        let mut environment = self.environment.clone();
        if Self::parse(self.service, &environment.text()).flags != self.flags {
            environment.set("FLAGS", Some(&self.flags.quoted()));
        }
        environment.text()
    }

    /// The machine's data directory. A node's own `--data-dir` is a subdirectory, so its file uses the variable.
    pub fn data_dir(&self) -> Option<&str> {
        let flag = self.flags.get("data-dir").filter(|_| self.service != Service::Node);
        flag.or_else(|| self.environment.get(DATA_DIR_VARIABLE))
    }

    pub fn set_data_dir(&mut self, data_dir: Option<&str>) {
        let is_node = self.service == Service::Node;
        self.flags.set("data-dir", data_dir.filter(|_| !is_node));
        self.environment.set(DATA_DIR_VARIABLE, data_dir.filter(|_| is_node));
    }

    pub fn config(&self) -> Option<&str> {
        self.flags.get("config").or_else(|| self.environment.get("FORESTAY_CONFIG"))
    }
}

/// The root directory of an installation: `/`, except when preparing an image.
#[derive(Clone, Debug)]
pub struct Root(pub PathBuf);

impl Root {
    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.0.join(path.strip_prefix("/").unwrap_or(path))
    }

    pub fn settings(&self) -> PathBuf {
        self.path("/etc/forestay")
    }

    pub fn flags_file(&self, service: Service) -> PathBuf {
        self.settings().join(service.name())
    }

    /// Records the data directory of the last start, wherever it was configured. `stay` reads it too.
    pub fn data_dir_file(&self) -> PathBuf {
        self.settings().join("data-dir")
    }

    pub fn last_data_dir(&self) -> Result<Option<PathBuf>> {
        let path = read_if_present(&self.data_dir_file())?.map(|text| PathBuf::from(text.trim_end_matches('\n')));
        Ok(path.filter(|path| path.is_absolute()))
    }

    /// The link that `systemctl enable` creates.
    pub fn boot_link(&self, service: Service) -> PathBuf {
        self.path(format!("/etc/systemd/system/multi-user.target.wants/{}.service", service.unit()))
    }

    /// The services that have a file. Enabled ones come first, because the others may be former roles.
    pub fn saved(&self) -> Result<Vec<Saved>> {
        let mut saved = Vec::new();
        for service in Service::ALL {
            saved.extend(read_if_present(&self.flags_file(service))?.map(|text| Saved::parse(service, &text)));
        }
        saved.sort_by_key(|saved| !self.boot_link(saved.service).is_symlink());
        Ok(saved)
    }
}

pub fn read_if_present(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        text => text.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}
