//! Combines the configuration files with the saved flags of this machine's services.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::{ArgMatches, Args as _, Command};
use process_runtime::ports_and_paths::DATA_DIR;

use super::{ConfigFileFlag, DEFAULT_PATH, entries::Entry, files, parse};
use crate::{
    flag_values, help,
    service_flags::{Root, Saved, Service},
};

/// Commands that ignore saved flags. A service receives its own from systemd.
const SERVERS: &str = "up master node witness init raft-store apiserver controllers scheduler kubelet proxy";

/// What a command such as `backup` or `config up` takes from the services.
#[derive(Default)]
pub(super) struct Inherited {
    pub config: Option<PathBuf>,
    /// Overrides the configuration files.
    pub entries: BTreeMap<String, Entry>,
    /// Applies if the configuration files have no data directory either.
    pub last_data_dir: Option<Entry>,
}

/// `verb` is the command, and `name` is the same or the role that it inspects. Nothing is inherited if `data_dir` names
/// the directory of another cluster.
pub(super) fn inherited(
    root: &Root,
    command: &Command,
    verb: &str,
    name: &str,
    data_dir: Option<&Path>,
) -> Result<Inherited> {
    if SERVERS.split(' ').any(|server| server == verb) {
        return Ok(Inherited::default());
    }
    let (all, last) = (root.saved()?, root.last_data_dir()?);
    let inspects_role = verb != name;
    let own = all.iter().find(|saved| !inspects_role || saved.service.name() == name);
    let located = own.or(all.first()).and_then(|saved| Some((saved.service, Path::new(saved.data_dir()?))));
    let of_services = located.map(|(_, path)| path).or(last.as_deref()).unwrap_or(Path::new(DATA_DIR));
    if !inspects_role && data_dir.is_some_and(|given| given != of_services) {
        return Ok(Inherited::default());
    }
    let mut entries = BTreeMap::<String, Entry>::new();
    let mut add = |saved: &Saved, is_used: &dyn Fn(&str) -> bool| {
        let mut found = BTreeMap::<String, Entry>::new();
        for flag in saved.flags.0.iter().filter(|flag| flag.name != "data-dir" && is_used(&flag.name)) {
            // Version 0.4 saved invalid flags too.
            let is_valid = flag_values::find(command, &flag.name).is_some_and(|known| match &flag.value {
                Some(value) => flag_values::check(known, value).is_ok(),
                None => flag_values::is_boolean(known) || !known.get_action().takes_values(),
            });
            if is_valid {
                let empty = entry(&flag.name, Vec::new(), &root.flags_file(saved.service));
                found.entry(flag.name.clone()).or_insert(empty).arguments.push(flag.argument());
            }
        }
        entries.extend(found);
    };
    let uses = |verb: &'static str| {
        let used = help::used_by(verb);
        move |flag: &str| flag != "node-name" && used.iter().any(|used| used == flag)
    };
    if verb == "reset" {
        // It resets both the master and the node. Each has its name in its own directory.
        let node = all.iter().find(|saved| matches!(saved.service, Service::Up | Service::Node));
        for (saved, verb) in [(own, "members"), (node, "reset")] {
            if let Some(saved) = saved {
                add(saved, &uses(verb));
            }
        }
    } else if let Some(own) = own {
        let used = help::used_by(verb);
        add(own, &|flag: &str| inspects_role || used.iter().any(|used| used == flag));
    }
    let directory = |path: &Path, file: &Path| entry("data-dir", vec![format!("--data-dir={}", path.display())], file);
    entries.extend(located.map(|(service, path)| ("data-dir".to_owned(), directory(path, &root.flags_file(service)))));
    Ok(Inherited {
        config: own.and_then(Saved::config).map(|file| root.path(file)),
        entries,
        last_data_dir: last.map(|path| directory(&path, &root.data_dir_file())),
    })
}

fn entry(key: &str, arguments: Vec<String>, file: &Path) -> Entry {
    Entry { key: key.to_owned(), arguments, place: file.display().to_string(), change: None }
}

/// Parses saved flags together with the configuration files, as their service would.
///
/// # Errors
/// Returns an error if a flag or a file is invalid.
pub fn parse_service(root: &Root, saved: &Saved) -> Result<ArgMatches> {
    let mut config = root.path(saved.config().unwrap_or(DEFAULT_PATH));
    if saved.config().is_none() && files(Some(&config))?.iter().all(|file| file.symlink_metadata().is_err()) {
        config = "/dev/null".into();
    }
    let mut flags = saved.flags.clone();
    flags.set("config", config.to_str());
    let grammar = ConfigFileFlag::augment_args(Command::new("forestay")).subcommand(saved.service.grammar());
    let words = ["forestay", saved.service.name()].map(str::to_owned).into_iter().chain(flags.arguments());
    let mut line = parse(grammar, words.map(OsString::from).collect())?;
    Ok(line.matches.remove_subcommand().context("the role is missing")?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_inherit_the_saved_flags_that_they_use() {
        let directory = tempfile::tempdir().unwrap();
        let root = Root(directory.path().to_owned());
        std::fs::create_dir_all(root.settings()).unwrap();
        let saved = "FLAGS=--data-dir /srv/f --api-port 7443 --max-pods=9 --typo 1 --runtime fake\n";
        std::fs::write(root.flags_file(Service::Up), saved).unwrap();
        let flags = |verb: &str, name: &str, data_dir: Option<&str>| {
            let found = inherited(&root, &Service::Up.grammar(), verb, name, data_dir.map(Path::new)).unwrap();
            found.entries.into_values().flat_map(|entry| entry.arguments).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(flags("token", "token", None), "--api-port=7443 --data-dir=/srv/f");
        assert_eq!(flags("reset", "reset", Some("/srv/f")), "--data-dir=/srv/f --runtime=fake");
        assert_eq!(flags("config", "up", None), "--api-port=7443 --data-dir=/srv/f --max-pods=9 --runtime=fake");
        assert_eq!(flags("check", "node", None), "--data-dir=/srv/f");
        assert_eq!(flags("reset", "reset", Some("/tmp/other")), "");
        assert_eq!(flags("up", "up", None), "");
    }
}
