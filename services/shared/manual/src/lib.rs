//! Man pages and shell completions of a program, for packages and installers: `PROGRAM manual FOLDER` writes them.
//!
//! The command is no part of the program's command line, so that neither help nor completions offer it.
//! [`flag_reference`] renders the same flags for `docs/`, and [`Help`] summarizes them for `-h`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod help;
mod reference;

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process,
};

use anyhow::Context as _;
use clap::Command;
use clap_complete::{Generator as _, Shell};
pub use help::Help;
pub use reference::flag_reference;

/// Where shells look below a folder such as `/usr/local/share`.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions"),
    (Shell::Zsh, "zsh/site-functions"),
    (Shell::Fish, "fish/vendor_completions.d"),
];

/// Writes the manual and ends the process, if that is what it was started for.
pub fn exit_if_asked(grammar: impl FnOnce() -> Command) {
    exit_if_asked_with(grammar, &[]);
}

/// As [`exit_if_asked`], for a program that has completion scripts of its own.
pub fn exit_if_asked_with(grammar: impl FnOnce() -> Command, scripts: &[(Shell, &str)]) {
    let words: Vec<_> = env::args_os().skip(1).collect();
    let [command, share] = &words[..] else { return };
    if command != OsStr::new("manual") {
        return;
    }
    if let Err(error) = write(grammar(), scripts, Path::new(share)) {
        eprintln!("error: {error:#}");
        process::exit(1);
    }
    process::exit(0)
}

fn write(mut grammar: Command, scripts: &[(Shell, &str)], share: &Path) -> anyhow::Result<()> {
    let name = grammar.get_name().to_owned();
    for (shell, folder) in COMPLETIONS {
        let folder = create(share.join(folder))?;
        let written = match scripts.iter().find(|(of, _)| *of == shell) {
            Some((_, script)) => fs::write(folder.join(shell.file_name(&name)), script),
            None => clap_complete::generate_to(shell, &mut grammar, &name, &folder).map(drop),
        };
        written.with_context(|| format!("cannot write to {}", folder.display()))?;
    }
    let folder = create(share.join("man/man1"))?;
    clap_mangen::generate_to(grammar, &folder).with_context(|| format!("cannot write to {}", folder.display()))
}

fn create(folder: PathBuf) -> anyhow::Result<PathBuf> {
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn every_command_has_a_page_and_every_shell_its_completion() {
        let folder = tempfile::tempdir().unwrap();
        let knots = Arg::new("knots").long("knots").help("How fast");
        let grammar = Command::new("sail").about("Sails").subcommand(Command::new("tack").about("Turns").arg(knots));
        write(grammar, &[], folder.path()).unwrap();

        let read = |path: &str| fs::read_to_string(folder.path().join(path)).unwrap();
        assert!(read("man/man1/sail.1").contains("Sails"));
        assert!(read("man/man1/sail-tack.1").contains("How fast"));
        for script in
            ["bash-completion/completions/sail.bash", "zsh/site-functions/_sail", "fish/vendor_completions.d/sail.fish"]
        {
            assert!(read(script).contains("knots"), "{script}");
        }
    }
}
