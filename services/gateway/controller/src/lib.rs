//! The I/O around `gateway-routes`. Every master watches the cluster and publishes tables; only the leader writes.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod session;
mod source;
mod state;
mod writer;

use std::{sync::Arc, time::Duration};

use api_client::{Backoff, Client, events::Recorder};
use controller_runtime::leader_election::Term;
pub use gateway_routes::GatewayId;
use gateway_routes::Settings;
use objects::gateway::FIELD_MANAGER;
use process_runtime::shutdown::{Shutdown, Tasks};
use tokio::sync::watch;
use tracing::{debug, warn};

use crate::session::Controller;
pub use crate::state::{Outputs, Tables};

const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(5);
const STOP_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Options {
    /// Further Gateways get no address and no proxy.
    pub gateways_max: usize,
}

/// Runs until `shutdown`. `term` is set while this process leads. The outputs keep their last value during an outage.
pub async fn run(
    options: Options,
    client: Client,
    term: watch::Receiver<Option<Arc<Term>>>,
    outputs: Outputs,
    shutdown: Shutdown,
) {
    let (client, tasks) = (client.with_field_manager(FIELD_MANAGER), Tasks::of(&shutdown));
    let mut controller = Controller {
        recorder: Recorder::start(client.clone(), FIELD_MANAGER, "", &tasks, shutdown.clone()),
        client,
        term,
        outputs: Arc::new(outputs),
        settings: Settings { gateways_max: options.gateways_max, installs_definitions: true },
        watches_dependencies: false,
        scope: source::Scope::default(),
        backoff: Backoff::new(RETRY_MIN, RETRY_MAX),
    };
    let sessions = async {
        loop {
            let Err(error) = controller.session().await else { continue };
            if controller.backoff.failures() == 5 {
                warn!(%error, "cannot watch Gateways and Ingresses, retrying; proxies keep their current routes");
            }
            debug!(%error, "the gateway's watch failed");
            tokio::time::sleep(controller.backoff.wait()).await;
        }
    };
    tokio::select! {
        () = shutdown.triggered() => {}
        () = sessions => {}
    }
    tasks.join(STOP_MAX).await;
}
