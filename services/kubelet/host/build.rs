//! Compiles the APIs of the node's plugins and of containerd: every `.proto` file in `proto`.

use std::{env, fs, path::PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("proto");
    println!("cargo:rerun-if-changed=proto");
    let mut files = Vec::new();
    for entry in fs::read_dir(&folder)? {
        files.push(entry?.path());
    }
    files.sort();
    let descriptors = protox::compile(files, [folder])?;
    let mut config = prost_build::Config::new();
    config.btree_map(["."]).include_file("plugin_api.rs").disable_comments(["."]);
    tonic_prost_build::configure().compile_fds_with_config(descriptors, config)?;
    Ok(())
}
