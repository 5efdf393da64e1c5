//! Ingresses.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

/// Create an Ingress. Example: `stay create ingress web --rule='web.example.com/*=web:80,tls=web-cert'`
#[derive(Debug, clap::Args)]
pub struct Ingress {
    /// Name of the Ingress
    pub name: String,
    /// Routing rule; a path that ends with * matches all paths below it
    #[arg(long, value_name = "HOST/PATH=SERVICE:PORT[,tls[=SECRET]]")]
    pub rule: Vec<String>,
    /// Service that handles requests not matched by any rule
    #[arg(long, value_name = "SERVICE:PORT")]
    pub default_backend: Option<String>,
    /// Ingress class to use
    #[arg(long)]
    pub class: Option<String>,
    /// Annotation to set on the Ingress
    #[arg(long, value_name = "KEY=VALUE")]
    pub annotation: Vec<String>,
}

/// One `--rule`.
struct Route {
    host: String,
    path: Value,
    /// The Secret with the certificate; empty for the default certificate.
    secret: Option<String>,
}

impl Ingress {
    pub fn object(&self) -> anyhow::Result<Value> {
        if self.rule.is_empty() && self.default_backend.is_none() {
            bail!(
                "not enough information provided: every ingress has to either specify a default-backend or a list of rules"
            );
        }
        let mut spec = json!({});
        if let Some(class) = &self.class {
            spec["ingressClassName"] = class.as_str().into();
        }
        if let Some(text) = &self.default_backend {
            spec["defaultBackend"] =
                backend(text).context("default-backend should be in format servicename:serviceport")?;
        }
        let mut hosts: Vec<(String, Vec<Value>)> = Vec::new();
        let mut certificates: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for rule in &self.rule {
            let route = Route::parse(rule).with_context(|| {
                format!("rule {rule} is invalid and should be in format host/path=svcname:svcport[,tls[=secret]]")
            })?;
            if let Some(secret) = route.secret {
                let covered = certificates.entry(secret).or_default();
                if !route.host.is_empty() && !covered.contains(&route.host) {
                    covered.push(route.host.clone());
                }
            }
            match hosts.iter_mut().find(|(host, _)| *host == route.host) {
                Some((_, paths)) => paths.push(route.path),
                None => hosts.push((route.host, vec![route.path])),
            }
        }
        if !hosts.is_empty() {
            spec["rules"] =
                hosts.into_iter().map(|(host, paths)| with("host", &host, json!({"http": {"paths": paths}}))).collect();
        }
        if !certificates.is_empty() {
            let tls =
                certificates.into_iter().map(|(secret, hosts)| with("secretName", &secret, json!({"hosts": hosts})));
            spec["tls"] = tls.collect();
        }
        let mut metadata = json!({"name": self.name});
        for (key, value) in crate::pairs::parse(&self.annotation, "annotation")?.set {
            metadata["annotations"][key] = value.into();
        }
        Ok(json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}))
    }
}

/// Adds a text field, unless it is empty.
fn with(field: &str, text: &str, mut value: Value) -> Value {
    if !text.is_empty() {
        value[field] = text.into();
    }
    value
}

impl Route {
    fn parse(rule: &str) -> Option<Self> {
        let (rule, secret) = match rule.split_once(',') {
            Some((rule, "tls")) => (rule, Some(String::new())),
            Some((rule, tls)) => (rule, Some(tls.strip_prefix("tls=")?.to_owned())),
            None => (rule, None),
        };
        let (address, service) = rule.split_once('=')?;
        let slash = address.find('/')?;
        let (host, path) = address.split_at(slash);
        let (path, kind) = path.strip_suffix('*').map_or((path, "Exact"), |prefix| (prefix, "Prefix"));
        let path = json!({"path": path, "pathType": kind, "backend": backend(service)?});
        Some(Self { host: host.to_owned(), path, secret })
    }
}

/// Parses `SERVICE:PORT`; the port may be a name.
fn backend(text: &str) -> Option<Value> {
    let (name, port) = text.split_once(':').filter(|(name, port)| !name.is_empty() && !port.is_empty())?;
    let port = port.parse::<u16>().map_or_else(|_| json!({"name": port}), |number| json!({"number": number}));
    Some(json!({"service": {"name": name, "port": port}}))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn rules_of_one_host_are_merged() {
        let fixture = Fixture::new().await;
        let rules = "--rule=a.example/*=web:80,tls=cert --rule=a.example/api=api:http --rule=/x=y:1";
        fixture
            .check(
                &format!("create ingress web {rules} --dry-run=client -o jsonpath={{.spec}}"),
                expect![[r#"{"rules":[{"host":"a.example","http":{"paths":[{"backend":{"service":{"name":"web","port":{"number":80}}},"path":"/","pathType":"Prefix"},{"backend":{"service":{"name":"api","port":{"name":"http"}}},"path":"/api","pathType":"Exact"}]}},{"http":{"paths":[{"backend":{"service":{"name":"y","port":{"number":1}}},"path":"/x","pathType":"Exact"}]}}],"tls":[{"hosts":["a.example"],"secretName":"cert"}]}"#]],
            )
            .await;
        fixture
            .check(
                "create ingress web --rule=a.example=web",
                expect![[r#"
                    stderr: error: rule a.example=web is invalid and should be in format host/path=svcname:svcport[,tls[=secret]]
                    exit code 1
                "#]],
            )
            .await;
    }
}
