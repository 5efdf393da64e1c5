//! `cluster-in-vms`: runs a cluster in virtual machines, and injects faults.

use clap::Parser;

fn main() {
    let code = vm::cli::Arguments::parse().execute().unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        1
    });
    std::process::exit(code)
}
