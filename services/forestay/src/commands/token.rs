//! `forestay token`.

use std::fmt::Write;

use anyhow::{Context, Result};
use forestay_config::command_flags::{TokenAction, TokenFlags};
use forestay_membership::join::token_command::{admin_client, create, join_command, list, remove, table};
use jiff::Timestamp;

/// Runs `forestay token`. Returns what to print.
///
/// # Errors
/// Where this machine is no master, its API server does not answer, or a token does not exist.
pub async fn run(flags: TokenFlags) -> Result<String> {
    match flags.action {
        TokenAction::Create { mut settings, kind, ttl, description, print_join_command } => {
            // They say which IP family this machine's address has.
            settings.load_cluster_flags()?;
            let local = settings.local();
            let (kind, command) = kind.token_and_command();
            let token = create(&local, kind, ttl, description).await?;
            Ok(if print_join_command { join_command(&local, command, &token) } else { format!("{token}\n") })
        }
        TokenAction::List { settings } => {
            let (tokens, now) = (list(&admin_client(&settings.local())?).await?, Timestamp::now());
            Ok(table(&tokens, now))
        }
        TokenAction::Delete { settings, ids } => {
            let client = admin_client(&settings.local())?;
            let mut text = String::new();
            for id in ids {
                // Accept the whole token too.
                let id = id.split('.').next().unwrap_or_default();
                remove(&client, id).await.with_context(|| format!("cannot delete the token {id}"))?;
                writeln!(text, "token {id} deleted")?;
            }
            Ok(text)
        }
    }
}
