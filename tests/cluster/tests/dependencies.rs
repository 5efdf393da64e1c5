//! The manifests have only the dependencies that ARCHITECTURE.md allows, and leave out no file of tests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use serde_json::Value;

/// The packages that each package may use, except as dev-dependencies.
const ALLOWED: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("process-runtime", &["files"]),
    ("kit", &["process-runtime"]),
    ("http-client", &["process-runtime"]),
    ("ipvs-rs", &[]),
    ("volume-protocol", &[]),
    ("volume-replica", &["files", "volume-protocol"]),
    ("files", &[]),
    ("fuzzing", &[]),
    ("budgets", &[]),
    ("eventually", &[]),
    ("skips", &[]),
    ("test-ports", &[]),
    ("test-seeds", &[]),
    ("build-files", &[]),
    ("manual", &[]),
    ("pause", &[]),
    ("preflight", &[]),
    ("workspace-hack", &[]),
    ("linearizability", &["proto"]),
    ("compatibility", &[]),
    ("rest-client", &[]),
    ("vm", &["eventually"]),
    ("website-operator", &[]),
    ("store-bench", &["proto"]),
    ("objects", &["proto"]),
    ("volume-record", &["objects", "proto", "volume-protocol"]),
    ("model", &["objects", "proto"]),
    ("user-files", &["objects"]),
    ("user-time", &["proto"]),
    ("netfilter", &["objects"]),
    ("shell-command", &[]),
    ("spdy", &[]),
    ("subprocess", &["process-runtime"]),
    (
        "gateway-node",
        &[
            "api-client",
            "files",
            "gateway-controller",
            "gateway-proxy",
            "gateway-table",
            "objects",
            "process-runtime",
            "proto",
            "proxy",
        ],
    ),
    ("gateway-table", &[]),
    ("gateway-routes", &["gateway-table", "objects", "proto"]),
    (
        "gateway-controller",
        &["api-client", "controller-runtime", "gateway-routes", "gateway-table", "objects", "process-runtime", "proto"],
    ),
    ("gateway-proxy", &["gateway-table"]),
    ("gateway-certificates", &["api-client", "gateway-table", "http-client", "process-runtime", "proto"]),
    ("api-client", &["objects", "process-runtime", "proto", "user-files"]),
    ("controller-runtime", &["api-client", "objects", "process-runtime", "proto"]),
    ("client-testing", &["api-client", "model", "objects", "process-runtime", "proto"]),
    ("client", &["api-client", "client-testing", "controller-runtime"]),
    ("expressions", &["model", "objects", "proto"]),
    ("raft-store-engine", &["files", "process-runtime", "proto"]),
    ("raft-store-state-machine", &["proto", "raft-store-engine"]),
    ("raft-store-consensus", &["process-runtime", "proto", "raft-store-engine", "raft-store-state-machine"]),
    (
        "raft-store",
        &[
            "files",
            "manual",
            "process-runtime",
            "proto",
            "raft-store-consensus",
            "raft-store-engine",
            "raft-store-state-machine",
            "user-files",
            "user-time",
        ],
    ),
    ("apiserver-request", &["objects", "proto"]),
    ("apiserver-storage", &["apiserver-request", "objects", "process-runtime", "proto", "user-files"]),
    ("apiserver-kinds", &["apiserver-request", "expressions", "model", "objects", "process-runtime", "proto"]),
    (
        "apiserver-outbound",
        &["apiserver-request", "apiserver-storage", "http-client", "objects", "process-runtime", "proto", "spdy"],
    ),
    (
        "apiserver-auth",
        &[
            "apiserver-kinds",
            "apiserver-outbound",
            "apiserver-request",
            "apiserver-storage",
            "http-client",
            "objects",
            "process-runtime",
            "proto",
        ],
    ),
    (
        "apiserver-admission",
        &[
            "apiserver-auth",
            "apiserver-kinds",
            "apiserver-outbound",
            "apiserver-request",
            "apiserver-storage",
            "expressions",
            "model",
            "objects",
            "process-runtime",
            "proto",
            "volume-record",
        ],
    ),
    (
        "apiserver-verbs",
        &[
            "apiserver-admission",
            "apiserver-auth",
            "apiserver-kinds",
            "apiserver-outbound",
            "apiserver-request",
            "apiserver-storage",
            "model",
            "objects",
            "process-runtime",
            "proto",
            "volume-record",
        ],
    ),
    (
        "apiserver",
        &[
            "apiserver-admission",
            "apiserver-auth",
            "apiserver-kinds",
            "apiserver-outbound",
            "apiserver-request",
            "apiserver-storage",
            "apiserver-verbs",
            "model",
            "objects",
            "process-runtime",
            "proto",
            "spdy",
        ],
    ),
    (
        "scheduler",
        &["api-client", "controller-runtime", "expressions", "objects", "process-runtime", "proto", "user-files"],
    ),
    (
        "diagnosis",
        &[
            "api-client",
            "health",
            "model",
            "objects",
            "process-runtime",
            "proto",
            "scheduler",
            "shell-command",
            "user-time",
            "volume-record",
        ],
    ),
    ("console", &["api-client", "diagnosis", "objects", "proto", "subprocess"]),
    (
        "controllers",
        &["api-client", "controller-runtime", "objects", "process-runtime", "proto", "user-time", "volume-record"],
    ),
    ("health", &["api-client", "objects", "process-runtime", "proto", "shell-command", "volume-record"]),
    ("kubelet-history", &["files", "kubelet-host", "objects", "proto"]),
    (
        "forestay-notifications",
        &[
            "api-client",
            "diagnosis",
            "forestay-machine",
            "forestay-operations",
            "forestay-pki",
            "health",
            "http-client",
            "process-runtime",
            "proto",
            "shell-command",
            "subprocess",
            "user-time",
        ],
    ),
    ("image-store", &["files", "http-client", "objects"]),
    ("kubelet-host", &["api-client", "files", "objects", "process-runtime", "proto", "user-files"]),
    (
        "kubelet-runtime",
        &[
            "files",
            "image-store",
            "kubelet-host",
            "objects",
            "pause",
            "preflight",
            "process-runtime",
            "proto",
            "spdy",
            "user-files",
        ],
    ),
    (
        "kubelet-network",
        &["api-client", "files", "kubelet-host", "kubelet-runtime", "netfilter", "objects", "process-runtime", "proto"],
    ),
    ("kubelet-pod", &["kubelet-host", "kubelet-runtime", "objects", "proto"]),
    (
        "kubelet-volume",
        &[
            "api-client",
            "files",
            "kubelet-host",
            "kubelet-network",
            "kubelet-pod",
            "kubelet-runtime",
            "objects",
            "process-runtime",
            "proto",
            "volume-image",
            "volume-protocol",
            "volume-record",
            "volume-replica",
        ],
    ),
    ("volume-image", &[]),
    (
        "kubelet",
        &[
            "api-client",
            "files",
            "kubelet-history",
            "kubelet-host",
            "kubelet-network",
            "kubelet-pod",
            "kubelet-runtime",
            "kubelet-volume",
            "netfilter",
            "objects",
            "preflight",
            "process-runtime",
            "proto",
            "user-files",
            "user-time",
        ],
    ),
    ("proxy", &["api-client", "ipvs-rs", "netfilter", "objects", "process-runtime", "proto"]),
    (
        "forestay-pki",
        &["api-client", "apiserver-auth", "apiserver-request", "apiserver-storage", "files", "process-runtime"],
    ),
    (
        "forestay-machine",
        &["api-client", "files", "forestay-pki", "kubelet-host", "objects", "process-runtime", "proto", "raft-store"],
    ),
    (
        "forestay-data-dir",
        &[
            "apiserver-storage",
            "apiserver-verbs",
            "build-files",
            "files",
            "forestay-machine",
            "forestay-pki",
            "process-runtime",
            "proto",
            "raft-store",
        ],
    ),
    ("forestay-operations", &["apiserver-storage", "forestay-data-dir", "process-runtime", "proto", "raft-store"]),
    (
        "forestay-membership",
        &[
            "api-client",
            "apiserver-auth",
            "apiserver-outbound",
            "apiserver-request",
            "apiserver-storage",
            "apiserver-verbs",
            "files",
            "forestay-data-dir",
            "forestay-machine",
            "forestay-operations",
            "forestay-pki",
            "objects",
            "process-runtime",
            "proto",
            "proxy",
            "raft-store",
        ],
    ),
    (
        "forestay-manifests",
        &[
            "api-client",
            "forestay-machine",
            "forestay-operations",
            "forestay-pki",
            "objects",
            "process-runtime",
            "proto",
            "user-files",
        ],
    ),
    (
        "forestay-rollouts",
        &[
            "api-client",
            "apiserver-auth",
            "apiserver-storage",
            "apiserver-verbs",
            "build-files",
            "files",
            "forestay-data-dir",
            "forestay-machine",
            "forestay-manifests",
            "forestay-membership",
            "forestay-operations",
            "forestay-pki",
            "objects",
            "process-runtime",
            "proto",
            "raft-store",
            "volume-record",
        ],
    ),
    (
        "forestay-backup",
        &[
            "api-client",
            "apiserver-storage",
            "files",
            "forestay-data-dir",
            "forestay-machine",
            "forestay-membership",
            "forestay-operations",
            "forestay-pki",
            "health",
            "http-client",
            "objects",
            "process-runtime",
            "proto",
            "raft-store",
            "shell-command",
            "user-files",
            "user-time",
            "volume-record",
        ],
    ),
    (
        "forestay-migration",
        &[
            "apiserver-auth",
            "apiserver-kinds",
            "apiserver-storage",
            "apiserver-verbs",
            "files",
            "forestay-backup",
            "forestay-data-dir",
            "forestay-machine",
            "forestay-membership",
            "forestay-pki",
            "objects",
            "process-runtime",
            "proto",
            "raft-store",
            "user-files",
        ],
    ),
    (
        "forestay-config",
        &[
            "api-client",
            "apiserver",
            "controllers",
            "files",
            "forestay-backup",
            "forestay-data-dir",
            "forestay-machine",
            "forestay-membership",
            "forestay-migration",
            "forestay-pki",
            "forestay-rollouts",
            "kubelet",
            "objects",
            "process-runtime",
            "proto",
            "raft-store",
            "user-files",
            "user-time",
        ],
    ),
    (
        "forestay-service",
        &[
            "files",
            "forestay-config",
            "forestay-data-dir",
            "forestay-pki",
            "forestay-rollouts",
            "objects",
            "process-runtime",
            "proto",
            "user-time",
        ],
    ),
    (
        "forestay-sandbox",
        &[
            "api-client",
            "apiserver",
            "controllers",
            "forestay-backup",
            "forestay-config",
            "forestay-data-dir",
            "forestay-pki",
            "kubelet",
            "objects",
            "process-runtime",
            "proto",
            "raft-store",
            "scheduler",
            "user-time",
        ],
    ),
    (
        "stay",
        &[
            "api-client",
            "build-files",
            "diagnosis",
            "files",
            "health",
            "http-client",
            "manual",
            "model",
            "objects",
            "process-runtime",
            "proto",
            "user-files",
            "user-time",
            "volume-record",
        ],
    ),
    ("simulation", &["api-client", "apiserver", "controllers", "objects", "process-runtime", "proto", "scheduler"]),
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

/// Whether a Rust file at or below `path` has a test.
fn has_tests(path: &Path) -> bool {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| has_tests(&entry.unwrap().path()));
    }
    is_rust(path) && has_line(path, |line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

fn is_rust(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "rs")
}

fn has_line(file: &Path, is_wanted: impl Fn(&str) -> bool) -> bool {
    file.exists() && fs::read_to_string(file).unwrap().lines().any(|line| is_wanted(line.trim()))
}

/// With `autotests = false`, Cargo silently ignores a file that nothing lists.
#[test]
fn every_file_of_integration_tests_is_compiled() {
    for package in packages() {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        let folder = manifest.with_file_name("tests");
        if !folder.is_dir() || !has_line(manifest, |line| line == "autotests = false") {
            continue;
        }
        let main = folder.join("main.rs");
        let targets = package["targets"].as_array().unwrap();
        let roots: Vec<&Path> = targets.iter().map(|target| Path::new(target["src_path"].as_str().unwrap())).collect();
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if !is_rust(&path) && !has_tests(&path) {
                continue;
            }
            let declaration = format!("mod {}", path.file_stem().unwrap().to_str().unwrap());
            let declares = |line: &str| matches!(line.strip_prefix(declaration.as_str()), Some(";" | " {"));
            let is_module = roots.iter().any(|root| root.parent() == path.parent() && has_line(root, declares));
            let is_target = roots.iter().any(|root| root.starts_with(&path));
            assert!(
                is_module || is_target,
                "{} is not compiled: add `{declaration};` to {}",
                path.display(),
                main.display()
            );
        }
    }
}
