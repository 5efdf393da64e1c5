//! `stay expose --host`: creates the Service and the HTTPRoute, or reuses those that exist.

use anyhow::{Context as _, bail, ensure};
use objects::gateway;
use proto::forestay::api::v1::patch_request::Type;
use serde_json::{Value, json};

use super::{Expose, login, wait};
use crate::{
    flags::DryRun,
    manifest::Manifest,
    output::{ResourceObject, Streams},
    resource::qualified_kind,
    session::{Session, is_not_found, write_options},
    verb::create::{Created, target_port},
};

/// Parses the value of `--host`.
pub fn host_name(text: &str) -> anyhow::Result<String> {
    let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
    ensure!(name.parse::<std::net::IpAddr>().is_err(), "use a DNS name, such as shop.example.com, not an IP address");
    ensure!(name.is_ascii(), "use the Punycode (xn--) form of an internationalized domain name");
    ensure!(
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte)),
        "use a DNS name without a scheme, port, path or wildcard, such as shop.example.com"
    );
    Ok(name)
}

impl Expose {
    pub(super) async fn publish(
        &self,
        object: &ResourceObject,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let info = session.resources().await?.of_kind(gateway::API_VERSION, "HTTPRoute");
        let info = info.with_context(|| format!("the cluster does not serve the HTTPRoute API. {}", wait::ENABLE))?;
        let (service, is_new) = self.backend(object, session).await?;
        let port = self.http_port(&service.value, &object.value()?)?;
        let (namespace, name) = (service.namespace.clone(), self.name.clone().unwrap_or_else(|| service.name.clone()));
        let mut value = json!({
            "apiVersion": gateway::API_VERSION,
            "kind": "HTTPRoute",
            "metadata": {"name": name, "namespace": namespace, "annotations": {gateway::HTTPS_REDIRECT_ANNOTATION: "true"}},
            "spec": {
                "parentRefs": [{"namespace": gateway::SHARED_NAMESPACE, "name": gateway::SHARED_NAME}],
                "hostnames": self.host,
                "rules": [{"backendRefs": [{"name": service.name, "port": port}]}],
            },
        });
        let has_login = self.basic_auth.is_some();
        if has_login {
            value["spec"]["rules"][0]["filters"] = json!([login::filter(&name)]);
        }
        let route = Manifest { source: String::new(), info, value, namespace, name };
        let dry_run = self.flags.write_flags.dry_run;
        // A route that will be rejected must not leave a Service or a Secret behind.
        if (is_new || has_login) && dry_run == DryRun::None {
            self.write_route(&route, DryRun::Server, session).await?;
        }
        if let Some(user) = &self.basic_auth {
            Box::pin(self.write_login(user, &route, session, streams)).await?;
        }
        if is_new {
            self.flags.print(&self.flags.create(session, &service).await?, "exposed", !has_login, streams)?;
        }
        let (written, operation) = self.write_route(&route, dry_run, session).await?;
        self.flags.print(&written, operation, !is_new && !has_login, streams)?;
        if dry_run != DryRun::None || !self.wait {
            return Ok(());
        }
        let urls = wait::until_served(&route, &service.name, &self.host, self.timeout, session, streams).await?;
        // With --output, standard output holds only the objects.
        let out = if self.flags.print_flags.output.is_some() { &mut *streams.err } else { &mut *streams.out };
        Ok(writeln!(out, "{}", urls.join("\n"))?)
    }

    /// The Service to route to, and whether it must be created.
    async fn backend(&self, object: &ResourceObject, session: &Session) -> anyhow::Result<(Manifest, bool)> {
        let (exposed, meta) = (object.value()?, object.meta()?);
        let manifest = |value: Value| {
            let mut manifest = Manifest::generated(value, session)?;
            manifest.value["metadata"]["namespace"] = meta.namespace.as_str().into();
            anyhow::Ok(Manifest { namespace: meta.namespace.clone(), ..manifest })
        };
        if qualified_kind(object.info) == "Service" {
            return Ok((manifest(exposed)?, false));
        }
        let name = self.service_name(&meta.name);
        let named = manifest(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}}))?;
        let Some(service) = existing(&named, session).await? else {
            return Ok((manifest(self.service(object, session).await?)?, true));
        };
        let service = service.value()?;
        ensure!(
            selects(&service, &exposed),
            "service/{name} already exists and selects other pods: choose another name with --name"
        );
        Ok((manifest(service)?, false))
    }

    /// The port of a Service that receives the requests.
    fn http_port(&self, service: &Value, exposed: &Value) -> anyhow::Result<u64> {
        let name = service["metadata"]["name"].as_str().unwrap_or_default();
        let target = self.target_port.as_deref().map(target_port).transpose()?;
        let ports = service["spec"]["ports"].as_array().into_iter().flatten();
        let tcp: Vec<&Value> = ports.filter(|port| port["protocol"].as_str().is_none_or(|it| it == "TCP")).collect();
        let mut chosen = tcp.clone();
        chosen.retain(|port| self.port.is_empty() || self.port.iter().any(|wanted| port["port"] == *wanted));
        chosen.retain(|port| target.as_ref().is_none_or(|wanted| port["targetPort"] == *wanted));
        if chosen.len() > 1 {
            let containers = exposed.pointer("/spec/template").unwrap_or(exposed)["spec"]["containers"].as_array();
            let mut declared = containers.into_iter().flatten().filter_map(|one| one["ports"].as_array()).flatten();
            let http = declared.find(|port| port["name"] == "http").map(|port| &port["containerPort"]);
            chosen.retain(|port| port["name"] == "http" || port["port"] == 80 || http == Some(&port["targetPort"]));
        }
        if let [port] = chosen[..] {
            return port["port"].as_u64().with_context(|| format!("a port of service/{name} has no number"));
        }
        ensure!(!tcp.is_empty(), "service/{name} has no TCP port to send HTTP requests to");
        let ports: Vec<String> =
            tcp.iter().map(|port| format!("{} (target port {})", port["port"], port["targetPort"])).collect();
        bail!("use --port to choose the port of service/{name} that serves HTTP: {}", ports.join(", "))
    }

    /// Creates the route, or adds its host names to the existing one. Returns the result and the word for it.
    async fn write_route(
        &self,
        route: &Manifest,
        dry_run: DryRun,
        session: &Session,
    ) -> anyhow::Result<(Created, &'static str)> {
        let options = write_options(dry_run, &self.flags.write_flags.field_manager);
        let result =
            |object| Created { found: ResourceObject { info: route.info, object }, declared: route.value.clone() };
        let Some(found) = existing(route, session).await?.filter(|_| dry_run != DryRun::Client) else {
            let created = match dry_run == self.flags.write_flags.dry_run {
                true => self.flags.create(session, route).await?,
                false => result(session.create(route.target(), route.object(&route.value)?, options).await?),
            };
            return Ok((created, "created"));
        };
        let Some(patch) = added_hosts(&found.value()?, &route.value)? else {
            return Ok((result(found.object), "unchanged"));
        };
        let patched = session.patch(route.target(), Type::Merge, patch.to_string().into_bytes(), options).await?;
        Ok((result(patched), "configured"))
    }
}

pub(super) async fn existing(manifest: &Manifest, session: &Session) -> anyhow::Result<Option<ResourceObject>> {
    match session.get(manifest.target()).await {
        Ok(object) => Ok(Some(ResourceObject { info: manifest.info, object })),
        Err(error) if is_not_found(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether a Service selects a pod, or the pods of a workload.
fn selects(service: &Value, exposed: &Value) -> bool {
    let labels = &exposed.pointer("/spec/template").unwrap_or(exposed)["metadata"]["labels"];
    let selector = service["spec"]["selector"].as_object().filter(|selector| !selector.is_empty());
    selector.is_some_and(|selector| selector.iter().all(|(key, value)| labels[key] == *value))
}

/// The merge patch that adds the wanted host names and login to an existing route, if any are missing.
fn added_hosts(found: &Value, wanted: &Value) -> anyhow::Result<Option<Value>> {
    let fields =
        ["parentRefs/0/name", "parentRefs/0/namespace", "rules/0/backendRefs/0/name", "rules/0/backendRefs/0/port"];
    let is_same =
        fields.map(|field| format!("/spec/{field}")).iter().all(|path| found.pointer(path) == wanted.pointer(path));
    let mut hosts = found["spec"]["hostnames"].as_array().cloned().unwrap_or_default();
    let count = hosts.len();
    // A route without host names serves all of them, and would lose the others.
    ensure!(
        is_same && count > 0,
        "httproute/{} already exists with different settings: edit it, or choose another name with --name",
        found["metadata"]["name"].as_str().unwrap_or_default()
    );
    for host in wanted["spec"]["hostnames"].as_array().into_iter().flatten() {
        if !hosts.contains(host) {
            hosts.push(host.clone());
        }
    }
    let version = &found["metadata"]["resourceVersion"];
    let rules = login::protected_rules(found, wanted)?;
    let is_changed = hosts.len() > count || rules != found["spec"]["rules"];
    Ok(is_changed
        .then(|| json!({"metadata": {"resourceVersion": version}, "spec": {"hostnames": hosts, "rules": rules}})))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_are_normalized_and_other_addresses_are_rejected() {
        assert_eq!(host_name("Shop.Example.com.").unwrap(), "shop.example.com");
        for text in ["", "https://shop.test", "shop.test:80", "*.shop.test", "192.0.2.1", "bücher.test"] {
            assert!(host_name(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_existing_route_gains_hosts_only_if_it_has_the_same_backend() {
        let route = |hosts: &[&str], service: &str| json!({"spec": {"hostnames": hosts, "rules": [{"backendRefs": [{"name": service, "port": 80}]}]}});
        let found = route(&["a"], "web");
        assert_eq!(added_hosts(&found, &found).unwrap(), None);
        let patch = added_hosts(&found, &route(&["b"], "web")).unwrap().unwrap();
        assert_eq!(patch["spec"]["hostnames"], json!(["a", "b"]));
        assert!(added_hosts(&found, &route(&["b"], "admin")).is_err());
        assert!(added_hosts(&route(&[], "web"), &found).is_err());
    }
}
