//! `forestay.api.v1.Transactions`

use std::sync::Arc;

use apiserver_request::{
    Patch, PatchKind, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    handlers::transaction::{Committed, Operation},
};
use bytes::Bytes;
use proto::{
    forestay::api::v1::{self as wire, View, transactions_server::Transactions, write},
    k8s::meta::v1::{DeleteOptions, Status as Outcome},
};
use tonic::{Request, Response, Status};

use super::{
    objects::{patch_kind, sent, user_agent, write_options},
    response::{object, status},
    target::OwnedTarget,
};
use crate::audit_hints::{Outcomes, WrittenObjects};

pub struct TransactionsService {
    pub api: Arc<Api>,
    pub is_audited: bool,
}

/// What an [`Operation`] borrows.
enum Decoded {
    Create(Bytes, WriteOptions),
    Update(Bytes, WriteOptions),
    Patch { kind: PatchKind, body: Bytes, force: bool, options: WriteOptions },
    Delete(DeleteOptions),
}

impl Decoded {
    fn of(api: &Api, write: wire::Write, user_agent: &str, dry_run: bool) -> Result<(OwnedTarget, Self)> {
        let by_itself =
            || StatusError::bad_request("a dry run must apply to the whole transaction: set dry_run on the request");
        let options = |options: Option<wire::WriteOptions>| match write_options(options, user_agent.to_owned()) {
            WriteOptions { dry_run: true, .. } => Err(by_itself()),
            options => Ok(WriteOptions { dry_run, ..options }),
        };
        let missing = || StatusError::bad_request("each write must specify create, update, patch or delete");
        Ok(match write.request.ok_or_else(missing)? {
            write::Request::Create(request) => {
                let sent = sent(request.object)?;
                (OwnedTarget::of_write(api, request.target, &sent)?, Self::Create(sent.raw, options(request.options)?))
            }
            write::Request::Update(request) => {
                let sent = sent(request.object)?;
                (OwnedTarget::of_update(api, request.target, &sent)?, Self::Update(sent.raw, options(request.options)?))
            }
            write::Request::Patch(request) => {
                let (kind, body, force) = (patch_kind(request.r#type())?, request.patch, request.force);
                (
                    OwnedTarget::one(api, request.target)?,
                    Self::Patch { kind, body, force, options: options(request.options)? },
                )
            }
            write::Request::Delete(request) => {
                let options = Some(request.options.unwrap_or_default()).filter(|options| options.dry_run.is_empty());
                let dry_run = Vec::from_iter(dry_run.then(|| "All".to_owned()));
                (
                    OwnedTarget::one(api, request.target)?,
                    Self::Delete(DeleteOptions { dry_run, ..options.ok_or_else(by_itself)? }),
                )
            }
        })
    }

    fn operation(&self) -> Operation<'_> {
        match self {
            Self::Create(raw, options) => Operation::Create(raw.clone(), options),
            Self::Update(raw, options) => Operation::Update(raw.clone(), options),
            Self::Patch { kind, body, force, options } => {
                Operation::Patch(Patch { kind: *kind, body, force: *force }, options)
            }
            Self::Delete(options) => Operation::Delete(options),
        }
    }
}

#[tonic::async_trait]
impl Transactions for TransactionsService {
    async fn commit(
        &self,
        request: Request<wire::CommitRequest>,
    ) -> std::result::Result<Response<wire::CommitResponse>, Status> {
        let (state, user_agent) = (RequestState::of_extensions(request.extensions()), user_agent(&request));
        let wire::CommitRequest { writes, dry_run } = request.into_inner();
        let decoded: Vec<_> =
            writes.into_iter().map(|write| Decoded::of(&self.api, write, &user_agent, dry_run)).collect();
        let mut writes = Vec::new();
        for one in &decoded {
            writes.push(one.as_ref().map(|(target, write)| (target.target(), write.operation())).map_err(Clone::clone));
        }
        let Committed { revision, results } = self.api.commit_all(&state, &writes, dry_run).await.map_err(status)?;
        let accepted = results.iter().all(Result::is_ok);
        let result = |result: Result<WriteResult>| {
            Ok(match result {
                Ok(written) => {
                    let object = accepted.then(|| object(&written.object, View::Full)).transpose()?;
                    wire::WriteResult { failure: None, object, warnings: written.warnings }
                }
                Err(error) => wire::WriteResult { failure: Some(error.into_grpc_status()), ..Default::default() },
            })
        };
        let results: Vec<_> = results.into_iter().map(result).collect::<Result<_>>().map_err(status)?;
        let mut response = Response::new(wire::CommitResponse::default());
        if self.is_audited {
            let others = if accepted {
                Outcome { status: "Success".to_owned(), code: 200, ..Outcome::default() }
            } else {
                StatusError::new(424, "FailedDependency", "another write in the transaction was rejected").into_status()
            };
            let outcomes = results.iter().map(|result| result.failure.clone().unwrap_or_else(|| others.clone()));
            response.extensions_mut().insert(Outcomes(outcomes.collect()));
            response
                .extensions_mut()
                .insert(WrittenObjects(results.iter().filter_map(|result| result.object.clone()).collect()));
        }
        *response.get_mut() = wire::CommitResponse { accepted, revision, results };
        Ok(response)
    }
}
