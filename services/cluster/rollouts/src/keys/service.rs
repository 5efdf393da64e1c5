//! The gRPC service `forestay.cluster.v1.KeyRotations` of one master.

use std::time::Duration;

use forestay_machine::local_machine::LocalMachine;
use forestay_operations::{Error, Operation, View};
use forestay_pki::{callers::administrator, keyring::Rotation};
use proto::forestay::cluster::v1::{
    self as wire, KeyRotationRequest, StartKeyRotationRequest,
    key_rotations_server::{KeyRotations, KeyRotationsServer},
};
use serde::Deserialize;
use tonic::{Request, Response, Status};
use tracing::info;

use crate::{
    master,
    plans::{
        Engine,
        rotation::{KeyRotation, State},
        settings,
    },
};

const REQUEST_BYTES_MAX: usize = 1024;

type Answer = Result<Response<wire::KeyRotation>, Status>;

pub struct KeyRotationsService(LocalMachine);

pub fn server(local: LocalMachine) -> KeyRotationsServer<KeyRotationsService> {
    KeyRotationsServer::new(KeyRotationsService(local)).max_decoding_message_size(REQUEST_BYTES_MAX)
}

impl KeyRotationsService {
    fn engine(&self) -> Result<Engine, Status> {
        let store = self.0.store.as_ref().ok_or_else(|| Status::unimplemented(master::masters::NO_STORE))?;
        Ok(master::engine(&self.0, store))
    }
}

#[tonic::async_trait]
impl KeyRotations for KeyRotationsService {
    async fn start(&self, request: Request<StartKeyRotationRequest>) -> Answer {
        let (user, engine, request) = (administrator(&request)?, self.engine()?, request.into_inner());
        if !self.0.certificates().keyring().is_ok_and(|keyring| keyring.accepts(&request.credential)) {
            return Err(Status::permission_denied("a rotation must be started on a master"));
        }
        let StartKeyRotationRequest { id, last_generation, force: is_forced, .. } = request;
        let timeout = Duration::from_millis(request.timeout_milliseconds);
        let state = State { id, last_generation, timeout, is_forced, ..State::default() };
        let operation = KeyRotation(if request.authorities { Rotation::Authorities } else { Rotation::Encryption });
        let view = engine.view().await?;
        if settings::is_running(&view) {
            return Err(Status::failed_precondition("a settings change is in progress: try again"));
        }
        let view = engine.admit_in(view, &operation)?;
        // Taking over must not drop the CAs that the running request keeps.
        let takes_over = operation.current_step(&view).is_some() && !operation.is_background(&view);
        if takes_over && last_generation > State::of(&view).last_generation {
            return Err(Error::Busy { message: operation.rejection(&view) }.into());
        }
        // Only this master has the first keyring.
        engine.start(&view, &operation, Some(view.members.own_id.clone()), state.step()).await?;
        info!(user, rotation = ?operation.0, "key rotation started");
        Ok(Response::new(wire::KeyRotation { running: true, ..wire::KeyRotation::default() }))
    }

    async fn get(&self, request: Request<KeyRotationRequest>) -> Answer {
        administrator(&request)?;
        Ok(Response::new(describe(&self.engine()?.view().await?, request.get_ref().id)))
    }

    async fn pause(&self, request: Request<KeyRotationRequest>) -> Answer {
        let (user, engine) = (administrator(&request)?, self.engine()?);
        loop {
            let view = engine.view().await?;
            let rotation = describe(&view, request.get_ref().id);
            let Some((operation, _)) = engine.running(&view).filter(|_| rotation.running) else {
                return Ok(Response::new(rotation));
            };
            match engine.apply(&view, operation, State::of(&view).stop(format!("{user} paused the rotation"))).await {
                Ok(()) | Err(Error::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn describe(view: &View, wanted_id: u64) -> wire::KeyRotation {
    match State::deserialize(&view.record.state) {
        Ok(State { id, messages, error, .. }) if id == wanted_id => {
            let running = view.record_of(&view.record.name).is_some();
            wire::KeyRotation { running, messages, waiting_for: view.record.waiting_for.clone(), error }
        }
        _ => wire::KeyRotation::default(),
    }
}
