//! Well-known users and groups, and what they say about the user of a request.

use crate::RequestContext;

pub(crate) const MASTERS: &str = "system:masters";
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
pub(crate) const NODES: &str = "system:nodes";
pub const NODE_USER: &str = "system:node:";

/// The group of all users who are known.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of all service accounts, and the beginning of those of a namespace.
pub const SERVICE_ACCOUNTS: &str = "system:serviceaccounts";

pub fn is_anonymous(context: &RequestContext) -> bool {
    context.groups.iter().any(|group| group == UNAUTHENTICATED)
}

/// Members of `system:masters` may do everything.
pub fn is_superuser(context: &RequestContext) -> bool {
    context.groups.iter().any(|group| group == MASTERS)
}

/// The name of the node, if the user is a kubelet.
pub fn node_of(context: &RequestContext) -> Option<&str> {
    let node = context.user.strip_prefix(NODE_USER).filter(|name| !name.is_empty())?;
    context.groups.iter().any(|group| group == NODES).then_some(node)
}

/// Who shares a limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Tenant {
    /// Failed logins share the empty name.
    User(String),
    /// All service accounts of a namespace, since its users can create more of them.
    Namespace(String),
}

impl Tenant {
    /// `None` for administrators and the cluster's own components, which are not limited.
    pub fn of(user: &RequestContext) -> Option<Self> {
        if is_superuser(user) || node_of(user).is_some() || user.user.starts_with("system:kube-") {
            return None;
        }
        match user.user.strip_prefix("system:serviceaccount:").and_then(|account| account.split_once(':')) {
            Some(("kube-system", _)) => None,
            Some((namespace, _)) => Some(Self::Namespace(namespace.to_owned())),
            None => Some(Self::User(user.user.clone())),
        }
    }
}
