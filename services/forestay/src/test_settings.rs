//! Parses flags for unit tests.

use clap::Parser;
use forestay_config::settings::Settings;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    settings: Settings,
}

pub fn settings(flags: &[&str]) -> Settings {
    Flags::parse_from([&["forestay"], flags].concat()).settings
}
