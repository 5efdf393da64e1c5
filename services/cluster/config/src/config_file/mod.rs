//! The configuration file and its drop-ins. Their keys are the flags of `up`, `master` and `node`.
//!
//! Entries become arguments that the command line lacks, so a flag needs no code of its own here.

mod changes;
mod entries;
pub mod handover;
mod services;
mod show;
#[cfg(test)]
mod tests;
pub mod upgrade;

use std::{
    cell::LazyCell,
    collections::BTreeMap,
    env,
    ffi::OsString,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Arg, ArgMatches, Args, Command, parser::ValueSource};
use user_files::path::{self, Selection};

use self::entries::{Entry, Keys};
use crate::{
    flag_values, help,
    service_flags::{Root, list::replaces},
};

pub use self::{
    services::parse_service,
    show::{ConfigFlags, from_cluster},
};

const DEFAULT_PATH: &str = "/etc/forestay/config.yaml";
const FILE_BYTES_MAX: u64 = 256 << 10;

/// The grammar with which this process was started.
static GRAMMAR: OnceLock<fn() -> Command> = OnceLock::new();

#[derive(Clone, Debug, Args)]
pub struct ConfigFileFlag {
    /// YAML file whose keys are flag names. Drop-ins in the directory FILE.d are read after it. Flags and environment
    /// variables override both [default: /etc/forestay/config.yaml, if it exists]
    #[arg(short, long, global = true, value_name = "FILE", env = "FORESTAY_CONFIG")]
    pub config: Option<PathBuf>,
}

/// A command line, completed from the files.
#[derive(Debug)]
pub struct CommandLine {
    pub matches: ArgMatches,
    /// The file and line of each flag that came from one.
    places: BTreeMap<String, String>,
}

/// Parses the arguments of this process.
///
/// # Errors
/// Where a file cannot be read, or has a wrong key or value. A [`clap::Error`] for `--help`, and for wrong arguments.
pub fn command_line(grammar: fn() -> Command) -> Result<CommandLine> {
    GRAMMAR.get_or_init(|| grammar);
    let (grammar, arguments) = (grammar(), env::args_os().collect::<Vec<_>>());
    let grammar = help::hide_unused_flags(narrowed(grammar, &arguments));
    let entries = handover::inherited().map_or_else(|| entries_for(&grammar, &arguments), Ok)?;
    let line = complete(grammar, arguments, entries.clone())?;
    upgrade::report(&entries, line.matches.subcommand_name().unwrap_or_default())?;
    handover::remember(entries);
    Ok(line)
}

/// Removes the flags of the commands that were not given. Parsing copies the grammar twice, and it has thousands of flags.
fn narrowed(grammar: Command, arguments: &[OsString]) -> Command {
    let given = arguments.get(1).and_then(|word| grammar.find_subcommand(word));
    let Some(name) = given.map(|given| given.get_name().to_owned()) else { return grammar };
    grammar.mut_subcommands(|other| {
        if other.get_name() == name { other } else { Command::new(&*other.get_name().to_owned().leak()) }
    })
}

/// Checks that this process could read its files if its service were started now.
///
/// # Errors
/// As [`command_line`].
pub fn check_again() -> Result<()> {
    GRAMMAR.get().map_or(Ok(()), |grammar| parse(grammar(), env::args_os().collect()).map(drop))
}

fn parse(grammar: Command, arguments: Vec<OsString>) -> Result<CommandLine> {
    let entries = entries_for(&grammar, &arguments)?;
    complete(grammar, arguments, entries)
}

fn entries_for(grammar: &Command, arguments: &[OsString]) -> Result<Vec<Entry>> {
    // A flag may require another one that only a file has.
    let given = grammar.clone().ignore_errors(true).try_get_matches_from(arguments).ok();
    Ok(given.map(|given| missing_entries(grammar, &given)).transpose()?.unwrap_or_default())
}

fn complete(grammar: Command, mut arguments: Vec<OsString>, entries: Vec<Entry>) -> Result<CommandLine> {
    let end = arguments.iter().position(|argument| argument == "--").unwrap_or(arguments.len());
    let as_typed = arguments.clone();
    arguments.splice(end..end, entries.iter().flat_map(|entry| &entry.arguments).map(OsString::from));
    let places: BTreeMap<String, String> = entries.into_iter().map(|entry| (entry.key, entry.place)).collect();
    match grammar.clone().try_get_matches_from(arguments) {
        Ok(matches) => check_paths(&matches).map(|()| CommandLine { matches, places }),
        Err(error) => {
            grammar.try_get_matches_from(as_typed)?;
            let keys: Vec<String> = places.iter().map(|(key, place)| format!("\n  {place}: {key}")).collect();
            bail!("{}; the configuration has these keys:{}", flag_values::summary(&error), keys.concat())
        }
    }
}

/// Rejects paths that the shell has not expanded, as in `--data-dir=~/x`.
fn check_paths(matches: &ArgMatches) -> Result<()> {
    let ids = matches.ids().map(clap::Id::as_str).filter(|id| matches.try_get_many::<PathBuf>(id).is_ok());
    for value in ids.filter_map(|id| matches.get_raw(id)).flatten() {
        if let Err(why) = path::resolve(Path::new(""), &value.to_string_lossy()) {
            bail!("invalid path {value:?}: {why}");
        }
    }
    matches.subcommand().map_or(Ok(()), |(_, inner)| check_paths(inner))
}

/// The entries for the command that was given, without those that a flag or a variable overrides.
fn missing_entries(grammar: &Command, given: &ArgMatches) -> Result<Vec<Entry>> {
    let (mut command, mut matches, mut words) = (grammar, given, Vec::new());
    while let Some((name, inner)) = matches.subcommand() {
        let Some(found) = command.find_subcommand(name) else { break };
        (command, matches) = (found, inner);
        words.push(name);
    }
    let is_given = |flag: &&Arg| {
        matches!(
            matches.value_source(flag.get_id().as_str()),
            Some(ValueSource::CommandLine | ValueSource::EnvVariable)
        )
    };
    let given_flags: Vec<&Arg> = command.get_arguments().filter(is_given).collect();
    // `up --masters` has read the files, and tells its children all that they need. `service` reads them itself.
    if matches!(words[..], [] | ["service", ..]) || given_flags.iter().any(|flag| flag.get_long() == Some("supervised"))
    {
        return Ok(Vec::new());
    }
    let name = match words[..] {
        ["check" | "config", service] => service,
        ["check"] => "up",
        _ => words[0],
    };
    let named = given.get_one::<PathBuf>("config");
    let inherited = if named.is_none() && nix::unistd::geteuid().is_root() {
        let data_dir = given_flags.iter().find(|flag| flag.get_long() == Some("data-dir"));
        let data_dir = data_dir.and_then(|flag| matches.get_one::<PathBuf>(flag.get_id().as_str()));
        services::inherited(&Root("/".into()), command, words[0], name, data_dir.map(PathBuf::as_path))?
    } else {
        services::Inherited::default()
    };
    let paths = files(named.or(inherited.config.as_ref()).map(PathBuf::as_path))?;
    let keys = LazyCell::new(Keys::new);
    let mut latest =
        BTreeMap::<String, Entry>::from_iter(inherited.last_data_dir.map(|entry| (entry.key.clone(), entry)));
    for path in paths {
        let text = read(&path).with_context(|| {
            format!("cannot read the configuration file {} (use --config to choose another file)", path.display())
        })?;
        latest.extend(keys.entries(&text, &path, name)?.into_iter().map(|entry| (entry.key.clone(), entry)));
    }
    latest.retain(|key, _| !inherited.entries.keys().any(|saved| replaces(command, saved, key)));
    latest.extend(inherited.entries);
    let excludes = |one: &Arg, other: &Arg| command.get_arg_conflicts_with(one).contains(&other);
    let is_open =
        |flag: &Arg| !given_flags.iter().any(|given| *given == flag || excludes(given, flag) || excludes(flag, given));
    let is_missing = |entry: &Entry| flag_values::find(command, &entry.key).is_some_and(is_open);
    Ok(latest.into_values().filter(|entry| !entry.arguments.is_empty()).filter(is_missing).collect())
}

fn read(path: &Path) -> Result<String> {
    let found = fs::metadata(path)?;
    // A pipe would be empty then, or never end.
    ensure!(
        found.is_file() || path.canonicalize().is_ok_and(|real| real == Path::new("/dev/null")),
        "the path must be a regular file, because a running process rereads it"
    );
    ensure!(found.len() <= FILE_BYTES_MAX, "the file is larger than {} KiB", FILE_BYTES_MAX >> 10);
    Ok(user_files::text::read(path)?)
}

/// The file, then its drop-ins by name. One that was named must exist, unless it has drop-ins.
fn files(named: Option<&Path>) -> Result<Vec<PathBuf>> {
    let file =
        std::path::absolute(named.unwrap_or(Path::new(DEFAULT_PATH))).context("cannot find the --config file")?;
    let folder = file.with_added_extension("d");
    let mut paths = Vec::new();
    // What is out of reach must not pass for absent: a link to a disk that is not mounted, or another user's folder for a
    // service without capabilities. Only a user's own cluster does without the machine's files.
    let is_required = named.is_some() || nix::unistd::geteuid().is_root();
    let may_exist = |path: &Path| match path.symlink_metadata() {
        Ok(_) => true,
        Err(error) => is_required && !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
    };
    if may_exist(&folder) {
        let failed = || format!("cannot read the drop-in files in {}", folder.display());
        for entry in fs::read_dir(&folder).with_context(failed)? {
            let entry = entry.with_context(failed)?;
            if !entry.file_name().as_encoded_bytes().starts_with(b".") && is_drop_in(&entry.path()) {
                paths.push(entry.path());
            }
        }
        paths.sort();
    }
    if may_exist(&file) || (named.is_some() && paths.is_empty()) {
        paths.insert(0, file);
    }
    Ok(paths)
}

/// Warns about a file that looks like a drop-in but has another extension. Logging is not set up yet.
fn is_drop_in(file: &Path) -> bool {
    const EXTENSIONS: &[&str] = &["yaml", "yml"];
    let why = match path::select(file, EXTENSIONS) {
        Selection::Read => return true,
        Selection::Misnamed(why) => why,
        // The drop-ins of systemd and of Kubernetes' kubelet have this extension.
        Selection::Unrelated if file.extension().is_some_and(|it| it == "conf") => path::skipped_message(EXTENSIONS),
        Selection::Unrelated => return false,
    };
    let _ = writeln!(io::stderr(), "Warning: {}: {why}", file.display());
    false
}
