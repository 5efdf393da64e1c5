//! The audit policy: what is recorded of a request. Pure.

use apiserver_request::RequestContext;
use objects::yaml::Document;
use serde::Deserialize;

use crate::request_info::RequestInfo;

/// Resources whose bodies are secret. A rule records them only if it names them.
const SECRET: [(&str, &str, &str); 3] =
    [("", "secrets", ""), ("", "serviceaccounts", "token"), ("authentication.k8s.io", "tokenreviews", "")];

/// How much is recorded of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Level {
    #[default]
    None,
    Metadata,
    /// And the sent object.
    Request,
    /// And the returned object.
    RequestResponse,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "None",
            Self::Metadata => "Metadata",
            Self::Request => "Request",
            Self::RequestResponse => "RequestResponse",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Stage {
    RequestReceived,
    /// The answer of a long-running request has begun.
    ResponseStarted,
    ResponseComplete,
    Panic,
}

impl Stage {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RequestReceived => "RequestReceived",
            Self::ResponseStarted => "ResponseStarted",
            Self::ResponseComplete => "ResponseComplete",
            Self::Panic => "Panic",
        }
    }
}

/// `audit.k8s.io/v1 Policy`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Policy {
    #[serde(default)]
    rules: Vec<Rule>,
    #[serde(default)]
    omit_stages: Vec<Stage>,
    #[serde(default)]
    omit_managed_fields: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Rule {
    level: Level,
    #[serde(default)]
    users: Vec<String>,
    #[serde(default)]
    user_groups: Vec<String>,
    #[serde(default)]
    verbs: Vec<String>,
    #[serde(default)]
    resources: Vec<GroupResources>,
    #[serde(default)]
    namespaces: Vec<String>,
    #[serde(default, rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
    #[serde(default)]
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct GroupResources {
    #[serde(default)]
    group: String,
    #[serde(default)]
    resources: Vec<String>,
    #[serde(default)]
    resource_names: Vec<String>,
}

/// What the policy says about one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    pub level: Level,
    omitted_stages: Vec<Stage>,
    pub omits_managed_fields: bool,
}

impl Recording {
    pub fn has(&self, stage: Stage) -> bool {
        self.level > Level::None && !self.omitted_stages.contains(&stage)
    }
}

impl Policy {
    /// Without a file: who did what, but no bodies.
    pub fn metadata_of_everything() -> Self {
        let rule = Rule { level: Level::Metadata, ..Rule::default() };
        Self { rules: vec![rule], omit_stages: vec![Stage::RequestReceived], omit_managed_fields: false }
    }

    /// Looks for mistakes that would make a rule meaningless.
    ///
    /// # Errors
    /// Names the place of the first one.
    pub fn check(&self, document: &Document) -> anyhow::Result<()> {
        let wrong =
            |path: &str, why: &str| Err(document.error(document.position_of(path), format!("{path}: {why}")).into());
        if self.rules.is_empty() {
            return wrong("rules", "specify at least one rule, such as `- level: Metadata`");
        }
        for (index, rule) in self.rules.iter().enumerate() {
            let path = format!("rules[{index}]");
            let is_for_resources = !rule.resources.is_empty() || !rule.namespaces.is_empty();
            if is_for_resources && !rule.non_resource_urls.is_empty() {
                return wrong(&path, "a rule cannot have both resources and nonResourceURLs: use two rules");
            }
            for url in &rule.non_resource_urls {
                let is_valid = url == "*" || (url.starts_with('/') && !url.trim_end_matches('*').contains('*'));
                if !is_valid {
                    return wrong(&path, &format!("{url:?} must start with / and may contain * only at the end"));
                }
            }
            for GroupResources { group, resources, resource_names } in &rule.resources {
                if group.contains('/') {
                    return wrong(&path, &format!("{group:?} includes a version: specify only the group"));
                }
                if !resource_names.is_empty() && resources.is_empty() {
                    return wrong(&path, "resourceNames requires resources to be set");
                }
            }
        }
        Ok(())
    }

    /// What to record of a request: the first rule that covers it decides.
    pub fn recording(&self, user: &RequestContext, request: &RequestInfo) -> Recording {
        let Some(rule) = self.rules.iter().find(|rule| rule.covers(user, request)) else {
            return Recording::default();
        };
        let is_secret = SECRET.iter().any(|(group, resource, subresource)| {
            *group == request.group
                && *resource == request.resource
                && (subresource.is_empty() || *subresource == request.subresource)
        });
        // A rule for everything, written before somebody thought of secrets, must not reveal them.
        let most = if is_secret && !rule.names(request) { Level::Metadata } else { Level::RequestResponse };
        Recording {
            level: rule.level.min(most),
            omitted_stages: self.omit_stages.iter().chain(&rule.omit_stages).copied().collect(),
            omits_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
        }
    }
}

impl Rule {
    fn covers(&self, user: &RequestContext, request: &RequestInfo) -> bool {
        let allows = |wanted: &[String], value: &str| wanted.is_empty() || wanted.iter().any(|found| found == value);
        let is_of_group =
            self.user_groups.is_empty() || user.groups.iter().any(|group| self.user_groups.contains(group));
        let is_covered = if request.is_resource {
            self.non_resource_urls.is_empty()
                && allows(&self.namespaces, &request.namespace)
                && (self.resources.is_empty() || self.resources.iter().any(|of_group| of_group.cover(request)))
        } else {
            let is_below = |url: &String| match url.strip_suffix('*') {
                Some(prefix) => request.path.starts_with(prefix),
                None => *url == request.path,
            };
            self.resources.is_empty()
                && self.namespaces.is_empty()
                && (self.non_resource_urls.is_empty() || self.non_resource_urls.iter().any(is_below))
        };
        allows(&self.users, &user.user) && is_of_group && allows(&self.verbs, &request.verb) && is_covered
    }

    /// Whether the rule names the resource of a request, not just its group or everything.
    fn names(&self, request: &RequestInfo) -> bool {
        let names = |resource: &String| resource.split('/').next() == Some(request.resource.as_str());
        self.resources.iter().any(|of_group| of_group.cover(request) && of_group.resources.iter().any(names))
    }
}

impl GroupResources {
    /// "pods" has no subresources, "pods/*" has all, "*/scale" is that of all resources, "*" is everything.
    fn cover(&self, request: &RequestInfo) -> bool {
        let is_covered = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || (*pattern == request.resource && request.subresource.is_empty()),
            Some((resource, subresource)) => {
                (resource == "*" || resource == request.resource)
                    && (subresource == "*" || subresource == request.subresource)
            }
        };
        self.group == request.group
            && (self.resources.is_empty() || self.resources.iter().any(is_covered))
            && (self.resource_names.is_empty() || self.resource_names.contains(&request.name))
    }
}

#[cfg(test)]
mod tests {
    use apiserver_storage::config_file;
    use expect_test::expect;

    use super::*;

    fn policy(rules: &str) -> anyhow::Result<Policy> {
        let text = format!("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n{rules}");
        let (document, policy): (_, Policy) = config_file::parse(&text, "f", &["audit.k8s.io/v1"], "Policy")?;
        policy.check(&document).map(|()| policy)
    }

    #[test]
    fn the_first_rule_that_covers_a_request_decides() {
        let policy = policy(
            "
- {level: None, users: ['system:kube-proxy'], verbs: [watch], resources: [{resources: [endpoints]}]}
- {level: None, userGroups: ['system:nodes'], nonResourceURLs: ['/api*', /version]}
- {level: Request, resources: [{resources: [pods]}], omitStages: [RequestReceived]}
- {level: Metadata, resources: [{resources: [pods/log, pods/status]}]}
- {level: Request, namespaces: [kube-system], resources: [{resources: [configmaps], resourceNames: [a]}]}
- {level: None, resources: [{group: apps}]}
- {level: RequestResponse}
",
        )
        .unwrap();
        let of = |user: &str, method: &str, uri: &str| {
            let user =
                RequestContext { user: user.to_owned(), groups: vec![user.replace(":n1", "s")], ..Default::default() };
            let request = RequestInfo::of_rest(&method.parse().unwrap(), &uri.parse().unwrap());
            format!("{} {method} {uri}: {:?}\n", user.user, policy.recording(&user, &request).level)
        };
        let shown = [
            of("system:kube-proxy", "GET", "/api/v1/endpoints?watch=1"),
            of("system:kube-proxy", "GET", "/api/v1/endpoints"),
            of("system:node:n1", "GET", "/api/v1"),
            of("system:node:n1", "GET", "/metrics"),
            of("jane", "POST", "/api/v1/namespaces/a/pods"),
            of("jane", "GET", "/api/v1/namespaces/a/pods/web/log"),
            of("jane", "POST", "/api/v1/namespaces/a/pods/web/exec"),
            of("jane", "PUT", "/api/v1/namespaces/kube-system/configmaps/a"),
            of("jane", "PUT", "/apis/apps/v1/namespaces/a/deployments/web"),
            of("jane", "PUT", "/api/v1/namespaces/a/secrets/password"),
            of("jane", "POST", "/api/v1/namespaces/a/serviceaccounts/web/token"),
        ];
        expect![[r#"
            system:kube-proxy GET /api/v1/endpoints?watch=1: None
            system:kube-proxy GET /api/v1/endpoints: RequestResponse
            system:node:n1 GET /api/v1: None
            system:node:n1 GET /metrics: RequestResponse
            jane POST /api/v1/namespaces/a/pods: Request
            jane GET /api/v1/namespaces/a/pods/web/log: Metadata
            jane POST /api/v1/namespaces/a/pods/web/exec: RequestResponse
            jane PUT /api/v1/namespaces/kube-system/configmaps/a: Request
            jane PUT /apis/apps/v1/namespaces/a/deployments/web: None
            jane PUT /api/v1/namespaces/a/secrets/password: Metadata
            jane POST /api/v1/namespaces/a/serviceaccounts/web/token: Metadata
        "#]]
        .assert_eq(&shown.concat());
    }

    #[test]
    fn bodies_of_secrets_are_recorded_for_rules_that_name_them() {
        let request = RequestInfo::of_rest(&http::Method::GET, &"/api/v1/namespaces/a/secrets/s".parse().unwrap());
        let level = |rules: &str| policy(rules).unwrap().recording(&RequestContext::default(), &request).level;
        assert_eq!(level("- {level: RequestResponse, resources: [{resources: ['*']}]}"), Level::Metadata);
        assert_eq!(level("- {level: RequestResponse, resources: [{resources: [secrets]}]}"), Level::RequestResponse);
    }

    #[test]
    fn meaningless_rules_are_refused() {
        let shown = [
            "- {level: Everything}",
            "- {level: Metadata, user: [jane]}",
            "- {level: Metadata, nonResourceURLs: [version]}",
            "- {level: Metadata, nonResourceURLs: [/version], namespaces: [a]}",
            "- {level: Metadata, resources: [{group: apps/v1}]}",
            "- {level: Metadata, resources: [{resourceNames: [a]}]}",
        ]
        .map(|rules| format!("{:#}\n", policy(rules).unwrap_err()));
        expect![[r#"
            cannot read f as a Policy: unknown variant `Everything`, expected one of `None`, `Metadata`, `Request`, `RequestResponse`
            cannot read f as a Policy: unknown field `user`, expected one of `level`, `users`, `userGroups`, `verbs`, `resources`, `namespaces`, `nonResourceURLs`, `omitStages`, `omitManagedFields`
            f:4:3: rules[0]: "version" must start with / and may contain * only at the end
            f:4:3: rules[0]: a rule cannot have both resources and nonResourceURLs: use two rules
            f:4:3: rules[0]: "apps/v1" includes a version: specify only the group
            f:4:3: rules[0]: resourceNames requires resources to be set
        "#]]
        .assert_eq(&shown.concat());
    }
}
