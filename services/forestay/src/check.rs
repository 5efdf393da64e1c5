//! `forestay check`: the preflight check for a command, with the flags and configuration that it would start with.

use std::{net::Ipv4Addr, path::Path};

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use forestay_config::{
    command_flags::{MasterFlags, NodeFlags, UpFlags, WitnessFlags},
    config_file,
    settings::{ProxyChoice, Settings, choose_runtime},
};
use forestay_rollouts::shared_settings::Machine;
use kubelet::{PodNetwork, RuntimeChoice, volume_data::images};
use objects::route_conflict::ClusterRange;
use preflight::{
    Finding, Severity,
    capacity::Capacity,
    facts::{self, Facts},
    node::{Needs, ProxyMode},
    privileges::{self, Operation, SANDBOX_HINT},
    programs,
};
use process_runtime::ports_and_paths::{self, Port};

use crate::{master, node, up};

/// The flags of `forestay check`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct CheckFlags {
    #[command(subcommand)]
    command: Option<Checked>,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Clone, Debug, Subcommand)]
enum Checked {
    /// Check the requirements for `forestay up`; accepts the same flags (the default)
    Up(Box<UpFlags>),
    /// Check the requirements for `forestay master`; accepts the same flags
    Master(Box<MasterFlags>),
    /// Check the requirements for `forestay node`; accepts the same flags
    Node(Box<NodeFlags>),
    /// Check the requirements for `forestay witness`; accepts the same flags
    Witness(Box<WitnessFlags>),
}

/// Prints each problem with its fix. Changes nothing on the machine.
///
/// # Errors
/// Returns an error if the machine cannot run the command, or if the flags are invalid.
pub async fn run(flags: CheckFlags) -> Result<()> {
    let will_join = matches!(&flags.command, Some(Checked::Node(node)) if node.joining.join.is_some())
        || matches!(&flags.command, Some(Checked::Up(up)) if up.joining.join.is_some());
    let (mut settings, machine) = match flags.command {
        None => (flags.settings, Some(Machine::Up)),
        Some(Checked::Up(up)) => (up.settings, Some(Machine::Up)),
        Some(Checked::Master(master)) => (master.settings, Some(Machine::Master)),
        Some(Checked::Node(node)) => (with_service_data_dir(node.settings), Some(Machine::Node)),
        Some(Checked::Witness(witness)) => (witness.settings, None),
    };
    if let Some(machine) = machine {
        config_file::from_cluster(&mut settings, machine)?;
        settings.check(&[])?;
    }
    let ports = match machine {
        Some(Machine::Up) if will_join || forestay_membership::peer_port::is_needed(&settings.directories()) => {
            master::ports_of(&up::roles(&settings), &settings)
        }
        Some(Machine::Up) => up::ports(&settings),
        Some(Machine::Node) => node::ports(&settings),
        Some(_) => master::ports(&settings),
        None => vec![(ports_and_paths::STORE_PEER, settings.ports.store_peer_port)],
    };
    ports_and_paths::check_distinct(&ports)?;
    let mut findings: Vec<_> = ports.into_iter().filter_map(|port| check_port(&settings, port)).collect();
    if matches!(machine, Some(Machine::Up | Machine::Node)) {
        findings.extend(check_node(&settings));
        // A node that has yet to join does not know its cluster's ranges.
        findings.extend(check_routes(&settings, if will_join { Severity::Warning } else { Severity::Error }).await?);
    } else {
        findings.extend(Capacity::gather(&settings.data_dir).check(false));
    }
    report(findings, machine.map_or("witness", Machine::command))
}

fn report(mut findings: Vec<Finding>, command: &str) -> Result<()> {
    findings.sort_by_key(|finding| finding.severity);
    for Finding { severity, problem, fix, .. } in &findings {
        println!("{severity}: {problem}\n  fix: {fix}");
    }
    let can_run = findings.iter().all(|finding| finding.severity == Severity::Warning);
    ensure!(can_run, "this machine cannot run `forestay {command}`: fix the errors above");
    println!("This machine can run `forestay {command}`.");
    Ok(())
}

/// The service forestay-node keeps its data in a subdirectory.
fn with_service_data_dir(mut settings: Settings) -> Settings {
    if settings.data_dir.join("node/kubelet").is_dir() {
        settings.data_dir.push("node");
    }
    settings
}

/// A port that Forestay itself holds is not a problem, so that a running machine can be checked.
fn check_port(settings: &Settings, (port, number): (Port, u16)) -> Option<Finding> {
    let is_api_proxy = port.flag == ports_and_paths::API_PROXY.flag;
    let address = if is_api_proxy { Ipv4Addr::LOCALHOST.into() } else { settings.local().listen(number).ip() };
    let error = std::net::TcpListener::bind((address, number)).err()?;
    let Port { name, flag, .. } = port;
    match preflight::ports::listener(number) {
        Some(listener) if listener.name == "forestay" => None,
        Some(listener) => Some(Finding::error(
            format!("port {number} for the {name} is in use by {} (pid {})", listener.name, listener.pid),
            format!("stop that process, or choose another port with {flag}"),
        )),
        None => Some(Finding::error(
            format!("cannot listen on port {number} of {address} for the {name}: {error}"),
            format!("choose another port with {flag}, or another --bind-address"),
        )),
    }
}

fn check_node(settings: &Settings) -> Vec<Finding> {
    let (facts, runtime, mode) = (Facts::gather(), choose_runtime(settings), proxy_mode(settings));
    let needs = Needs {
        builtin_runtime: matches!(runtime, RuntimeChoice::Builtin(_)),
        custom_oci_runtime: matches!(&runtime, RuntimeChoice::Builtin(builtin) if builtin.handlers.contains_key("")),
        builtin_network: has_builtin_network(settings),
        wireguard: settings.remote.wireguard,
        is_service: facts::has_systemd(),
    };
    let mut findings = check_runtime(&facts, &runtime);
    findings.extend(check_privileges(settings, needs));
    if settings.runtime.runs_containers() {
        findings.extend(preflight::node::check(&facts, needs));
        findings.extend(check_volumes());
    }
    findings.extend(mode.and_then(|mode| preflight::node::check_proxy(&facts, mode)));
    let containers = kubelet::runtime::builtin::Builtin::folder(&settings.node_directories().kubelet());
    findings.extend(Capacity::gather(&containers).check(needs.builtin_runtime));
    findings
}

fn check_volumes() -> Option<Finding> {
    let sized = images::missing_requirement().map(|missing| ("sized or replicated", missing));
    let (classes, missing) = sized.or_else(|| Some(("replicated", images::missing_replica_requirement()?)))?;
    Some(Finding::warning(
        format!("this machine cannot hold {classes} volumes"),
        format!("to use them, install {missing}"),
    ))
}

fn check_privileges(settings: &Settings, needs: Needs) -> Option<Finding> {
    let mut operations = Vec::new();
    if settings.runtime.runs_containers() {
        operations.extend([Operation::Namespaces, Operation::Mounts]);
    }
    // Docker and containerd create the cgroups of their containers.
    if needs.builtin_runtime {
        operations.push(Operation::Cgroups);
    }
    if needs.builtin_network || proxy_mode(settings).is_some() {
        operations.extend([Operation::Network, Operation::PacketFilter]);
    }
    if !operations.is_empty() && !nix::unistd::geteuid().is_root() {
        let fix = format!("run this command with sudo; {SANDBOX_HINT}");
        return Some(Finding::error("only root can run containers and Services", fix));
    }
    privileges::check(&operations)
}

fn check_runtime(facts: &Facts, runtime: &RuntimeChoice) -> Vec<Finding> {
    let stopped = |service: &str, socket: &Path| {
        let problem = format!("{service} is not listening on {}", socket.display());
        let fix = format!("run `systemctl start {service}`, or choose another --runtime");
        facts::has_no_listener(socket).then(|| Finding::error(problem, fix))
    };
    match runtime {
        RuntimeChoice::Docker { socket } => {
            if let Some(reason) = kubelet::runtime::docker::unsupported_engine(socket) {
                let (problem, fix) = reason.split_once(": ").unwrap_or((reason, "install Docker Engine"));
                return vec![Finding::error(problem, format!("{fix}; or use --runtime builtin"))];
            }
            // Forestay's units start an installed Docker.
            let will_start = facts::has_systemd() && programs::find("dockerd").is_some();
            let severity = if will_start { Severity::Warning } else { Severity::Error };
            Vec::from_iter(stopped("docker", socket).map(|finding| Finding { severity, ..finding }))
        }
        RuntimeChoice::Cri { socket } => Vec::from_iter(stopped("containerd", socket)),
        RuntimeChoice::Builtin(builtin) => {
            let custom = builtin.handlers.get("");
            let mut findings = preflight::node::check_builtin_runtime(facts, custom.is_some());
            findings.extend(custom.filter(|path| !programs::is_program(path)).map(|path| {
                Finding::error(
                    format!("{} is not an executable file", path.display()),
                    "install it, or change --oci-runtime",
                )
            }));
            findings
        }
        RuntimeChoice::Fake(_) => Vec::new(),
    }
}

/// `fatal` is the severity of conflicts that would stop the node.
async fn check_routes(settings: &Settings, fatal: Severity) -> Result<Vec<Finding>> {
    let services = settings.service_cidr.iter().map(ClusterRange::Services).filter(|_| proxy_mode(settings).is_some());
    let pods = settings.pod_cidr.iter().map(ClusterRange::Pods).filter(|_| has_builtin_network(settings));
    let ranges: Vec<_> = services.chain(pods).collect();
    let mut findings = Vec::new();
    for range in ranges {
        for conflict in proxy::route_conflicts(range).await? {
            let severity = if conflict.is_fatal { fatal } else { Severity::Warning };
            findings.push(Finding { severity, ..Finding::error(conflict.problem, conflict.fix) });
        }
    }
    Ok(findings)
}

fn has_builtin_network(settings: &Settings) -> bool {
    settings.runtime.runs_containers() && settings.kubelet.runtime_flags.pod_network() == PodNetwork::Builtin
}

fn proxy_mode(settings: &Settings) -> Option<ProxyMode> {
    match settings.proxy_mode {
        ProxyChoice::Auto => Some(ProxyMode::Auto),
        ProxyChoice::Nftables => Some(ProxyMode::Nftables),
        ProxyChoice::Ipvs => Some(ProxyMode::Ipvs),
        ProxyChoice::Iptables => Some(ProxyMode::Iptables),
        ProxyChoice::Recording | ProxyChoice::None => None,
    }
}
