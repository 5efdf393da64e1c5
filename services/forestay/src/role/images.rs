//! Runs the distribution of imported images on the master that leads the controllers.

use std::{convert::Infallible, future::pending};

use apiserver::{Api, imported_images::distribute};

use super::ProcessContext;

pub(super) async fn distribute_while_leading(context: &ProcessContext, api: &Api) -> Infallible {
    let mut terms = context.gateways.terms.subscribe();
    loop {
        // A separate API server does not know the leader. Several distributors only repeat work.
        let is_leading = terms.borrow_and_update().is_some() || context.store.is_none();
        tokio::select! {
            never = distribute(api), if is_leading => match never {},
            changed = terms.changed() => if changed.is_err() {
                pending::<!>().await;
            },
        }
    }
}
