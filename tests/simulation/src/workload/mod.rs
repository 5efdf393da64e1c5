//! Users whose actions are chosen by the seed.

use api_client::Client;

use crate::history::Users;

/// The writes that the API acknowledged.
#[derive(Default)]
pub struct Acknowledged {}

/// Creates what all seeds share, without faults.
pub async fn prepare(_client: Client) -> anyhow::Result<()> {
    Ok(())
}

/// Acts for [`Users::duration`]. The future must be `Send`.
pub async fn run(users: Users) -> anyhow::Result<Acknowledged> {
    tokio::time::sleep(users.duration).await;
    Ok(Acknowledged::default())
}
