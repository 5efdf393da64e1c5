//! Which of the shared flags the help of each command shows.
//!
//! Every command accepts all of [`Settings`], so that one list of flags serves all commands of a machine. Its help
//! shows only those that it uses.

use clap::{Arg, Args as _, Command};
use forestay_backup::flags::{S3Flags, ScheduleFlags};

use crate::{
    authentication_flags::AuthenticationFlags, key_flags::AUTHORITY_FLAGS, kubelet_flags::KubeletFlags,
    request_flags::RequestFlags, settings::Settings,
};

const UPGRADE_FLAGS: &str = "allow-upgrades upgrade-public-key allow-unsigned-upgrades";

/// Hides the shared flags that a command does not use, and lists its own flags first. Parsing stays as it is.
pub fn hide_unused_flags(program: Command) -> Command {
    let shared = flags_of(Settings::augment_args);
    program.mut_subcommands(|command| {
        if command.get_arguments().next().is_none() && !command.has_subcommands() {
            return command;
        }
        let used = used_by(command.get_name());
        show_only(command, &used, &shared)
    })
}

fn show_only(command: Command, used: &[String], shared: &[String]) -> Command {
    let is_in = |flag: &Arg, names: &[String]| names.iter().any(|name| flag.get_long() == Some(name.as_str()));
    let of_action = |action: Command| {
        let own = if action.get_name() == "rotate-authorities" { used_by(action.get_name()) } else { Vec::new() };
        show_only(action, &[used, &own[..]].concat(), shared)
    };
    command.mut_subcommands(of_action).mut_args(|flag| {
        if !is_in(&flag, shared) {
            // It has inherited the heading of the last shared flag.
            flag.help_heading(None).display_order(0)
        } else if is_in(&flag, used) {
            let order = flag.get_display_order() + 1;
            flag.display_order(order)
        } else {
            flag.hide(true)
        }
    })
}

/// The shared flags that a command uses.
pub fn used_by(command: &str) -> Vec<String> {
    let names = |names: &str| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let machine = names("data-dir node-name bind-address advertise-address");
    let client = names("data-dir server bind-address api-port");
    let network = names("service-cidr pod-cidr cluster-domain cluster-dns resolv-conf");
    // Roles in one process need no flags to find each other.
    let roles = |roles: &[&str], unused: &str| {
        let unused = names(unused);
        roles.iter().flat_map(|role| used_by(role)).filter(|flag| !unused.contains(flag)).collect::<Vec<_>>()
    };
    let groups = match command {
        "up" => vec![roles(&["master", "node"], "server behind-nat")],
        "master" => vec![
            roles(&["raft-store", "apiserver", "controllers", "scheduler"], "server store store-port"),
            names("tls-san virtual-address previous-virtual-addresses"),
            names("store-peer-port store-election-timeout wireguard"),
            names(UPGRADE_FLAGS),
            names("manifests-dir fast-failover"),
            names("secrets-encryption no-secrets-encryption"),
            names(AUTHORITY_FLAGS),
            flags_of(ScheduleFlags::augment_args),
        ],
        "node" => vec![
            roles(&["kubelet", "proxy"], "api-port"),
            names("failover-port hollow-nodes realistic-hollow-nodes behind-nat"),
            names(UPGRADE_FLAGS),
        ],
        "raft-store" => {
            vec![names("data-dir node-name bind-address store-port machine-version-max finalize-upgrade-after")]
        }
        "apiserver" => vec![
            machine,
            names("store api-port service-cidr service-node-port-range cluster-domain cluster-dns"),
            names("eviction-seconds certificate-seconds compaction-seconds no-history-secret-values"),
            names("gateway max-gateways"),
            flags_of(AuthenticationFlags::augment_args),
            flags_of(RequestFlags::augment_args),
        ],
        "controllers" => vec![
            machine,
            client,
            names(
                "controllers-port pod-cidr node-cidr-mask-size load-balancer-addresses node-grace-seconds eviction-seconds",
            ),
            names("service-node-port-range node-load-balancer gateway max-gateways"),
            names("acme-accept-terms acme-email acme-directory acme-ca-file"),
            names("previous-load-balancer-addresses"),
        ],
        "scheduler" => vec![machine, client, names("scheduler-port scheduler-config")],
        "kubelet" => vec![
            machine,
            client,
            network,
            names("kubelet-port runtime docker-socket pause-binary always-tunnel wireguard node-grace-seconds"),
            flags_of(KubeletFlags::augment_args),
        ],
        "proxy" => {
            vec![
                machine,
                client,
                network,
                names("proxy-port proxy-health-port proxy-mode keep-rules network-policies"),
                names("max-gateways gateway-memory-limit"),
            ]
        }
        "init" => vec![
            machine,
            names(AUTHORITY_FLAGS),
            names("api-port service-cidr cluster-domain certificate-seconds hollow-nodes tls-san"),
        ],
        "check" | "config" => vec![names("data-dir")],
        "settings" => vec![client],
        "keys" => vec![names("data-dir bind-address api-port")],
        "rotate-authorities" => vec![names(AUTHORITY_FLAGS)],
        "token" => vec![client, names("advertise-address")],
        "backup" => vec![
            client,
            names("backup-claims backup-claims-timeout backup-free-percent"),
            flags_of(S3Flags::augment_args),
        ],
        "backups" => vec![client, names("backup-dir"), flags_of(S3Flags::augment_args)],
        "extract" => vec![names("data-dir backup-dir encryption-provider-config"), flags_of(S3Flags::augment_args)],
        "restore" => vec![
            machine,
            client,
            names("store-peer-port backup-dir backup-free-percent"),
            flags_of(S3Flags::augment_args),
        ],
        "import" => vec![machine, names("store-peer-port encryption-provider-config")],
        "export" => vec![client, names("encryption-provider-config")],
        "revocations" | "signing-keys" => vec![client],
        "recover" => vec![machine, names("store-peer-port")],
        "witness" => vec![machine, names("store-peer-port store-election-timeout"), names(UPGRADE_FLAGS)],
        "reconnect" => vec![names("data-dir api-port")],
        "members" => vec![names("data-dir bind-address advertise-address store-peer-port")],
        "reset" => vec![names("data-dir node-name runtime docker-socket proxy-mode")],
        _ => Vec::new(),
    };
    groups.concat()
}

fn flags_of(add_flags: fn(Command) -> Command) -> Vec<String> {
    add_flags(Command::new("")).get_arguments().filter_map(Arg::get_long).map(str::to_owned).collect()
}
