//! Validates a request and determines the files that it changes. Reads the machine, but never writes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{ArgMatches, FromArgMatches as _};
use forestay_config::{
    config_file, flag_values,
    service_flags::{Root, Saved, Service},
    settings::{RuntimeChoice, Settings},
};
use forestay_rollouts::shared_settings::Machine;
use process_runtime::ports_and_paths::Directories;

use crate::{
    changes::Changes,
    contents::{is_member, members},
    request::{Request, TOKEN_VARIABLE},
    unit::{Unit, drop_in_path},
};

/// Directories that the sandbox of a master or witness hides.
const HIDDEN: [&str; 4] = ["/home", "/root", "/tmp", "/var/tmp"];

pub struct Plan {
    pub resolved: Resolved,
    /// Applied before the start.
    pub changes: Changes,
    /// Removes the flags that apply only once.
    pub after_start: Changes,
    pub changes_data_dir: bool,
    pub notes: Vec<String>,
}

/// A service's flags, combined with the configuration files and its unit.
pub struct Resolved {
    pub saved: Saved,
    unit: Unit,
    matches: ArgMatches,
    /// The machine's data directory.
    pub machine_dir: PathBuf,
    /// The `--data-dir` of the process.
    pub data_dir: PathBuf,
}

pub fn plan(root: &Root, request: &Request) -> Result<Plan> {
    let (service, all) = (request.service, root.saved()?);
    let (before, last) = (saved_or_inherited(&all, service), root.last_data_dir()?);
    let resolved = Resolved::new(root, merge(before.clone(), request)?)?;
    resolved.check(root, request)?;
    let previous = match &last {
        Some(last) => last.clone(),
        // An invalid saved --config must not prevent its own replacement.
        None => Resolved::locate(root, all.first().unwrap_or(&before))
            .map_or_else(|_| resolved.machine_dir.clone(), |found| found.machine_dir),
    };
    // A node has its own record of its directory, in its unit.
    let follows_unit = service == Service::Node && !request.sets_data_dir() && resolved.is_member(root);
    let machine_dir =
        if follows_unit && !members(&root.path(&previous)).is_empty() { &previous } else { &resolved.machine_dir };
    let changes_data_dir = *machine_dir != previous;
    if !request.allow_empty {
        if changes_data_dir {
            check_move(root, &resolved, &previous, last.is_some())?;
        }
        check_role(root, &resolved)?;
    }

    let file = |saved: &Saved| (root.flags_file(saved.service), Some(saved.text()));
    let mut changes = vec![resolved.drop_in(root)?, file(&resolved.saved)];
    for mut other in all.into_iter().filter(|other| other.service != service) {
        if Unit::read(root, &other)?.pinned_data_dir.is_some() || !(changes_data_dir || request.sets_data_dir()) {
            continue;
        }
        other.set_data_dir(resolved.saved.data_dir());
        // The flags of a former role may no longer be valid.
        let found = Resolved::new(root, other.clone()).or_else(|_| Resolved::locate(root, &other))?;
        changes.extend([found.drop_in(root)?, file(&other)]);
    }
    changes.push((root.data_dir_file(), Some(format!("{}\n", machine_dir.display()))));

    let mut lasting = resolved.saved.clone();
    remove_single_use(&mut lasting);
    if !resolved.saved.flags.has("join") && !request.flags.has("token") {
        // The administrator has added this token, with which a node can replace an expired certificate.
        lasting.environment.clone_from(&resolved.saved.environment);
    }
    let (mut notes, directory) = (Vec::new(), resolved.data_dir.display());
    if !lasting.flags.0.is_empty() {
        notes.push(format!("Flags: {}", lasting.flags.quoted()));
    }
    if resolved.creates_cluster(root) {
        notes.push(format!("{directory} has no cluster, so a new one will be created"));
    }
    if !resolved.data_dir.starts_with(&resolved.machine_dir) {
        notes.push(format!("The node's data stays in {directory}, outside {}", resolved.machine_dir.display()));
    }
    Ok(Plan {
        resolved,
        changes: Changes(changes),
        after_start: Changes(vec![file(&lasting)]),
        changes_data_dir,
        notes,
    })
}

/// A new role uses the machine's data directory, and the flags of the roles that it replaces.
fn saved_or_inherited(all: &[Saved], service: Service) -> Saved {
    if let Some(own) = all.iter().find(|saved| saved.service == service) {
        return own.clone();
    }
    let former: Vec<&Saved> = all.iter().filter(|saved| saved.service.conflicts_with(service)).collect();
    let mut saved = Saved::parse(service, &former.first().map(|saved| saved.text()).unwrap_or_default());
    let grammar = service.grammar();
    for other in former.iter().rev() {
        saved.flags.merge(&grammar, &other.flags);
    }
    saved.flags.0.retain(|flag| match flag.name.as_str() {
        "config" => true,
        "server" | "behind-nat" => false,
        name => flag_values::find(&grammar, name).is_some(),
    });
    remove_single_use(&mut saved);
    saved.set_data_dir(all.first().and_then(Saved::data_dir));
    saved
}

fn remove_single_use(saved: &mut Saved) {
    saved.flags.0.retain(|flag| !matches!(flag.name.as_str(), "init" | "join"));
    saved.environment.set(TOKEN_VARIABLE, None);
}

fn merge(mut saved: Saved, request: &Request) -> Result<Saved> {
    let (grammar, role) = (saved.service.grammar(), saved.service.name());
    let is_known = |name: &str| name == "config" || flag_values::find(&grammar, name).is_some();
    for name in &request.unset {
        ensure!(is_known(name) || saved.flags.has(name), "cannot unset {name:?}: `forestay {role}` has no such flag");
        ensure!(!request.flags.has(name), "--{name} is both set and unset: remove one of them");
        saved.flags.set(name, None);
    }
    if let Some(name) = saved.flags.0.iter().map(|flag| flag.name.as_str()).find(|name| !is_known(name)) {
        bail!("/etc/forestay/{role} has the unknown flag --{name}: remove it with --unset={name}");
    }
    saved.flags.merge(&grammar, &request.flags);
    if request.sets_data_dir() {
        saved.set_data_dir(request.flags.get("data-dir"));
    }
    // All users can read a process's command line.
    if let Some(token) = saved.flags.get("token") {
        let is_valid = flag_values::find(&grammar, "token").is_some_and(|flag| flag_values::accepts(flag, token));
        ensure!(is_valid, "--token is invalid: copy the whole token that `forestay token create` printed");
        saved.environment.set(TOKEN_VARIABLE, Some(token));
        saved.flags.set("token", None);
    }
    Ok(saved)
}

fn check_move(root: &Root, resolved: &Resolved, previous: &Path, has_started: bool) -> Result<()> {
    let (old, new) = (members(&root.path(previous)), members(&root.path(&resolved.machine_dir)));
    // Both are empty if the data was moved and the new path is misspelled.
    let is_lost = has_started && resolved.saved.service == Service::Up && resolved.creates_cluster(root);
    ensure!(
        !is_lost && old.iter().all(|member| new.contains(member)),
        "the data directory would change from {} to {}, which lacks this machine's data: run `forestay service uninstall`, \
         move the directory and try again, or pass --allow-empty to start without that data",
        previous.display(),
        resolved.machine_dir.display()
    );
    Ok(())
}

fn check_role(root: &Root, resolved: &Resolved) -> Result<()> {
    let members = members(&root.path(&resolved.machine_dir));
    if let Some(member) = members.first().filter(|_| resolved.creates_cluster(root)) {
        bail!(
            "this machine is a {0} of a cluster, and this command would create an empty one: resume with `forestay service \
             start {0}`, or run `forestay reset` first",
            member.name()
        );
    }
    let is_up = members.contains(&Service::Master) && root.boot_link(Service::Up).is_symlink();
    ensure!(
        !is_up || resolved.saved.service != Service::Node,
        "forestay-node would stop this machine's master: forestay-up already includes a node, so run `forestay service start up`"
    );
    Ok(())
}

impl Resolved {
    pub fn new(root: &Root, mut saved: Saved) -> Result<Self> {
        let (unit, is_node) = (Unit::read(root, &saved)?, saved.service == Service::Node);
        if is_node && !unit.has_custom_command {
            // The unit has this flag already.
            saved.flags.set("data-dir", None);
        }
        let mut complete = saved.clone();
        complete.flags.set("data-dir", saved.data_dir());
        let matches =
            config_file::parse_service(root, &complete).map_err(|error| match error.downcast_ref::<clap::Error>() {
                Some(usage) => {
                    anyhow!("{}; see `forestay {} --help`", flag_values::summary(usage), saved.service.name())
                }
                None => error,
            })?;
        let configured = matches.get_one::<PathBuf>("data_dir").context("--data-dir has no value")?.clone();
        let below = Directories::below(&configured).node_beside_master().root;
        let has_node = |path: &Path| is_member(Service::Node, &root.path(path));
        let data_dir = match &unit.pinned_data_dir {
            Some(pinned) => pinned.clone(),
            None if !is_node || unit.has_custom_command => configured.clone(),
            // The node's unit of version 0.4 ignored the configured directory.
            None if has_node(&unit.node_data_dir) && !has_node(&below) => unit.node_data_dir.clone(),
            None => below,
        };
        let machine_dir = if is_node { configured } else { data_dir.clone() };
        Ok(Self { saved, unit, matches, machine_dir, data_dir })
    }

    /// Resolves only the directories, so that other flags may be invalid.
    pub fn locate(root: &Root, saved: &Saved) -> Result<Self> {
        let mut saved = saved.clone();
        saved.flags.0.retain(|flag| matches!(flag.name.as_str(), "data-dir" | "config"));
        Self::new(root, saved)
    }

    fn check(&self, root: &Root, request: &Request) -> Result<()> {
        let (service, unit) = (self.saved.service, self.saved.service.unit());
        let is_pinned =
            self.unit.pinned_data_dir.is_some() || (service == Service::Node && self.unit.has_custom_command);
        ensure!(
            !is_pinned || !request.sets_data_dir(),
            "an edit of the {unit} unit sets the data directory: change or remove it there (see `systemctl cat {unit}`)"
        );
        let is_sandboxed = matches!(service, Service::Master | Service::Witness);
        ensure!(
            !(is_sandboxed && request.sets_data_dir() && HIDDEN.iter().any(|hidden| self.data_dir.starts_with(hidden))),
            "the sandbox of {unit} cannot access {}: choose a directory outside {}",
            self.data_dir.display(),
            HIDDEN.join(", ")
        );
        if self.unit.has_custom_command || service == Service::Witness {
            return Ok(());
        }
        let mut settings = self.settings(root)?;
        if self.creates_cluster(root) {
            settings.set_defaults_if_new();
        }
        settings.check(&[])
    }

    /// The settings of the process, including those that it has received from its cluster.
    pub fn settings(&self, root: &Root) -> Result<Settings> {
        let mut settings = Settings::from_arg_matches(&self.matches)?;
        settings.data_dir = root.path(&self.data_dir);
        let machine = match self.saved.service {
            Service::Up => Machine::Up,
            Service::Master => Machine::Master,
            Service::Node => Machine::Node,
            Service::Witness => return Ok(settings),
        };
        config_file::from_cluster(&mut settings, machine)?;
        Ok(settings)
    }

    pub fn drop_in(&self, root: &Root) -> Result<(PathBuf, Option<String>)> {
        // Paths never come from the data directory, where a sandboxed master could choose them.
        let (service, backup_dir) = (self.saved.service, Settings::from_arg_matches(&self.matches)?.backups.backup_dir);
        let has_virtual_address = service == Service::Master
            && self.settings(root).is_ok_and(|settings| !settings.addresses.virtual_addresses().is_empty());
        let text = self.unit.drop_in(service, &self.data_dir, backup_dir.as_deref(), has_virtual_address);
        Ok((drop_in_path(root, service), text))
    }

    pub fn is_member(&self, root: &Root) -> bool {
        is_member(self.saved.service, &root.path(&self.data_dir))
    }

    /// Whether the process has a kubelet whose readiness it does not report to systemd.
    pub fn has_unreported_node(&self) -> bool {
        self.saved.service == Service::Up
            && !self.unit.has_custom_command
            && self.value::<usize>("masters") == Some(&1)
            && self.value::<usize>("nodes").is_none()
            && !matches!(self.value::<RuntimeChoice>("runtime"), Some(RuntimeChoice::None))
    }

    fn creates_cluster(&self, root: &Root) -> bool {
        let may_create = self.saved.service == Service::Up || self.value::<bool>("init") == Some(&true);
        may_create && self.value::<String>("join").is_none() && !self.is_member(root)
    }

    fn value<T: Clone + Send + Sync + 'static>(&self, id: &str) -> Option<&T> {
        self.matches.try_get_one(id).ok()?
    }
}
