//! Asks a webhook whether somebody may do something, by SubjectAccessReviews: `--authorization-mode=Node,RBAC,Webhook`.

use std::{fmt, time::Duration};

use apiserver_outbound::webhook::{CallError, WebhookServer, client::WebhookClient, metrics::WebhookMetrics};
use apiserver_request::RequestContext;
use apiserver_storage::expiring_cache::ExpiringCache;
use bytes::Bytes;
use objects::selector::{Fields, Labels, Operator};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::time::Instant;
use tracing::warn;

use super::{FIRST_PAUSE, Group, answer_of, review_of};
use crate::attributes::{Action, Attributes};

const CACHE_SIZE_MAX: usize = 8192;
/// Longer questions have parts that only a client of bad intent makes so long. Their answers are not kept.
const KEPT_QUESTION_BYTES_MAX: usize = 16 << 10;
const GROUP: Group = Group { name: "authorization.k8s.io", kind: "SubjectAccessReview" };

/// The webhook, and how it is asked. The fields are those of kube-apiserver's flags.
#[derive(Clone, Debug)]
pub struct AccessWebhookOptions {
    pub server: WebhookServer,
    /// Of the SubjectAccessReviews: "v1" or "v1beta1".
    pub version: String,
    /// How long it is valid that somebody may do something.
    pub authorized_ttl: Duration,
    pub unauthorized_ttl: Duration,
}

pub struct AccessWebhook {
    client: WebhookClient,
    options: AccessWebhookOptions,
    answers: ExpiringCache<Bytes, ReviewStatus>,
}

impl fmt::Debug for AccessWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}

/// What the webhook says.
#[derive(Debug, PartialEq, Eq)]
pub enum Opinion {
    Allowed(String),
    /// Nobody else may allow it.
    Denied(String),
    /// Others decide. The text may say why.
    None(String),
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    allowed: bool,
    denied: bool,
    reason: String,
}

impl AccessWebhook {
    /// # Errors
    /// The address or the certificates are invalid.
    pub fn new(options: AccessWebhookOptions) -> anyhow::Result<Self> {
        let client = WebhookClient::new(&options.server)?;
        Ok(Self { client, options, answers: ExpiringCache::new(CACHE_SIZE_MAX) })
    }

    /// A webhook that does not answer has no opinion, as in Kubernetes.
    pub async fn ask(&self, user: &RequestContext, action: Action<'_>, metrics: &WebhookMetrics) -> Opinion {
        let review = Bytes::from(review_of(GROUP, &self.options.version, spec(&self.options.version, user, action)));
        let ask = async {
            let status = self.call(&review, metrics).await?;
            let ttl = if status.allowed { self.options.authorized_ttl } else { self.options.unauthorized_ttl };
            Ok((status, ttl))
        };
        let answer = if review.len() > KEPT_QUESTION_BYTES_MAX {
            ask.await.map(|(status, _)| status)
        } else {
            self.answers.get(review.clone(), ask).await
        };
        match answer {
            Ok(ReviewStatus { denied: true, reason, .. }) => Opinion::Denied(reason),
            Ok(ReviewStatus { allowed: true, reason, .. }) => Opinion::Allowed(reason),
            Ok(ReviewStatus { reason, .. }) => Opinion::None(reason),
            Err(why) => {
                let why: String = why;
                warn!(why, "cannot call the authorization webhook, continuing without it");
                Opinion::None(String::new())
            }
        }
    }

    async fn call(&self, review: &Bytes, metrics: &WebhookMetrics) -> Result<ReviewStatus, String> {
        let began = Instant::now();
        let answer = self.client.post_with_retries(review, FIRST_PAUSE, CallError::may_pass).await;
        let is_timeout = answer.as_ref().is_err_and(|error| error.code == 504);
        let status = answer.map_err(|error| error.message).and_then(|answer| answer_of(&answer));
        let result = match &status {
            Ok(_) => "success",
            Err(_) if is_timeout => "timeout",
            Err(_) => "error",
        };
        metrics.authorized(result, began.elapsed());
        status
    }
}

/// The question, in the words of the review.
fn spec(version: &str, user: &RequestContext, action: Action<'_>) -> Value {
    let mut spec = Map::new();
    let mut set = |name: &str, value: Value| {
        let is_empty = match &value {
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(fields) => fields.is_empty(),
            _ => false,
        };
        if !is_empty {
            spec.insert(name.to_owned(), value);
        }
    };
    set("user", json!(user.user));
    // Its name was changed after v1beta1.
    set(if version == "v1beta1" { "group" } else { "groups" }, json!(user.groups));
    set("uid", json!(user.uid));
    set("extra", json!(user.extra));
    match action {
        Action::Path { verb, path } => set("nonResourceAttributes", json!({ "path": path, "verb": verb })),
        Action::Resource(attributes) => set("resourceAttributes", resource_attributes(attributes)),
    }
    spec.into()
}

fn resource_attributes(attributes: &Attributes<'_>) -> Value {
    let Attributes { verb, group, version, resource, subresource, namespace, name, fields, labels } = *attributes;
    let texts = [
        ("namespace", namespace),
        ("verb", verb),
        ("group", group),
        ("version", version),
        ("resource", resource),
        ("subresource", subresource),
        ("name", name),
    ];
    let set = texts.into_iter().filter(|(_, text)| !text.is_empty());
    let mut value: Map<String, Value> = set.map(|(name, text)| (name.to_owned(), json!(text))).collect();
    let selectors =
        [("fieldSelector", fields.map(field_requirements)), ("labelSelector", labels.map(label_requirements))];
    for (name, requirements) in selectors {
        if let Some(requirements) = requirements.filter(|requirements| !requirements.is_empty()) {
            value.insert(name.to_owned(), json!({ "requirements": requirements }));
        }
    }
    value.into()
}

fn field_requirements(fields: &Fields) -> Vec<Value> {
    let requirement = |term: &objects::selector::FieldTerm| {
        let operator = if term.is_negated { "NotIn" } else { "In" };
        json!({ "key": term.path, "operator": operator, "values": [term.value] })
    };
    fields.terms().iter().map(requirement).collect()
}

/// A requirement that the review has no word for is left out: the question is about more objects then.
fn label_requirements(labels: &Labels) -> Vec<Value> {
    let requirement = |requirement: &objects::selector::Requirement| {
        let (key, values) = (&requirement.key, &requirement.values);
        Some(match requirement.operator {
            Operator::Equals | Operator::In => json!({ "key": key, "operator": "In", "values": values }),
            Operator::NotEquals | Operator::NotIn => json!({ "key": key, "operator": "NotIn", "values": values }),
            Operator::Exists => json!({ "key": key, "operator": "Exists" }),
            Operator::DoesNotExist => json!({ "key": key, "operator": "DoesNotExist" }),
            Operator::GreaterThan | Operator::LessThan => return None,
        })
    };
    labels.requirements().iter().filter_map(requirement).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_question_has_all_that_is_known_of_a_request() {
        let user = RequestContext { user: "jane".into(), groups: vec!["devs".into()], ..Default::default() };
        let (fields, labels) =
            (Fields::parse("spec.nodeName!=n1").unwrap(), Labels::parse("a,b in (c,d),e>1").unwrap());
        let attributes = Attributes {
            verb: "list",
            version: "v1",
            resource: "pods",
            namespace: "shop",
            fields: Some(&fields),
            labels: Some(&labels),
            ..Attributes::default()
        };
        let shown = format!("{:#}\n", spec("v1", &user, Action::Resource(&attributes)));
        expect![[r#"
            {
              "user": "jane",
              "groups": [
                "devs"
              ],
              "resourceAttributes": {
                "namespace": "shop",
                "verb": "list",
                "version": "v1",
                "resource": "pods",
                "fieldSelector": {
                  "requirements": [
                    {
                      "key": "spec.nodeName",
                      "operator": "NotIn",
                      "values": [
                        "n1"
                      ]
                    }
                  ]
                },
                "labelSelector": {
                  "requirements": [
                    {
                      "key": "a",
                      "operator": "Exists"
                    },
                    {
                      "key": "b",
                      "operator": "In",
                      "values": [
                        "c",
                        "d"
                      ]
                    }
                  ]
                }
              }
            }
        "#]]
        .assert_eq(&shown);
        let path = spec("v1beta1", &user, Action::Path { verb: "get", path: "/metrics" });
        assert_eq!(
            path,
            json!({ "user": "jane", "group": ["devs"], "nonResourceAttributes": { "path": "/metrics", "verb": "get" } })
        );
    }
}
