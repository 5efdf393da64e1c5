//! Compiles the pause program, whatever flags the rest is built with: it stands alone in its image, without any library.

use std::{env, ffi::OsString, path::Path, process::Command};

const SOURCE: &str = "src/program.rs";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let program = Path::new(&of_cargo("OUT_DIR")).join("pause");
    let mut rustc = Command::new(of_cargo("RUSTC"));
    rustc
        .args(["--edition=2024", "--crate-name=pause_program", "--crate-type=bin", SOURCE, "-o"])
        .arg(program)
        .arg("--target")
        .arg(of_cargo("TARGET"))
        .args(["-Cpanic=abort", "-Copt-level=s", "-Cstrip=symbols", "-Crelocation-model=static"])
        .args(["-Clink-arg=-nostartfiles", "-Clink-arg=-nostdlib", "-Clink-arg=-static"]);
    // There rustc brings what a program begins with, too.
    if env::var_os("CARGO_CFG_TARGET_ENV").is_some_and(|library| library == "musl") {
        rustc.arg("-Clink-self-contained=no");
    }
    if let Some(linker) = env::var_os("RUSTC_LINKER") {
        rustc.arg("-C").arg([OsString::from("linker="), linker].into_iter().collect::<OsString>());
    }
    let status = rustc.status().expect("rustc starts: cargo has just used it");
    assert!(status.success(), "{SOURCE} does not compile: {status}");
}

fn of_cargo(name: &str) -> OsString {
    env::var_os(name).unwrap_or_else(|| panic!("cargo sets {name} for build scripts"))
}
