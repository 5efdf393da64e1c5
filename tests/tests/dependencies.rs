//! Compares the dependencies between packages that ARCHITECTURE.md allows with those in the manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
};

use serde_json::Value;

/// The packages that each package may use, except as dev-dependencies.
const ALLOWED: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("process-runtime", &[]),
    ("kit", &["process-runtime"]),
    ("ipvs-rs", &[]),
    ("netfilter", &["objects"]),
    ("fuzzing", &[]),
    ("skips", &[]),
    ("test-ports", &[]),
    ("manual", &[]),
    ("pause", &[]),
    ("history", &["proto"]),
    ("compatibility", &[]),
    ("rest-client", &[]),
    ("vm", &[]),
    ("website-operator", &[]),
    ("store-bench", &["proto"]),
    ("objects", &["proto"]),
    ("model", &["objects", "proto"]),
    ("api-client", &["process-runtime", "objects", "proto"]),
    ("controller-runtime", &["api-client", "process-runtime", "objects", "proto"]),
    ("client-testing", &["api-client", "process-runtime", "model", "objects", "proto"]),
    ("client", &["api-client", "client-testing", "controller-runtime"]),
    ("expressions", &["model", "objects", "proto"]),
    ("raft-store-engine", &["process-runtime", "proto"]),
    ("raft-store-state-machine", &["proto", "raft-store-engine"]),
    ("raft-store-consensus", &["process-runtime", "proto", "raft-store-engine", "raft-store-state-machine"]),
    (
        "raft-store",
        &[
            "manual",
            "process-runtime",
            "proto",
            "raft-store-consensus",
            "raft-store-engine",
            "raft-store-state-machine",
        ],
    ),
    ("apiserver", &["expressions", "process-runtime", "model", "objects", "proto"]),
    ("scheduler", &["api-client", "controller-runtime", "expressions", "process-runtime", "objects", "proto"]),
    ("diagnosis", &["api-client", "process-runtime", "model", "objects", "proto", "scheduler"]),
    ("console", &["api-client", "diagnosis", "model", "objects", "proto"]),
    ("controllers", &["api-client", "controller-runtime", "process-runtime", "objects", "proto"]),
    (
        "kubelet",
        &["api-client", "controller-runtime", "process-runtime", "model", "objects", "netfilter", "pause", "proto"],
    ),
    ("proxy", &["api-client", "ipvs-rs", "process-runtime", "objects", "netfilter", "proto"]),
    ("stay", &["api-client", "diagnosis", "manual", "process-runtime", "model", "objects", "proto"]),
];
/// Packages that may use all others.
const UNRESTRICTED: &[&str] = &["forestay", "tests"];

fn packages() -> Vec<Value> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output =
        Command::new(cargo).args(["metadata", "--format-version=1", "--no-deps", "--offline"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

fn name(value: &Value) -> &str {
    value["name"].as_str().unwrap()
}

fn dependencies(package: &Value) -> impl Iterator<Item = &str> {
    package["dependencies"].as_array().unwrap().iter().filter(|dependency| dependency["kind"].is_null()).map(name)
}

#[test]
fn packages_use_only_allowed_packages() {
    let packages = packages();
    let names: BTreeSet<&str> = packages.iter().map(name).collect();
    let rules: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    for package in packages.iter().filter(|package| !UNRESTRICTED.contains(&name(package))) {
        let allowed = rules.get(name(package)).unwrap_or_else(|| panic!("{} is missing in ALLOWED", name(package)));
        for used in dependencies(package).filter(|used| names.contains(used)) {
            assert!(allowed.contains(&used), "{} may not use {used}", name(package));
        }
    }
}

/// Programs do not contain the fake API server.
#[test]
fn only_tests_use_the_fake_api_server() {
    for package in packages().iter().filter(|package| !["client", "tests"].contains(&name(package))) {
        for used in package["dependencies"].as_array().unwrap().iter().filter(|used| used["kind"].is_null()) {
            assert!(
                !["client", "client-testing"].contains(&name(used)),
                "{} compiles the fake API server: make it a dev-dependency",
                name(package)
            );
        }
    }
}

#[test]
fn one_package_uses_openraft_and_one_rocksdb() {
    for (library, owner) in [("openraft", "raft-store-consensus"), ("rocksdb", "raft-store-engine")] {
        for package in packages().iter().filter(|package| name(package) != owner) {
            assert!(dependencies(package).all(|used| used != library), "{} uses {library}", name(package));
        }
    }
}
