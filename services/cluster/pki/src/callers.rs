//! Authorization by client certificate, for operations that no RBAC role grants.
//!
//! The request's user alone is not enough: a role can allow impersonating any group.

use std::sync::Arc;

use apiserver_request::RequestContext;
use process_runtime::grpc::{ConnectInfo, SYSTEM_MASTERS};
use tonic::{Request, Status};

/// Returns the request's user if the client certificate names that user, and both are in `group`.
pub fn certified<T>(request: &Request<T>, group: &str) -> Option<String> {
    let peer = request.extensions().get::<ConnectInfo>()?.peer.as_ref()?;
    let user = request.extensions().get::<Arc<RequestContext>>()?;
    let is_in = |groups: &[String]| groups.iter().any(|name| name == group);
    (peer.common_name == user.user && is_in(&peer.organizations) && is_in(&user.groups)).then(|| user.user.clone())
}

/// Returns the administrator's user name, or `PERMISSION_DENIED` for any other caller.
pub fn administrator<T>(request: &Request<T>) -> Result<String, Status> {
    certified(request, SYSTEM_MASTERS).ok_or_else(|| {
        Status::permission_denied(format!(
            "only the group {SYSTEM_MASTERS} may do this: you need a client certificate for that group, such as the one in admin.kubeconfig"
        ))
    })
}

/// # Errors
/// Where the caller is no administrator.
pub fn require_administrator<T>(request: &Request<T>) -> Result<(), Status> {
    let info = request.extensions().get::<ConnectInfo>();
    let groups = info.and_then(|info| info.peer.as_ref()).map(|peer| peer.organizations.as_slice()).unwrap_or_default();
    if groups.iter().any(|group| group == SYSTEM_MASTERS) {
        return Ok(());
    }
    Err(Status::permission_denied(format!("only the group {SYSTEM_MASTERS} may do this")))
}
