//! `forestay config`: the values with which a command would start on this machine, and where each comes from.

use std::{collections::BTreeMap, fs, io};

use anyhow::{Context, Result};
use clap::{Arg, ArgMatches, Args, Subcommand, parser::ValueSource};
use forestay_rollouts::{
    shared_settings::{Machine, Saved},
    table::table,
};

use super::{CommandLine, entries::Keys};
use crate::{
    command_flags::{MasterFlags, NodeFlags, UpFlags},
    flag_values, help,
    settings::Settings,
};

const DEFAULT: &str = "default";

/// The flags of `forestay config`.
#[derive(Clone, Debug, Args)]
pub struct ConfigFlags {
    #[command(subcommand)]
    command: Shown,
}

#[derive(Clone, Debug, Subcommand)]
enum Shown {
    /// Show the values for `forestay up`; accepts the same flags
    Up(Box<UpFlags>),
    /// Show the values for `forestay master`; accepts the same flags
    Master(Box<MasterFlags>),
    /// Show the values for `forestay node`; accepts the same flags
    Node(Box<NodeFlags>),
}

impl ConfigFlags {
    /// Returns what to print.
    ///
    /// # Errors
    /// Where the values do not fit together, or the data directory cannot be read.
    pub fn run(self, line: &CommandLine) -> Result<String> {
        let (mut settings, machine) = match self.command {
            Shown::Up(flags) => (flags.settings, Machine::Up),
            Shown::Master(flags) => (flags.settings, Machine::Master),
            Shown::Node(flags) => (flags.settings, Machine::Node),
        };
        let (keys, name) = (Keys::new(), machine.command());
        let matches = line.matches.subcommand().and_then(|(_, config)| config.subcommand_matches(name));
        let (command, matches) = keys.service(name).zip(matches).context("specify up, master or node")?;
        let (mut shared, used) = (from_cluster(&mut settings, machine)?, help::used_by(name));
        settings.check(&[])?;
        let mut rows = Vec::new();
        for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let Some(key) = flag.get_long() else { continue };
            let (value, source) =
                shared.remove(key).unwrap_or_else(|| from_machine(flag, matches, line.places.get(key)));
            if source != DEFAULT || (!value.is_empty() && used.iter().any(|used| used == key)) {
                rows.push([
                    key.to_owned(),
                    source,
                    if flag_values::is_secret(flag) { "(hidden)".to_owned() } else { value },
                ]);
            }
        }
        rows.sort_by_key(|[key, source, _]| (source == DEFAULT, key.clone()));
        Ok(table(["KEY", "SOURCE", "VALUE"], rows))
    }
}

/// Value and source of a flag.
fn from_machine(flag: &Arg, matches: &ArgMatches, place: Option<&String>) -> (String, String) {
    let id = flag.get_id().as_str();
    let values: Vec<_> = matches.get_raw(id).into_iter().flatten().map(|value| value.to_string_lossy()).collect();
    let source = match (place, matches.value_source(id)) {
        (Some(place), _) => place.clone(),
        (None, Some(ValueSource::CommandLine)) => "flag".to_owned(),
        (None, Some(ValueSource::EnvVariable)) => format!("${}", flag.get_env().unwrap_or_default().display()),
        (None, _) => DEFAULT.to_owned(),
    };
    (values.join(","), source)
}

/// Applies what this machine has received from its cluster. Returns value and source of each such flag.
pub fn from_cluster(settings: &mut Settings, machine: Machine) -> Result<BTreeMap<String, (String, String)>> {
    let (path, mut sources) = (settings.directories().cluster_flags(), BTreeMap::new());
    let has_peers = forestay_membership::peer_port::is_needed(&settings.directories());
    let machine = if machine == Machine::Up && has_peers { Machine::UpWithPeers } else { machine };
    let text = match fs::read_to_string(&path) {
        _ if machine == Machine::Up => settings.load_fixed_flags()?.join("\n"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("cannot read {}", path.display()))?,
    };
    settings.apply_cluster_flags(text.lines())?;
    for (key, value) in text.lines().filter_map(|line| line.strip_prefix("--")?.split_once('=')) {
        sources.insert(key.to_owned(), (value.to_owned(), path.display().to_string()));
    }
    for (key, value) in Saved::preview(settings, machine)? {
        sources.insert(key, (value, "forestay settings".to_owned()));
    }
    Ok(sources)
}
