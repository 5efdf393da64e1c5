//! From a URL to the route or Ingress that serves it, or to the reason for a 404.

use api_client::DynamicObject;
use objects::gateway::Report;
use proto::{
    Kind as _,
    k8s::networking::v1::{Ingress, IngressBackend},
};
use serde_json::Value;
use shell_command::command;

use super::{RESOURCES, field, items, list, reference, text};
use crate::{
    ingress,
    published::Focus,
    remedies::argument,
    report::{Diagnosis, ObjectRef},
    snapshot::Snapshot,
    steps::{Cause, Steps, listed},
    verdict::Verdict,
};

/// The parts of a URL that select a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub path: String,
}

/// One host and path that an object serves.
struct Rule<'a> {
    owner: Owner<'a>,
    object: ObjectRef,
    /// Empty for all hosts.
    host: &'a str,
    path: &'a str,
    path_type: &'a str,
    /// Whether it also requires a method, header or query parameter.
    is_conditional: bool,
    services: Vec<&'a str>,
}

#[derive(Clone, Copy)]
enum Owner<'a> {
    Route(&'a DynamicObject),
    Ingress(&'a Ingress),
}

impl Rule<'_> {
    fn matches_host(&self, host: &str) -> bool {
        self.host.is_empty() || self.host == host || self.host.strip_prefix('*').is_some_and(|end| host.ends_with(end))
    }

    fn matches_path(&self, path: &str) -> bool {
        match self.path_type {
            "Exact" => self.path == path,
            "" | "Prefix" | "PathPrefix" if self.literal() == self.path => {
                let rest = path.strip_prefix(self.path.trim_end_matches('/'));
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            // The syntax of patterns depends on the implementation, so only their literal start is compared.
            _ => path.to_lowercase().starts_with(self.literal().to_lowercase().trim_end_matches('/')),
        }
    }

    fn literal(&self) -> &str {
        if self.path_type != "RegularExpression" && !self.path.contains(['*', '(', '[']) {
            return self.path;
        }
        self.path.split(|char| r"\^$.|?*+([{".contains(char)).next().unwrap_or_default()
    }

    /// False if the gateway gave the host to another namespace.
    fn is_served(&self) -> bool {
        let report = Report::of(match self.owner {
            Owner::Route(route) => &route.metadata,
            Owner::Ingress(ingress) => ingress.meta(),
        });
        report.is_none_or(|report| report.hosts.iter().any(|host| host.name == self.host))
    }
}

/// Explains a URL. Searches all namespaces, or only `namespace` if the user cannot read the others.
pub fn explain_address(snapshot: &Snapshot, namespace: &str, address: &Address) -> Diagnosis {
    let Address { host, path } = address;
    let scope = if snapshot.list::<Ingress>("").is_some() { "" } else { namespace };
    let routes = RESOURCES.iter().flat_map(|resource| list(snapshot, resource, scope));
    let mut rules: Vec<Rule<'_>> = routes.flat_map(of_route).collect();
    rules.extend(snapshot.list::<Ingress>(scope).unwrap_or_default().into_iter().flat_map(|found| of_ingress(found)));
    let mut steps = Steps::default();
    let (of_host, others): (Vec<_>, Vec<_>) = rules.iter().partition(|rule| rule.matches_host(host));
    let rank = |rule: &&Rule<'_>| {
        let by_host = (rule.host == host, rule.host.len(), rule.is_served());
        (by_host, rule.matches_path(path), !rule.is_conditional, rule.path_type == "Exact", rule.path.len())
    };
    let Some(best) = of_host.iter().copied().max_by_key(rank) else {
        let object = ObjectRef::new("", "Host", "", host);
        steps.problem(object.clone(), "has no route");
        if !others.is_empty() {
            steps.evidence(&format!("Hosts with routes: {}", distinct(others.iter().map(|rule| rule.host))));
        }
        let place = if scope.is_empty() { String::new() } else { format!(" in the namespace {scope}") };
        let cause = Cause::new(format!("No route or Ingress{place} matches the host {host}."))
            .followed_by("A gateway responds to unknown hosts with 404 or a TLS error.")
            .run("Publish an application", command!("stay expose deployment/NAME -n {} --host {}", namespace, host));
        return steps.into_diagnosis(object, Some(cause));
    };
    let object = best.object.clone();
    if !best.matches_path(path) {
        let paths = distinct(of_host.iter().filter(|rule| rule.host == best.host).map(|rule| rule.path));
        let how = if best.path_type == "Exact" { "exactly" } else { "paths under" };
        steps.problem(object.clone(), format!("matches {how} {}", best.path));
        let cause = Cause::new(format!("No rule for {host} matches {path}, so the response is 404."))
            .followed_by(format!("The rules match only {paths}."))
            .run("Add the path", command!("stay edit {}", argument(&object)));
        return steps.into_diagnosis(object, Some(cause));
    }
    steps.ok(object.clone(), format!("matches {host}{path} with the path {}", best.path));
    let focus = Focus { host: best.host, path: best.path, services: &best.services };
    let cause = match best.owner {
        Owner::Route(route) => super::explain(snapshot, route, Some(&focus), &mut steps),
        Owner::Ingress(found) => ingress::explain_part(snapshot, found, Some(&focus), &mut steps),
    };
    let served = Cause::normal(match (best.is_conditional, best.literal() == best.path) {
        (true, _) => format!(
            "{object} serves this URL only for certain methods, headers or query parameters; other requests get a 404."
        ),
        (false, false) => {
            format!("{object} serves this URL if the path matches {}; otherwise the response is 404.", best.path)
        }
        (false, true) => match steps.request_verdict() {
            Verdict::Working => format!("{object} serves this URL, and its backend is responding to requests."),
            Verdict::Unknown => format!("{object} serves this URL, but no successful request was observed."),
            Verdict::Warning | Verdict::Failing => return steps.into_diagnosis(object, cause),
        },
    });
    steps.into_diagnosis(object, cause.or(Some(served)))
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> String {
    listed(&names.collect::<std::collections::BTreeSet<_>>().into_iter().collect::<Vec<_>>())
}

/// An absent list of hosts or matches stands for one entry that matches everything.
fn items_or_any(value: &Value) -> &[Value] {
    if items(value).is_empty() { std::slice::from_ref(&Value::Null) } else { items(value) }
}

fn of_route(route: &DynamicObject) -> Vec<Rule<'_>> {
    let (spec, mut rules) = (field(route, "spec"), Vec::new());
    // A route without host names says nothing about a URL unless a Gateway has taken it.
    if items(&spec["hostnames"]).is_empty() && items(&field(route, "status")["parents"]).is_empty() {
        return rules;
    }
    let all = items(&spec["rules"]).iter();
    for (rule, matched) in
        all.flat_map(|rule| items_or_any(&rule["matches"]).iter().map(move |matched| (rule, matched)))
    {
        rules.extend(items_or_any(&spec["hostnames"]).iter().map(|host| Rule {
            owner: Owner::Route(route),
            object: reference(route),
            host: text(host),
            path: matched["path"]["value"].as_str().unwrap_or("/"),
            path_type: text(&matched["path"]["type"]),
            is_conditional: ["method", "headers", "queryParams"].iter().any(|key| !matched[key].is_null()),
            services: items(&rule["backendRefs"]).iter().map(|backend| text(&backend["name"])).collect(),
        }));
    }
    rules
}

fn service_names(backend: Option<&IngressBackend>) -> Vec<&str> {
    backend.and_then(|backend| backend.service.as_ref()).map(|service| service.name.as_str()).into_iter().collect()
}

fn of_ingress(ingress: &Ingress) -> Vec<Rule<'_>> {
    let Some(spec) = &ingress.spec else { return Vec::new() };
    let rule = |host, path, path_type, backend| Rule {
        owner: Owner::Ingress(ingress),
        object: ObjectRef::of(ingress),
        host,
        path,
        path_type,
        is_conditional: false,
        services: service_names(backend),
    };
    let mut rules = Vec::new();
    for of_host in &spec.rules {
        let paths =
            of_host.ingress_rule_value.iter().filter_map(|value| value.http.as_ref()).flat_map(|http| &http.paths);
        for path in paths {
            rules.push(rule(
                of_host.host.as_str(),
                path.path.as_str(),
                path.path_type.as_deref().unwrap_or_default(),
                path.backend.as_ref(),
            ));
        }
        if spec.default_backend.is_some() {
            rules.push(rule(of_host.host.as_str(), "/", "", spec.default_backend.as_ref()));
        }
    }
    if spec.rules.is_empty() && spec.default_backend.is_some() {
        rules.push(rule("", "/", "", spec.default_backend.as_ref()));
    }
    rules
}
