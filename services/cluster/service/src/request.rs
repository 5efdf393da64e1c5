//! Parses the command line of `forestay service start`.

use std::{env, time::Duration};

use anyhow::{Result, anyhow, ensure};
use clap::{Args, CommandFactory as _, Parser, ValueEnum as _};
use forestay_config::{
    flag_values,
    service_flags::{DATA_DIR_VARIABLE, Service, list::FlagList},
};
use jiff::SignedDuration;
use process_runtime::shutdown::Shutdown;

pub const TOKEN_VARIABLE: &str = "FORESTAY_TOKEN";
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, Args)]
pub struct StartFlags {
    #[command(flatten)]
    options: Options,

    /// The role (up, master, node or witness), followed by flags of `forestay ROLE`. --init, --join and --token apply
    /// only to this start
    #[arg(value_name = "ROLE", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
}

#[derive(Clone, Debug, Args)]
struct Options {
    /// Remove saved flags, as in --unset tls-san,max-pods
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    unset: Vec<String>,

    /// How long to wait for the service to become ready [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = user_time::duration::signed)]
    timeout: Option<SignedDuration>,

    /// Start even if the new data directory or role lacks this machine's existing data
    #[arg(long)]
    allow_empty: bool,
}

/// Start or restart a role. Also accepts the flags of `forestay ROLE`, and adds them to the saved ones
#[derive(Parser)]
#[command(name = "forestay service start ROLE", no_binary_name = true)]
struct AfterRole {
    #[command(flatten)]
    options: Options,
}

pub struct Request {
    pub service: Service,
    pub flags: FlagList,
    pub unset: Vec<String>,
    pub timeout: Duration,
    /// Ends the wait as the timeout does.
    pub interrupt: Shutdown,
    pub allow_empty: bool,
}

impl Request {
    pub fn parse(StartFlags { options, words }: StartFlags, interrupt: Shutdown) -> Result<Self> {
        let (role, words) = words.split_first().ok_or_else(|| anyhow!("specify a role"))?;
        let service = Service::from_str(role, false)
            .map_err(|_| anyhow!("the role must be up, master, node or witness, not {role:?}"))?;
        let (grammar, own) = (service.grammar(), AfterRole::command());
        let (own, mut flags): (Vec<_>, Vec<_>) = FlagList::split(&grammar, words).0.into_iter().partition(|flag| {
            flag_values::find(&own, &flag.name).is_some() || matches!(flag.argument().as_str(), "--help" | "-h")
        });
        let after = AfterRole::parse_from(FlagList(own).arguments()).options;
        for flag in &mut flags {
            let known = flag_values::find(&grammar, &flag.name);
            let is_path = flag.name == "config" || known.is_some_and(flag_values::is_path);
            let Some(value) = &mut flag.value else {
                ensure!(!is_path && flag.name != "token", "--{} needs a value", flag.name);
                continue;
            };
            ensure!(!value.contains(char::is_control), "--{} contains a control character: remove it", flag.name);
            // The service runs in another working directory.
            if is_path && !value.is_empty() && !value.starts_with(['-', '~']) && !value.contains("://") {
                *value = std::path::absolute(value.as_str())?.display().to_string();
            }
        }
        let timeout = after.timeout.or(options.timeout);
        ensure!(timeout.is_none_or(|timeout| timeout.is_positive()), "--timeout must be positive, such as 10m");
        let long_name = |name: &String| {
            let name = name.trim_start_matches('-');
            flag_values::find(&grammar, name).and_then(clap::Arg::get_long).unwrap_or(name).to_owned()
        };
        Ok(Self {
            service,
            flags: FlagList(flags),
            unset: options.unset.iter().chain(&after.unset).map(long_name).collect(),
            timeout: timeout.map_or(TIMEOUT, SignedDuration::unsigned_abs),
            interrupt,
            allow_empty: options.allow_empty || after.allow_empty,
        })
    }

    /// Treats variables as flags, because the service does not inherit this process's environment.
    pub fn with_environment(mut self) -> Result<Self> {
        if let (Some(path), false) = (env::var_os(DATA_DIR_VARIABLE), self.flags.has("data-dir")) {
            self.flags.set("data-dir", std::path::absolute(path)?.to_str());
        }
        if self.flags.has("join") && !self.flags.has("token") {
            self.flags.set("token", env::var(TOKEN_VARIABLE).ok().as_deref());
        }
        Ok(self)
    }

    pub fn sets_data_dir(&self) -> bool {
        self.flags.has("data-dir") || self.unset.iter().any(|name| name == "data-dir")
    }
}
