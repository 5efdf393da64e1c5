//! `forestay settings`: lists and changes the settings that all machines share.

use std::{fmt::Write as _, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, Subcommand};
use forestay_machine::calls::status_text;
use forestay_rollouts::{
    shared_settings::{previous_addresses, values::Values},
    table::table,
};
use proto::forestay::cluster::v1::{
    ChangeSettingsRequest, ListSettingsRequest, SharedSetting, configuration_client::ConfigurationClient,
    shared_setting::Effect,
};
use tonic::{Code, Response, Status};

use super::revocations::Caller;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The flags of `forestay settings`.
#[derive(Clone, Debug, Args)]
pub struct SettingsFlags {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// List the settings, and the machines that have not applied them
    List {
        #[command(flatten)]
        caller: Caller,
    },
    /// Change settings on all machines. If a restart is required, the masters restart one at a time and pods keep
    /// running
    Set {
        #[command(flatten)]
        caller: Caller,

        /// Settings to change, each given as a flag name and a value, such as eviction-seconds=60
        #[arg(value_name = "NAME=VALUE", required = true)]
        pairs: Vec<String>,
    },
    /// Reset settings to their defaults on all machines
    Unset {
        #[command(flatten)]
        caller: Caller,

        /// Names of the settings to reset
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// Runs `forestay settings`. Returns what to print.
///
/// # Errors
/// Where no master answers, or it refuses.
pub async fn run(flags: SettingsFlags) -> Result<String> {
    match flags.action {
        Action::List { caller } => list(caller).await,
        Action::Set { caller, pairs } => change(caller, values_of(&pairs)?).await,
        Action::Unset { caller, names } => {
            change(caller, names.into_iter().map(|name| (name, String::new())).collect()).await
        }
    }
}

fn values_of(pairs: &[String]) -> Result<Values> {
    let mut values = Values::new();
    for pair in pairs {
        let (name, value) = pair.split_once('=').with_context(|| format!("{pair:?} has no value: use NAME=VALUE"))?;
        ensure!(!value.is_empty(), "{name} has no value: run `forestay settings unset {name}` to restore the default");
        let earlier = values.insert(name.to_owned(), value.to_owned());
        ensure!(earlier.is_none(), "{name} is specified twice: separate list values with commas");
    }
    Ok(values)
}

async fn list(caller: Caller) -> Result<String> {
    let listed = answer(ConfigurationClient::new(caller.channel()?).list_settings(ListSettingsRequest {})).await?;
    let row = |setting: &SharedSetting| {
        let effect = match setting.effect() {
            Effect::Fixed => "never",
            Effect::Live => "at once",
            Effect::Restart | Effect::Unknown => "by restart",
        };
        let source = if setting.changed { "API" } else { "flags" };
        [setting.name.as_str(), effect, source, setting.value.as_str()].map(str::to_owned)
    };
    let mut text = table(["NAME", "CHANGES", "SOURCE", "VALUE"], listed.settings.iter().map(row).collect());
    if !listed.pending.is_empty() {
        text.push('\n');
    }
    for pending in listed.pending {
        let state = if pending.refused { "is keeping its previous settings" } else { "is pending" };
        writeln!(text, "{} {state}: {}", pending.machine, pending.reason)?;
    }
    Ok(text)
}

async fn change(caller: Caller, values: Values) -> Result<String> {
    let mut master = ConfigurationClient::new(caller.channel()?);
    let changed = answer(master.change_settings(ChangeSettingsRequest { values })).await?.settings;
    let mut text = String::new();
    for SharedSetting { name, value, .. } in &changed {
        writeln!(text, "{name} is {}", if value.is_empty() { "unset" } else { value })?;
    }
    let reported: Values = changed.iter().map(|setting| (setting.name.clone(), setting.value.clone())).collect();
    for notice in previous_addresses::notices(&reported) {
        writeln!(text, "{notice}")?;
    }
    if changed.iter().any(|setting| setting.effect() != Effect::Live) {
        text.push_str(
            "Affected processes will restart; pods will keep running. Run `forestay settings list` to see the progress.\n",
        );
    }
    Ok(text)
}

async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T> {
    let answered = tokio::time::timeout(TIMEOUT, call).await.context("the master is not responding")?;
    answered.map(Response::into_inner).map_err(|status| match status.code() {
        Code::InvalidArgument | Code::AlreadyExists => anyhow!("nothing was changed: {}", status.message()),
        Code::Unimplemented if status.message().is_empty() => {
            anyhow!("the master is running an older version: upgrade it")
        }
        _ => anyhow!("request to the master failed: {}", status_text(&status)),
    })
}
