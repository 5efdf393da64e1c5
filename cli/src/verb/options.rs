//! `stay options`: the flags that all commands take, and that their help leaves out.

use clap::Command;

use crate::{flags::Connection, output::Streams};

/// List the flags that all commands accept
#[derive(Debug, clap::Args)]
pub struct Options {}

impl Options {
    pub fn run(self, grammar: &Command, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let flags = grammar.get_arguments().filter(|flag| Connection::has(flag));
        let mut command = Command::new("stay")
            .disable_help_flag(true)
            .max_term_width(110)
            .args(flags)
            .help_template("All commands accept these flags:\n\n{options}");
        Ok(write!(streams.out, "{}", command.render_help())?)
    }
}
