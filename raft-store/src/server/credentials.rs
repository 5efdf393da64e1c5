//! Reads a client's credentials from its request.

use process_runtime::grpc::ConnectInfo;
use tonic::{Extensions, Request, Status};

use super::EtcdService;
use crate::{
    member::{Credentials, Member},
    state_machine::auth::Access,
};

/// An extension of the gateway's calls for such a client. A certificate's name is not passed on, as in etcd.
#[derive(Clone, Copy)]
pub struct WithoutCertificate;

pub fn lacks_certificate(extensions: &Extensions) -> bool {
    extensions.get::<WithoutCertificate>().is_some()
        || extensions.get::<ConnectInfo>().is_some_and(|info| info.certificate.is_none())
}

impl EtcdService {
    pub(super) fn credentials<T>(&self, request: &Request<T>) -> Credentials {
        let token = ["token", "authorization"].into_iter().find_map(|name| request.metadata().get(name));
        let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.peer.as_ref());
        let named = peer.filter(|_| self.member.options().certificates_name_users);
        Credentials {
            token: token.map(|token| String::from_utf8_lossy(token.as_encoded_bytes()).into_owned()),
            certificate_name: named.map(|peer| peer.common_name.clone()).unwrap_or_default(),
            needs_token: lacks_certificate(request.extensions()),
        }
    }

    /// The member with the permissions of a request's client, and the request's message.
    pub(super) async fn open<T>(&self, request: Request<T>) -> Result<(Member, T), Status> {
        let (credentials, message) = (self.credentials(&request), request.into_inner());
        Ok((self.member.on_behalf_of(credentials).await?, message))
    }

    /// The message of a request whose client has a permission.
    pub(super) async fn admit<T>(&self, request: Request<T>, access: Access<'_>) -> Result<T, Status> {
        let (credentials, message) = (self.credentials(&request), request.into_inner());
        let member = match access {
            Access::Authenticated => self.member.on_behalf_of_so_far(credentials).await?,
            _ => self.member.on_behalf_of(credentials).await?,
        };
        member.authorize(access).await.map(|()| message)
    }
}
