//! Carries out a plan, and rolls it back if the service fails to start.

use anyhow::{Context, Result, bail, ensure};
use forestay_config::service_flags::{Root, Service};
use forestay_data_dir::{unfinished::Operation, witness_files::Files};

use crate::{
    changes::{Changes, create_private},
    plan::{Plan, plan},
    request::Request,
    systemd::ServiceManager,
    wait::{self, Outcome},
};

/// The state of a unit before the start.
struct Before {
    service: Service,
    was_enabled: bool,
    was_running: bool,
}

pub async fn run(root: &Root, manager: Option<&impl ServiceManager>, request: &Request) -> Result<()> {
    let (service, unit) = (request.service, request.service.unit());
    let plan = plan(root, request).context("nothing was changed")?;
    for note in &plan.notes {
        println!("==> {note}");
    }
    let Some(manager) = manager else {
        write(root, &plan)?;
        let mut flags = plan.resolved.saved.flags.clone();
        flags.set("data-dir", plan.resolved.data_dir.to_str());
        println!(
            "==> systemd is not running, so nothing was started. To run in the foreground: forestay {} {}",
            service.name(),
            flags.quoted()
        );
        return Ok(());
    };
    let mut before = affected_units(root, manager, &plan)?;
    let (undo, was_member) = (plan.changes.undo()?, plan.resolved.is_member(root));
    println!("==> Starting {unit} (log: journalctl -u {unit})");
    let outcome = start(root, manager, &plan, &before, request).await;
    let (problem, is_waiting) = match outcome.unwrap_or_else(|error| Outcome::Failed(format!("{error:#}"))) {
        Outcome::Ready => {
            plan.after_start.apply()?;
            println!("==> {unit} is ready");
            if matches!(service, Service::Up | Service::Master) {
                let sudo = if std::env::var_os("SUDO_USER").is_some() { "sudo " } else { "" };
                println!("==> Next: `{sudo}stay get nodes`, or `{sudo}stay ui` for the console in a browser");
            }
            return Ok(());
        }
        Outcome::TimedOut(reason) if request.interrupt.is_triggered() => {
            (format!("interrupted before {unit} was ready: {reason}"), true)
        }
        Outcome::TimedOut(reason) => (format!("{unit} is not ready after {:?}: {reason}", request.timeout), true),
        Outcome::Failed(reason) => (format!("{unit} failed to start: {reason}"), false),
    };
    if !(was_member || is_waiting || manager.state(service)?.is_stopped()) {
        // Each attempt of a failing machine joins and withdraws, so only a stopped one shows whether it is a member.
        manager.call(&["stop", &unit]).with_context(|| problem.clone())?;
        if plan.resolved.is_member(root) {
            manager.restart(service).with_context(|| problem.clone())?;
        }
    }
    // The previous settings do not describe new or moved data, and a quorum may need a member that is waiting.
    let is_member = plan.resolved.is_member(root);
    let has_begun_joining = Operation::Join.marker(&root.path(&plan.resolved.data_dir)).exists();
    if (is_member || (has_begun_joining && is_waiting)) && (is_waiting || !was_member || plan.changes_data_dir) {
        // An unfinished join may have to start again.
        if !has_begun_joining {
            plan.after_start.apply()?;
        }
        bail!(
            "{problem}\nThe service stays enabled with the new flags. See `journalctl -u {unit}` and `forestay check {}`",
            service.name()
        );
    }
    if !is_member {
        // With its previous flags, an `up` that failed to join would create a cluster.
        for unit in before.iter_mut().filter(|unit| unit.service == service && !plan.changes_data_dir) {
            (unit.was_enabled, unit.was_running) = (false, false);
        }
    }
    roll_back(manager, service, &before, &undo).with_context(|| format!("{problem}\nThe rollback failed too"))?;
    let restarted =
        if before.iter().any(|unit| unit.was_running) { ", and the service is restarting with them" } else { "" };
    bail!("{problem}\nThe previous flags were restored{restarted}. Edits of configuration files were not undone")
}

/// The requested unit and those that it replaces.
fn affected_units(root: &Root, manager: &impl ServiceManager, plan: &Plan) -> Result<Vec<Before>> {
    let (requested, mut affected) = (plan.resolved.saved.service, Vec::new());
    for service in Service::ALL {
        let was_running = !manager.state(service)?.is_stopped();
        // A copy of a running service's directory is stale, and its pods would stay behind.
        ensure!(
            !(was_running && plan.changes_data_dir),
            "cannot change the data directory while {} is running: run `forestay service uninstall`, which keeps all data, and then move the directory",
            service.unit()
        );
        if service == requested || service.conflicts_with(requested) {
            affected.push(Before { service, was_enabled: root.boot_link(service).is_symlink(), was_running });
        }
    }
    Ok(affected)
}

fn write(root: &Root, plan: &Plan) -> Result<()> {
    // A sandboxed service cannot create its directory.
    let data_dir = root.path(&plan.resolved.data_dir);
    match plan.resolved.saved.service {
        Service::Master => create_private(&data_dir)?,
        Service::Witness => create_private(Files::in_data_dir(&data_dir).folder())?,
        Service::Up | Service::Node => {}
    }
    plan.changes.apply()
}

async fn start(
    root: &Root,
    manager: &impl ServiceManager,
    plan: &Plan,
    before: &[Before],
    request: &Request,
) -> Result<Outcome> {
    write(root, plan)?;
    for replaced in
        before.iter().filter(|unit| unit.service != request.service && (unit.was_enabled || unit.was_running))
    {
        println!("==> Disabling {}, which this role replaces", replaced.service.unit());
        manager.call(&["disable", "--now", &replaced.service.unit()])?;
    }
    if matches!(request.service, Service::Up | Service::Node) && !root.path("/run/dbus/system_bus_socket").exists() {
        // Installing D-Bus does not start it. Only the built-in runtime needs it, and reports if it is missing.
        let _ = manager.call(&["start", "dbus.socket", "dbus.service"]);
    }
    // This also reloads the units.
    manager.call(&["enable", &request.service.unit()])?;
    // A power failure must not disable the service again.
    let _ = files::sync_parent(&root.boot_link(request.service));
    let outcome = wait::restart(root, manager, &plan.resolved, request).await?;
    // A master learns about the cluster's virtual address only by joining.
    let drop_in = plan.resolved.drop_in(root)?;
    if !matches!(outcome, Outcome::Ready) || plan.changes.0.contains(&drop_in) {
        return Ok(outcome);
    }
    println!("==> Restarting to update the permissions for the virtual address");
    Changes(vec![drop_in]).apply()?;
    manager.call(&["daemon-reload"])?;
    wait::restart(root, manager, &plan.resolved, request).await
}

fn roll_back(manager: &impl ServiceManager, requested: Service, before: &[Before], undo: &Changes) -> Result<()> {
    // Stop first: without its new flags, the next attempt could create a cluster instead of joining one.
    if !manager.state(requested)?.is_stopped() {
        manager.call(&["stop", &requested.unit()])?;
    }
    for unit in before {
        if unit.was_enabled {
            manager.call(&["enable", &unit.service.unit()])?;
        } else if unit.service == requested {
            // Fails if the start failed because the unit is not installed.
            let _ = manager.call(&["disable", &requested.unit()]);
        }
    }
    undo.apply()?;
    manager.call(&["daemon-reload"])?;
    before.iter().filter(|unit| unit.was_running).try_for_each(|unit| manager.restart(unit.service))
}
