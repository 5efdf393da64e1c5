//! Authorization: `system:masters` may do everything, nodes what their pods need, and everybody what RBAC roles and a webhook allow.

use std::{pin::pin, sync::Arc};

use apiserver_outbound::webhook::metrics::WebhookMetrics;
pub use apiserver_request::user::{is_anonymous, is_superuser};
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
    user::node_of,
};
use apiserver_storage::{Event, Objects};
use futures::FutureExt;
use proto::{codec::ResourceInfo, k8s::rbac::v1::PolicyRule};

pub use crate::attributes::Attributes;
use crate::{
    attributes::{Action, Decision},
    node::{self, NodeGraph, PodName},
    rbac::{AccessDecision, Rbac},
    webhook::access::{AccessWebhook, Opinion},
};

/// One of the modes that decide, as in `--authorization-mode`.
#[derive(Clone, Debug)]
pub enum Mode {
    /// For tests of operators. It leaves anonymous users to the other modes.
    AlwaysAllow,
    Node,
    Rbac,
    Webhook(Arc<AccessWebhook>),
}

/// Asks one mode after the other, until one decides. Roles and bindings, and what the pods of each node use, follow the store.
pub struct Authorizer {
    rbac: Rbac,
    graph: NodeGraph,
    modes: Vec<Mode>,
    metrics: WebhookMetrics,
}

impl Default for Authorizer {
    fn default() -> Self {
        Self::new(DEFAULT_MODES.to_vec(), WebhookMetrics::new(&Default::default()))
    }
}

pub const DEFAULT_MODES: [Mode; 2] = [Mode::Node, Mode::Rbac];

/// Why somebody may not do something.
struct Denial {
    reason: String,
    /// A webhook has forbidden it, whatever roles allow.
    is_denied: bool,
}

impl Authorizer {
    pub fn new(modes: Vec<Mode>, metrics: WebhookMetrics) -> Self {
        Self { rbac: Rbac::default(), graph: NodeGraph::default(), modes, metrics }
    }

    /// Whether decisions depend on the objects of this resource that users write.
    pub fn covers(resource: &ResourceInfo) -> bool {
        Rbac::covers(resource)
    }

    /// Reads what decisions depend on, at one revision.
    ///
    /// # Errors
    /// The store's.
    pub async fn load(&self, objects: &Objects, revision: u64) -> Result<()> {
        let revision = i64::try_from(revision).unwrap_or_default();
        self.rbac.load(objects, revision).await?;
        self.graph.load(objects, revision).await
    }

    /// Applies a change from the watch cache.
    pub fn observe(&self, event: &Event) {
        self.rbac.observe(event);
        self.graph.observe(event);
    }

    /// The pods of a node by namespace and name, and the revision since which these are all. `None` if they are a large part
    /// of all pods.
    pub fn pods_on(&self, node: &str) -> Option<(i64, Vec<PodName>)> {
        self.graph.pods_on(node)
    }

    /// Authorizes a request for a resource.
    ///
    /// # Errors
    /// 403.
    pub async fn authorize(&self, context: &RequestContext, attributes: &Attributes<'_>) -> Result<Decision> {
        let decided = self.decide(context, Action::Resource(attributes), false).await;
        decided.map(|(decision, _)| decision).map_err(|refusal| forbidden(context, attributes, &refusal.reason))
    }

    /// As [`Self::authorize`], for code that cannot wait, while an object is changed or an expression evaluated.
    ///
    /// # Errors
    /// 403.
    pub fn authorize_now(&self, context: &RequestContext, attributes: &Attributes<'_>) -> Result<Decision> {
        now(self.authorize(context, attributes))
    }

    /// Authorizes a request for a path that belongs to no resource.
    ///
    /// # Errors
    /// 403.
    pub async fn authorize_path(&self, context: &RequestContext, verb: &str, path: &str) -> Result<()> {
        let decided = self.decide(context, Action::Path { verb, path }, false).await;
        decided.map(drop).map_err(|_| StatusError::forbidden_path(&context.user, verb, path))
    }

    /// For an access review: the decision with its reason.
    pub async fn explain(&self, context: &RequestContext, action: Action<'_>) -> AccessDecision {
        match self.decide(context, action, true).await {
            Ok((_, reason)) => AccessDecision { is_allowed: true, is_denied: false, reason },
            Err(Denial { reason, is_denied }) => AccessDecision { is_allowed: false, is_denied, reason },
        }
    }

    /// As [`Self::explain`], for code that cannot wait.
    pub fn explain_now(&self, context: &RequestContext, action: Action<'_>) -> AccessDecision {
        now(self.explain(context, action))
    }

    /// Asks one mode after the other, until one decides. `explains`: why a role allows it is wanted, too.
    async fn decide(
        &self,
        context: &RequestContext,
        action: Action<'_>,
        explains: bool,
    ) -> Result<(Decision, String), Denial> {
        if is_superuser(context) {
            return Ok((Decision::Allow, String::new()));
        }
        let mut reasons = String::new();
        for mode in &self.modes {
            let why = match mode {
                Mode::AlwaysAllow if is_anonymous(context) => continue,
                Mode::AlwaysAllow => return Ok((Decision::Allow, String::new())),
                Mode::Node => match self.decide_as_node(context, action) {
                    Ok(decision) => return Ok((decision, String::new())),
                    Err(why) => why,
                },
                Mode::Rbac => {
                    let (namespace, request) = action.as_rule_request();
                    if !explains && self.rbac.allows(context, namespace, &request) {
                        return Ok((Decision::Allow, String::new()));
                    }
                    let answer = self.rbac.explain(context, namespace, &request);
                    if answer.is_allowed {
                        return Ok((Decision::Allow, answer.reason));
                    }
                    answer.reason
                }
                // Boxed, so that other requests have no room for it.
                Mode::Webhook(webhook) => match Box::pin(webhook.ask(context, action, &self.metrics)).await {
                    Opinion::Allowed(reason) => return Ok((Decision::Allow, reason)),
                    Opinion::Denied(reason) => {
                        return Err(Denial { reason: joined(reasons, &reason), is_denied: true });
                    }
                    Opinion::None(why) => why,
                },
            };
            reasons = joined(reasons, &why);
        }
        Err(Denial { reason: reasons, is_denied: false })
    }

    /// What a node may do by being that node.
    ///
    /// # Errors
    /// Why it may not; empty for users who are no nodes.
    fn decide_as_node(&self, context: &RequestContext, action: Action<'_>) -> Result<Decision, String> {
        let Action::Resource(attributes) = action else { return Err(String::new()) };
        let node = node_of(context).ok_or_else(String::new)?;
        node::authorize(&self.graph, node, attributes)
    }

    /// All rules that apply to a user in a namespace, with errors about roles that do not exist. Of a node these are not
    /// all that it may do.
    pub fn rules(&self, context: &RequestContext, namespace: &str) -> (Vec<PolicyRule>, Vec<String>) {
        self.rbac.rules(context, namespace)
    }

    /// The rules of a Role (with a namespace) or ClusterRole.
    pub fn rules_of_role(&self, namespace: &str, name: &str) -> Option<Vec<PolicyRule>> {
        self.rbac.rules_of_role(namespace, name)
    }
}

/// A decision without waiting for it. Only a webhook takes time: other tasks move to another thread meanwhile.
fn now<T>(decision: impl Future<Output = T>) -> T {
    let mut decision = pin!(decision);
    match decision.as_mut().now_or_never() {
        Some(decided) => decided,
        None => tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(decision)),
    }
}

fn joined(mut reasons: String, other: &str) -> String {
    if !reasons.is_empty() && !other.is_empty() {
        reasons.push('\n');
    }
    reasons + other
}

fn forbidden(context: &RequestContext, attributes: &Attributes<'_>, reasons: &str) -> StatusError {
    let resource = if attributes.subresource.is_empty() {
        attributes.resource.to_owned()
    } else {
        format!("{}/{}", attributes.resource, attributes.subresource)
    };
    let scope = if attributes.namespace.is_empty() {
        "at the cluster scope".to_owned()
    } else {
        format!("in the namespace {:?}", attributes.namespace)
    };
    let mut why = format!(
        "User {:?} cannot {} resource {resource:?} in API group {:?} {scope}",
        context.user, attributes.verb, attributes.group
    );
    if !reasons.is_empty() {
        why = format!("{why}: {reasons}");
    }
    let known = proto::codec::schema().resource(attributes.group, attributes.resource);
    match known {
        Some(resource) => StatusError::forbidden(resource, attributes.name, &why),
        None => {
            let group = if attributes.group.is_empty() { String::new() } else { format!(".{}", attributes.group) };
            let name = if attributes.name.is_empty() { String::new() } else { format!(" {:?}", attributes.name) };
            let what = format!("{}{group}{name}", attributes.resource);
            StatusError::new(403, "Forbidden", format!("{what} is forbidden: {why}"))
        }
    }
}

#[cfg(test)]
#[path = "authorization_tests.rs"]
mod tests;
