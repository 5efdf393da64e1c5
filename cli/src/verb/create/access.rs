//! Roles and their bindings.

use std::collections::BTreeMap;

use anyhow::bail;
use serde_json::{Value, json};

use crate::{output::Streams, session::Session};

const API_VERSION: &str = "rbac.authorization.k8s.io/v1";
const GROUP: &str = "rbac.authorization.k8s.io";

const VERBS: [&str; 14] = [
    "*",
    "get",
    "delete",
    "list",
    "create",
    "update",
    "patch",
    "watch",
    "proxy",
    "deletecollection",
    "use",
    "bind",
    "escalate",
    "impersonate",
];

/// Create a Role. Example: `stay create role reader --verb=get,list --resource=pods`
#[derive(Debug, clap::Args)]
pub struct Role {
    /// Name of the Role
    pub name: String,
    #[command(flatten)]
    pub rule: Rule,
}

/// Create a ClusterRole. Example: `stay create clusterrole reader --verb=get,list --resource=nodes`
#[derive(Debug, clap::Args)]
pub struct ClusterRole {
    /// Name of the ClusterRole
    pub name: String,
    #[command(flatten)]
    pub rule: Rule,
    /// Non-resource URL path that the rule applies to; a trailing * matches any suffix
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    pub non_resource_url: Vec<String>,
    /// Aggregate the ClusterRoles that have these labels (key=value) instead of defining rules
    #[arg(long, value_name = "LABELS", value_delimiter = ',', conflicts_with_all = ["verb", "resource", "non_resource_url"])]
    pub aggregation_rule: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct Rule {
    /// Verbs to allow: get, list, watch, create, update, patch, delete, or * for all
    #[arg(long, value_delimiter = ',')]
    pub verb: Vec<String>,
    /// Resources that the rule applies to, such as pods, deployments.apps, pods/log, or * for all
    #[arg(long, value_delimiter = ',')]
    pub resource: Vec<String>,
    /// Restrict the rule to objects with this name
    #[arg(long, value_name = "NAME")]
    pub resource_name: Vec<String>,
}

/// Create a RoleBinding. Example: `stay create rolebinding readers --role=reader --user=ann`
#[derive(Debug, clap::Args)]
pub struct RoleBinding {
    /// Name of the RoleBinding
    pub name: String,
    /// Role to grant
    #[arg(long, required_unless_present = "clusterrole", conflicts_with = "clusterrole")]
    pub role: Option<String>,
    /// ClusterRole to grant
    #[arg(long)]
    pub clusterrole: Option<String>,
    #[command(flatten)]
    pub subjects: Subjects,
}

/// Create a ClusterRoleBinding. Example: `stay create clusterrolebinding admins --clusterrole=admin --group=ops`
#[derive(Debug, clap::Args)]
pub struct ClusterRoleBinding {
    /// Name of the ClusterRoleBinding
    pub name: String,
    /// ClusterRole to grant
    #[arg(long, required = true)]
    pub clusterrole: String,
    #[command(flatten)]
    pub subjects: Subjects,
}

#[derive(Debug, clap::Args)]
pub struct Subjects {
    // Has the name of the global flag, and replaces it here, as in kubectl.
    /// User to grant the role to
    #[arg(long, value_name = "NAME")]
    pub user: Vec<String>,
    /// Group to grant the role to
    #[arg(long, value_name = "NAME")]
    pub group: Vec<String>,
    /// Service account to grant the role to
    #[arg(long, value_name = "NAMESPACE:NAME")]
    pub serviceaccount: Vec<String>,
}

impl Role {
    pub async fn object(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Value> {
        if self.rule.resource.is_empty() {
            bail!("at least one resource must be specified");
        }
        let (metadata, rules) = (json!({"name": self.name}), self.rule.rules(session, streams).await?);
        Ok(json!({"apiVersion": API_VERSION, "kind": "Role", "metadata": metadata, "rules": rules}))
    }
}

impl ClusterRole {
    pub async fn object(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Value> {
        let mut object = json!({"apiVersion": API_VERSION, "kind": "ClusterRole", "metadata": {"name": self.name}});
        if !self.aggregation_rule.is_empty() {
            let labels = crate::pairs::labels(&self.aggregation_rule)?;
            object["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": labels}]});
            object["rules"] = json!([]);
            return Ok(object);
        }
        if self.rule.resource.is_empty() && self.non_resource_url.is_empty() {
            bail!("one of resource or nonResourceURL must be specified");
        }
        if let Some(path) = self.non_resource_url.iter().find(|path| *path != "*" && !path.starts_with('/')) {
            bail!("nonResourceURL should start with /: {path}");
        }
        let mut rules = self.rule.rules(session, streams).await?;
        if !self.non_resource_url.is_empty() {
            rules.push(json!({"verbs": self.rule.verbs(), "nonResourceURLs": self.non_resource_url}));
        }
        object["rules"] = rules.into();
        Ok(object)
    }
}

impl Rule {
    /// The verbs once each; `*` stands for all.
    fn verbs(&self) -> Vec<&str> {
        let mut verbs: Vec<&str> = Vec::new();
        for verb in &self.verb {
            if verb == "*" {
                return vec!["*"];
            }
            if !verbs.contains(&verb.as_str()) {
                verbs.push(verb);
            }
        }
        verbs
    }

    /// One rule for each API group.
    async fn rules(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<Value>> {
        let verbs = self.verbs();
        if verbs.is_empty() {
            bail!("at least one verb must be specified");
        }
        for verb in verbs.iter().filter(|verb| !VERBS.contains(verb)) {
            writeln!(streams.err, "Warning: '{verb}' is not a standard resource verb")?;
        }
        let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for text in &self.resource {
            let (name, subresource) = text.split_once('/').map_or((text.as_str(), ""), |(name, part)| (name, part));
            let (group, plural) = match name {
                "*" => (String::new(), "*".to_owned()),
                name => {
                    let found = &session.find_resource(name).await?.resource;
                    (found.group.clone(), found.plural.clone())
                }
            };
            let shown = if subresource.is_empty() { plural } else { format!("{plural}/{subresource}") };
            let resources = groups.entry(group).or_default();
            if !resources.contains(&shown) {
                resources.push(shown);
            }
        }
        let rule = |(group, resources): (String, Vec<String>)| {
            let mut rule = json!({"apiGroups": [group], "resources": resources, "verbs": verbs});
            if !self.resource_name.is_empty() {
                rule["resourceNames"] = json!(self.resource_name);
            }
            rule
        };
        Ok(groups.into_iter().map(rule).collect())
    }
}

impl RoleBinding {
    pub fn object(&self) -> anyhow::Result<Value> {
        let (kind, name) = match (&self.role, &self.clusterrole) {
            (Some(role), _) => ("Role", role.as_str()),
            (None, role) => ("ClusterRole", role.as_deref().unwrap_or_default()),
        };
        binding("RoleBinding", &self.name, kind, name, &self.subjects)
    }
}

impl ClusterRoleBinding {
    pub fn object(&self) -> anyhow::Result<Value> {
        binding("ClusterRoleBinding", &self.name, "ClusterRole", &self.clusterrole, &self.subjects)
    }
}

fn binding(kind: &str, name: &str, role_kind: &str, role: &str, subjects: &Subjects) -> anyhow::Result<Value> {
    let named = |kind: &'static str| move |name: &String| json!({"kind": kind, "apiGroup": GROUP, "name": name});
    let mut listed: Vec<Value> = subjects.user.iter().map(named("User")).collect();
    listed.extend(subjects.group.iter().map(named("Group")));
    for account in &subjects.serviceaccount {
        match account.split_once(':') {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains(':') => {
                listed.push(json!({"kind": "ServiceAccount", "namespace": namespace, "name": name}));
            }
            _ => bail!("serviceaccount must be <namespace>:<name>, not {account:?}"),
        }
    }
    let mut object = json!({
        "apiVersion": API_VERSION,
        "kind": kind,
        "metadata": {"name": name},
        "roleRef": {"apiGroup": GROUP, "kind": role_kind, "name": role},
    });
    if !listed.is_empty() {
        object["subjects"] = listed.into();
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_role_has_a_rule_for_each_group() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "create role r --verb=get,list,get --resource=po,deploy,pods/log --dry-run=client -o jsonpath={.rules}",
                expect![[r#"[{"apiGroups":[""],"resources":["pods","pods/log"],"verbs":["get","list"]},{"apiGroups":["apps"],"resources":["deployments"],"verbs":["get","list"]}]"#]],
            )
            .await;
        fixture
            .check(
                "create clusterrole r --verb=get --non-resource-url=/logs/*",
                expect!["clusterrole.rbac.authorization.k8s.io/r created\n"],
            )
            .await;
    }

    /// `--user` names the kubeconfig's user everywhere else.
    #[tokio::test]
    async fn a_binding_names_users_groups_and_service_accounts() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "create rolebinding b --role=r --user=ann --group=ops --serviceaccount=shop:web --dry-run=client -o jsonpath={.subjects}",
                expect![[r#"[{"apiGroup":"rbac.authorization.k8s.io","kind":"User","name":"ann"},{"apiGroup":"rbac.authorization.k8s.io","kind":"Group","name":"ops"},{"kind":"ServiceAccount","name":"web","namespace":"shop"}]"#]],
            )
            .await;
    }
}
