//! What in a cluster of Kubernetes would not work on Forestay. Pure.

use std::collections::{BTreeMap, BTreeSet};

use health::{Problem, Severity, error, warning};
use objects::k3s;
use proto::codec::{Cardinality, FieldType, MessageId, schema, value_to_proto};
use serde_json::Value;

use super::{list, text};

/// The minor versions of Kubernetes whose objects Forestay stores as they are.
const MINORS: std::ops::RangeInclusive<u32> = 34..=36;
/// Objects that a problem names.
const EXAMPLES_MAX: usize = 3;

/// Flags that kubeadm sets by itself, or that `forestay import` continues. Some only with the value that is named.
const TAKEN_FLAGS: &str = "advertise-address allocate-node-cidrs=true allow-privileged api-audiences authentication-kubeconfig \
    authorization-kubeconfig authorization-mode=Node,RBAC bind-address client-ca-file=PKI/ca.crt cluster-cidr cluster-name cluster-signing-cert-file=PKI/ca.crt \
    cluster-signing-key-file=PKI/ca.key controllers=*,bootstrapsigner,tokencleaner enable-admission-plugins=NodeRestriction \
    enable-bootstrap-token-auth etcd-cafile etcd-certfile etcd-keyfile etcd-servers kubeconfig kubelet-client-certificate \
    kubelet-client-key kubelet-preferred-address-types leader-elect node-cidr-mask-size node-cidr-mask-size-ipv4 \
    proxy-client-cert-file proxy-client-key-file requestheader-allowed-names requestheader-client-ca-file=PKI/front-proxy-ca.crt \
    requestheader-extra-headers-prefix requestheader-group-headers requestheader-username-headers root-ca-file secure-port \
    service-account-issuer service-account-jwks-uri service-account-key-file=PKI/sa.pub service-account-private-key-file \
    service-account-signing-key-file=PKI/sa.key service-cluster-ip-range service-node-port-range \
    tls-cert-file=PKI/apiserver.crt tls-private-key-file use-service-account-credentials";

/// Volumes that Kubernetes' controllers attach, by themselves or by redirecting them to a CSI driver.
const ATTACHED: [&str; 9] = [
    "awsElasticBlockStore",
    "azureDisk",
    "azureFile",
    "cinder",
    "fc",
    "gcePersistentDisk",
    "iscsi",
    "portworxVolume",
    "vsphereVolume",
];

#[derive(Clone, Copy)]
pub struct Resource<'a> {
    pub api_version: &'a str,
    pub kind: &'a str,
    pub plural: &'a str,
}

#[derive(Default)]
pub struct Findings {
    /// With the number of objects that have each, and the first of their names.
    problems: Vec<(Problem, usize, Vec<String>)>,
    /// Objects that are taken, by resource.
    taken: BTreeMap<String, usize>,
    /// Those of custom resources and of aggregated API servers.
    other_groups: BTreeSet<String>,
    /// Objects that make the API server call a pod.
    callers: Vec<String>,
    has_kubeadm: bool,
    has_k3s: bool,
    has_signed_kubelets: bool,
}

impl Findings {
    pub fn version(&mut self, version: &Value) {
        let minor = text(&version["minor"]).trim_end_matches('+').parse().unwrap_or(0);
        if !MINORS.contains(&minor) {
            let (first, last) = (MINORS.start(), MINORS.end());
            let what = format!(
                "the cluster is running {}, but Forestay supports 1.{first} to 1.{last}",
                text(&version["gitVersion"])
            );
            self.add(warning(what, "test the migration and its rollback on a copy of the cluster first"), "");
        }
    }

    /// Whether a group is built in, and not one of those that are read first.
    pub fn is_unread(&self, group: &str) -> bool {
        !self.other_groups.contains(group) && !["apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&group)
    }

    pub fn unreadable(&mut self, path: &str, why: &anyhow::Error) {
        let what = format!("{path} was not checked: {why:#}");
        self.add(error(what, "run this command as a user who can list all resources except Secrets"), "");
    }

    pub fn object(&mut self, resource: Resource<'_>, object: &Value) {
        let Resource { api_version, kind, plural } = resource;
        let parts = [plural, text(&object["metadata"]["namespace"]), text(&object["metadata"]["name"])];
        let name = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        let Some(message) = schema().kind(api_version, kind) else {
            let remedy = "delete these objects, or pass their keys to `forestay import --leave-out`";
            return self.add(error(format!("Forestay does not support {kind} in {api_version}"), remedy), &name);
        };
        let unsupported = unsupported_fields(message, object);
        for field in &unsupported {
            self.add(
                error(format!("Forestay does not support the field {field} in a {kind}"), "remove the field"),
                &name,
            );
        }
        match value_to_proto(message, object).map(|decoded| decoded.issues) {
            Ok(issues) if issues.is_empty() && unsupported.is_empty() => {
                *self.taken.entry(plural.to_owned()).or_default() += 1;
            }
            Ok(issues) => {
                let fields: BTreeSet<_> = issues.into_iter().map(|issue| issue.name).collect();
                for field in fields {
                    self.add(
                        error(format!("Forestay does not recognize the field {field} in a {kind}"), "remove the field"),
                        &name,
                    );
                }
            }
            Err(why) => self.add(error(format!("Forestay cannot read a {kind}: {why}"), "report this as a bug"), &name),
        }
        self.look_into(kind, &name, object);
    }

    fn look_into(&mut self, kind: &str, name: &str, object: &Value) {
        let spec = &object["spec"];
        let mut services =
            list(&object["webhooks"]).map(|webhook| &webhook["clientConfig"]["service"]).collect::<Vec<_>>();
        match kind {
            "CustomResourceDefinition" => {
                // Some have groups of Kubernetes, which a built-in resource may share.
                let is_shared = schema().resources().iter().any(|info| info.resource.group == spec["group"]);
                self.other_groups.extend((!is_shared).then(|| text(&spec["group"]).to_owned()));
                services.push(&spec["conversion"]["webhook"]["clientConfig"]["service"]);
            }
            "APIService" if spec["service"].is_object() => {
                self.other_groups.insert(text(&spec["group"]).to_owned());
                services.push(&spec["service"]);
            }
            "ConfigMap" if name == "configmaps/kube-system/kubeadm-config" => self.has_kubeadm = true,
            "ConfigMap" if name == "configmaps/kube-system/kubelet-config" => {
                self.has_signed_kubelets =
                    text(&object["data"]["kubelet"]).lines().any(|line| line == "serverTLSBootstrap: true");
            }
            "Node" => self.node(name, object),
            "Pod"
                if name.starts_with("pods/kube-system/kube-")
                    && object["metadata"]["labels"]["tier"] == "control-plane" =>
            {
                self.flags(text(&object["metadata"]["labels"]["component"]), objects::kubeadm::flags(object));
            }
            "Pod" | "PersistentVolume" => {
                let volumes = || list(&spec["volumes"]).chain([spec]);
                for source in ATTACHED.iter().filter(|source| volumes().any(|volume| volume[**source].is_object())) {
                    let what = format!("Forestay does not attach volumes of type {source}");
                    self.add(error(what, "migrate these volumes to PersistentVolumes backed by a CSI driver"), name);
                }
            }
            _ => {}
        }
        self.callers.extend(services.iter().any(|service| service.is_object()).then(|| name.to_owned()));
    }

    fn node(&mut self, name: &str, node: &Value) {
        if node["status"]["nodeInfo"]["operatingSystem"] == "windows" {
            self.add(
                warning(
                    "Windows nodes have not been tested with Forestay",
                    "test the migration on a copy of the cluster first",
                ),
                name,
            );
        }
        let Some(arguments) = node["metadata"]["annotations"][k3s::NODE_ARGS].as_str() else { return };
        self.has_k3s = true;
        let what =
            "k3s provides the kubelet, kube-proxy and flannel on these nodes, and cannot start without a k3s server";
        self.add(
            warning(what, "plan to restart their pods, and never run k3s-uninstall.sh: see docs/operate/migrate.md"),
            name,
        );
        let server = k3s::Server::parse(arguments).unwrap_or_default();
        for component in ["kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
            self.flags(component, server.extra_flags(component));
        }
    }

    fn flags(&mut self, component: &str, flags: Vec<String>) {
        for flag in flags {
            let whole = flag.trim_start_matches('-').replace("/etc/kubernetes/pki", "PKI");
            let name = whole.split('=').next().unwrap_or_default();
            if !TAKEN_FLAGS.split(' ').any(|taken| taken == name || taken == whole) {
                let what = format!("`forestay import` does not carry over these {component} flags");
                let remedy = "on every master, set the flags that also appear in `forestay master --help`; the other flags have no equivalent";
                self.add_all(warning(what, remedy), &format!("--{name}"), usize::MAX);
            }
        }
    }

    fn add(&mut self, problem: Problem, name: &str) {
        self.add_all(problem, name, EXAMPLES_MAX);
    }

    fn add_all(&mut self, problem: Problem, name: &str, names_max: usize) {
        let at = self.problems.iter().position(|(known, ..)| *known == problem).unwrap_or(self.problems.len());
        self.problems.extend((at == self.problems.len()).then(|| (problem, 0, Vec::new())));
        let (_, count, names) = &mut self.problems[at];
        if !name.is_empty() && !names.iter().any(|known| known == name) {
            *count += 1;
            names.extend((names.len() < names_max).then(|| name.to_owned()));
        }
    }

    /// Errors first.
    pub fn problems(&mut self) -> Vec<Problem> {
        if self.has_k3s {
            let what = "stopping k3s also stops its built-in controllers for HelmCharts, its manifests directory and its load balancer";
            self.add(
                warning(what, "the objects that these controllers created will remain: manage them with Helm and kubectl from then on"),
                "",
            );
        } else if !self.has_kubeadm {
            let what = "this is not a kubeadm or k3s cluster, and `forestay import` supports only those two types";
            self.add(error(what, "create a Forestay cluster, and apply your manifests there"), "");
        } else if !self.has_signed_kubelets {
            let remedy = "set `serverTLSBootstrap: true` in the ConfigMap kube-system/kubelet-config and on each node, restart the kubelets, and approve their certificate signing requests";
            let what = "kubelets have self-signed certificates, which Forestay does not trust";
            self.add(warning(format!("{what}: logs and exec would fail"), remedy), "");
            for name in std::mem::take(&mut self.callers) {
                self.add(
                    error(
                        format!("{what}: the API server would be unable to call the pods behind these objects"),
                        remedy,
                    ),
                    &name,
                );
            }
        }
        let named = |(problem, count, names): &(Problem, usize, Vec<String>)| {
            let more = if *count > names.len() { format!(" and {} more", count - names.len()) } else { String::new() };
            let names = if names.is_empty() { String::new() } else { format!(": {}{more}", names.join(", ")) };
            Problem { what: format!("{}{names}", problem.what), ..problem.clone() }
        };
        let mut problems: Vec<Problem> = self.problems.iter().map(named).collect();
        problems.sort_by_key(|problem| problem.severity != Severity::Error);
        problems
    }

    pub fn summary(&self) -> String {
        let taken: Vec<String> = self.taken.iter().map(|(plural, count)| format!("{count} {plural}")).collect();
        format!(
            "\nForestay accepts these objects unchanged: {}.\nSecrets, Events and custom objects were not read. `forestay import --dry-run` checks every stored object.\n",
            taken.join(", ")
        )
    }
}

/// The names of the fields in `value` that the API server drops.
fn unsupported_fields(message: MessageId, value: &Value) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    for (name, value) in value.as_object().into_iter().flatten() {
        let Some(field) = schema().json_field(message, name) else { continue };
        if field.rules().is_some_and(|rules| rules.unsupported) {
            found.insert(field.json_name);
        } else if let FieldType::Message(inner) = field.field_type {
            let elements: Vec<&Value> = match (field.cardinality, value) {
                (Cardinality::List, Value::Array(list)) => list.iter().collect(),
                (Cardinality::Map, Value::Object(map)) => map.values().collect(),
                _ => vec![value],
            };
            found.extend(elements.into_iter().flat_map(|element| unsupported_fields(inner, element)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn said(objects: &[(&str, &str, Value)]) -> Vec<String> {
        let mut findings = Findings::default();
        for (api_version, kind, object) in objects {
            findings.object(Resource { api_version, kind, plural: &format!("{}s", kind.to_lowercase()) }, object);
        }
        findings.problems().iter().map(|problem| format!("{}: {}", problem.severity.name(), problem.what)).collect()
    }

    fn settings(name: &str, kubelet: &str) -> (&'static str, &'static str, Value) {
        (
            "v1",
            "ConfigMap",
            json!({"metadata": {"namespace": "kube-system", "name": name}, "data": {"kubelet": kubelet}}),
        )
    }

    #[test]
    fn unsupported_fields_are_found() {
        let pod = json!({"spec": {"volumes": [{"emptyDir": {"mode": 0, "medium": "Memory"}}]}});
        assert_eq!(unsupported_fields(schema().kind("v1", "Pod").unwrap(), &pod), BTreeSet::from(["mode"]));
    }

    #[test]
    fn each_problem_is_said_once_with_its_first_objects() {
        let pod = |name: usize| {
            let spec = json!({"newField": 1, "volumes": [{"name": "v", "iscsi": {"iqn": "a"}}]});
            ("v1", "Pod", json!({"metadata": {"namespace": "a", "name": name.to_string()}, "spec": spec}))
        };
        let metadata = json!({"namespace": "kube-system", "name": "kube-apiserver-m1", "labels": {"tier": "control-plane", "component": "kube-apiserver"}});
        let command = [
            "kube-apiserver",
            "--etcd-servers=a",
            "--client-ca-file=/other.crt",
            "--authorization-mode=Node,RBAC",
            "--oidc-client-id=b",
        ];
        let mut objects = vec![
            settings("kubeadm-config", ""),
            settings("kubelet-config", "kind: KubeletConfiguration\nserverTLSBootstrap: true\n"),
            ("v1", "Pod", json!({"metadata": metadata, "spec": {"containers": [{"command": command}]}})),
            ("policy/v1beta1", "PodSecurityPolicy", json!({"metadata": {"name": "p"}})),
        ];
        objects.extend((1..=5).map(pod));
        assert_eq!(
            said(&objects),
            [
                "error: Forestay does not support PodSecurityPolicy in policy/v1beta1: podsecuritypolicys/p",
                "error: Forestay does not recognize the field newField in a Pod: pods/a/1, pods/a/2, pods/a/3 and 2 more",
                "error: Forestay does not attach volumes of type iscsi: pods/a/1, pods/a/2, pods/a/3 and 2 more",
                "warning: `forestay import` does not carry over these kube-apiserver flags: --client-ca-file, --oidc-client-id",
            ]
        );
    }

    #[test]
    fn k3s_is_taken_with_warnings() {
        let annotations = json!({k3s::NODE_ARGS: r#"["server","--kube-apiserver-arg","oidc-client-id=a"]"#});
        let found = said(&[("v1", "Node", json!({"metadata": {"name": "n", "annotations": annotations}}))]);
        assert!(found.iter().all(|line| line.starts_with("warning")) && found.len() == 3, "{found:?}");
        assert!(
            found[0].ends_with("nodes/n") && found[1].ends_with("kube-apiserver flags: --oidc-client-id"),
            "{found:?}"
        );
    }

    #[test]
    fn self_signed_kubelets_stop_only_a_cluster_with_webhooks_in_pods() {
        let webhook = |client: Value| {
            let configuration = json!({"metadata": {"name": "w"}, "webhooks": [{"clientConfig": client}]});
            let found = said(&[
                settings("kubeadm-config", ""),
                ("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", configuration),
            ]);
            found[0].split(':').next().unwrap().to_owned()
        };
        assert_eq!(
            (webhook(json!({"url": "https://a"})), webhook(json!({"service": {"name": "a"}}))),
            ("warning".into(), "error".into())
        );
        assert!(said(&[])[0].contains("not a kubeadm or k3s cluster"));
    }
}
