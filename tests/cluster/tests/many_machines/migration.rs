//! A cluster of kubeadm moves to Forestay and back, as docs/operate/migrate.md says. Kubernetes' programs are processes here, with
//! the commands of kubeadm's static pods.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::{Value, json};
use tests::{
    cluster::binary,
    machines::{
        Testbed, containerd, in_testbed,
        stock_kubelet::{self, ISOLATE, SETTINGS, in_path},
    },
};

pub const ETCD: &str = "http://127.0.0.1:2379";
pub const CONTROL_PLANE: [&str; 3] = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
/// The key of a Deployment differs between both stores, and AES-GCM signs it.
const ENCRYPTION: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources: [{resources: \
    [secrets, deployments.apps], providers: [{aesgcm: {keys: [{name: one, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]";
const PROVIDERS: &str = "--encryption-provider-config=/etc/kubernetes/encryption.yaml";

pub fn is_installed() -> bool {
    let missing = ["kubeadm", "kube-apiserver", "etcd-3.5"].into_iter().find(|name| in_path(name).is_none());
    missing.inspect(|name| skips::skip("kubelet", format_args!("{name} is not in PATH"))).is_none()
}

fn as_admin(line: &str) -> String {
    format!("export KUBECONFIG=/etc/kubernetes/super-admin.conf; cd /etc/kubernetes; {line}")
}

/// Runs a line on m1 that must succeed.
#[track_caller]
pub fn run(testbed: &Testbed, line: &str, input: &str) -> String {
    let said = stock_kubelet::shell(testbed, &as_admin(&format!("set -e; {line}; echo; echo DONE")), input);
    assert!(said.contains("\nDONE\n"), "{line}: {said}");
    said.replace("\nDONE\n", "")
}

pub async fn until_says(testbed: &Testbed, line: &str, expected: &str) {
    stock_kubelet::until_says(testbed, &as_admin(line), expected).await;
}

fn kubeadm_init(testbed: &Testbed) {
    let master = testbed.machine("m1");
    master.run("sh", &["-ec", ISOLATE]);
    fs::write(master.path("/etc/kubernetes/encryption.yaml"), ENCRYPTION).unwrap();
    let (name, value) = PROVIDERS[2..].split_once('=').unwrap();
    let version = "kubeadm.k8s.io/v1beta4";
    let settings = [
        json!({"apiVersion": version, "kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": master.address},
            "nodeRegistration": {"name": "m1", "criSocket": "unix:///run/containerd/containerd.sock"}}),
        json!({"apiVersion": version, "kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.3",
            "networking": {"serviceSubnet": "10.100.0.0/16", "podSubnet": "10.244.0.0/16", "dnsDomain": "shop.test"},
            "etcd": {"external": {"endpoints": [ETCD]}}, "apiServer": {"extraArgs": [{"name": name, "value": value}]}}),
    ];
    let phases = "for phase in 'certs all' 'kubeconfig all' 'control-plane all'; do kubeadm init phase $phase --config kubeadm.yaml; done";
    run(testbed, &format!("cat >kubeadm.yaml; {phases}"), &settings.map(|one| one.to_string()).join("\n---\n"));
}

pub fn start_etcd(testbed: &mut Testbed, data: &str) {
    let urls = [format!("--listen-client-urls={ETCD}"), format!("--advertise-client-urls={ETCD}")];
    testbed.machine_mut("m1").start("etcd-3.5", &[&format!("--data-dir=/run/{data}"), &urls[0], &urls[1]]);
}

async fn start_kubernetes(testbed: &mut Testbed, data: &str, programs: &[&str]) {
    start_etcd(testbed, data);
    let master = testbed.machine_mut("m1");
    for program in programs {
        let manifest = fs::read_to_string(master.path(&format!("/etc/kubernetes/manifests/{program}.yaml"))).unwrap();
        let flags = objects::kubeadm::flags(&objects::yaml::parse(&manifest, program).unwrap()[0].value);
        master.start(program, &flags.iter().map(String::as_str).collect::<Vec<_>>());
    }
    until_says(testbed, "kubectl get --raw /readyz && echo ready now", "okready now").await;
}

/// With SIGKILL: kube-apiserver would wait a minute for its watches.
pub fn stop_kubernetes(testbed: &mut Testbed, programs: &[&str]) {
    let master = testbed.machine_mut("m1");
    for program in programs.iter().rev() {
        tests::masters::kill(master.process(program));
        master.wait(program);
    }
    master.stop("etcd-3.5");
}

/// With only what the export has of the old pki folder.
async fn go_back(testbed: &mut Testbed, programs: &[&str]) {
    run(testbed, &format!("forestay export --to /run/export {PROVIDERS}"), "");
    run(testbed, "ETCDCTL_API=3 etcdctl snapshot restore /run/export/etcd.db --data-dir /run/back", "");
    let keys = "rm -r pki; cp -r /run/export/pki /run/export/encryption.yaml .";
    run(testbed, &format!("{keys}; kubeadm init phase certs all --config kubeadm.yaml"), "");
    start_kubernetes(testbed, "back", programs).await;
}

async fn start_node(testbed: &mut Testbed) {
    containerd::start(testbed, "w1").await;
    let user =
        |flags: &str| run(testbed, &format!("kubeadm kubeconfig user --config kubeadm.yaml {flags} 2>/dev/null"), "");
    let (node, authority) = (testbed.machine("w1"), testbed.machine("m1").path("/etc/kubernetes/pki/ca.crt"));
    node.run("sh", &["-ec", ISOLATE]);
    node.run("ctr", &["-n", "k8s.io", "image", "tag", "docker.io/library/web:1", "docker.io/library/busybox:1"]);
    let settings = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nserverTLSBootstrap: true\n\
                    authentication: {x509: {clientCAFile: /etc/kubernetes/ca.crt}}\n";
    for (name, text) in [
        ("ca.crt", fs::read_to_string(authority).unwrap()),
        ("kubelet.conf", user("--client-name system:node:w1 --org system:nodes")),
        ("proxy.conf", user("--client-name system:kube-proxy")),
        ("kubelet.yaml", format!("{settings}{SETTINGS}")),
    ] {
        fs::write(node.path("/etc/kubernetes").join(name), text).unwrap();
    }
    let map = format!("kubectl -n kube-system create configmap kubelet-config --from-literal=kubelet='{settings}'");
    run(testbed, &format!("{map}; kubeadm init phase upload-config kubeadm --config kubeadm.yaml"), "");
    let node = testbed.machine_mut("w1");
    node.start("kubelet", &["--config=/etc/kubernetes/kubelet.yaml", "--kubeconfig=/etc/kubernetes/kubelet.conf"]);
    let without_sysctls =
        "--conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0";
    let flags = format!("--kubeconfig=/etc/kubernetes/proxy.conf --masquerade-all --oom-score-adj=0 {without_sysctls}");
    node.start("kube-proxy", &flags.split(' ').collect::<Vec<_>>());
    until_says(testbed, "kubectl certificate approve $(kubectl get csr -o name)", "approved").await;
}

/// A Deployment behind a Service, a StatefulSet, and a DaemonSet.
pub fn workloads(version: &str) -> String {
    let workload = |kind: &str, name: &str, mut spec: Value| {
        let container = json!({"name": "web", "image": "web:1", "env": [{"name": "VERSION", "value": version}],
            "command": ["sh", "-c", "test 1 '<' 2 && exec httpd -f -h /www"], "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1}});
        spec["selector"] = json!({"matchLabels": {"app": name}});
        spec["template"] = json!({"metadata": {"labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
    };
    let changing = [
        workload("Deployment", "other", json!({})),
        workload("StatefulSet", "db", json!({"serviceName": "db", "replicas": 2})),
        workload("DaemonSet", "agent", json!({})),
    ];
    let web = (version == "1").then(|| workload("Deployment", "web", json!({"replicas": 2})));
    json!({"apiVersion": "v1", "kind": "List", "items": changing.into_iter().chain(web).collect::<Vec<_>>()})
        .to_string()
}

pub async fn until_rolled_out(testbed: &Testbed) {
    let each = "for one in deploy/web deploy/other sts/db ds/agent; do kubectl rollout status $one --watch=false; done";
    until_says(testbed, &format!("{each} | grep -c 'success\\|complete'"), "4").await;
    until_says(testbed, "kubectl get pods --no-headers | grep -cv '1/1 *Running' | sed s/^/open:/", "open:0").await;
}

/// Each pod with its uid and container, and all revisions of workloads.
pub fn pods(testbed: &Testbed) -> String {
    let columns =
        "N:metadata.name,U:metadata.uid,D:metadata.deletionTimestamp,C:status.containerStatuses[0].containerID";
    run(
        testbed,
        &format!(
            "kubectl get pods,replicasets,controllerrevisions --no-headers -o 'custom-columns={columns}' | tr -s ' '"
        ),
        "",
    )
}

/// Waits until the controllers, the scheduler, the kubelet and the operator have each done something.
async fn until_all_work(testbed: &Testbed, round: &str) {
    until_says(testbed, &format!("kubectl create job {round} --image web:1 -- true"), "created").await;
    until_says(
        testbed,
        &format!(r#"kubectl patch site/shop --type merge -p '{{"spec":{{"text":"{round}"}}}}'"#),
        "patched",
    )
    .await;
    until_says(testbed, "kubectl get configmap shop -o jsonpath={.data}", round).await;
    until_says(testbed, &format!("kubectl get job {round}"), "Complete").await;
    run(testbed, &format!("kubectl delete job {round} --cascade=foreground"), "");
    until_says(testbed, "kubectl exec db-0 -- cat /www/index.html", "ready").await;
}

#[test]
fn a_cluster_moves_to_forestay_and_back_under_traffic_and_no_pod_restarts() {
    if !is_installed() {
        return;
    }
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0)]);
        kubeadm_init(testbed);
        start_kubernetes(testbed, "first", &CONTROL_PLANE).await;
        start_node(testbed).await;
        run(
            testbed,
            "kubectl apply -f -; kubectl expose deploy/web --port 80 --type NodePort --cluster-ip 10.100.7.7",
            &workloads("1"),
        );
        let account = "kubectl create sa operator; kubectl create clusterrolebinding operator --clusterrole cluster-admin --serviceaccount default:operator";
        let token = "--client-name operator --token $(kubectl create token operator)";
        run(testbed, &format!("{account}; kubeadm kubeconfig user --config kubeadm.yaml {token} >operator.conf"), "");
        let operator = binary("website-operator").display().to_string();
        let line =
            ["KUBECONFIG=/etc/kubernetes/operator.conf", &operator, "--identity=a", "--lease-seconds=600", "--install"];
        testbed.machine_mut("m1").start_as("operator", Path::new("env"), &line);
        let site = json!({"apiVersion": "forestay.example/v1", "kind": "Website", "metadata": {"name": "shop"},
            "spec": {"domain": "shop.test", "text": "new"}});
        until_says(testbed, &format!("echo '{site}' | kubectl apply -f -"), "created").await;
        until_all_work(testbed, "before").await;
        until_rolled_out(testbed).await;
        let request = "curl -sf --noproxy '*' -m 5 http://10.100.7.7/";
        let traffic = format!(
            "until {request}; do sleep 0.1; done; while sleep 0.1; do {request} || echo failed; done >/run/traffic"
        );
        testbed.machine_mut("w1").start_as("traffic", Path::new("sh"), &["-c", &traffic]);
        let before = pods(testbed);
        let checked = run(testbed, "stay migrate check", "");
        assert!(checked.starts_with("No problems found") && checked.contains("1 statefulsets"), "{checked}");

        run(testbed, &format!("ETCDCTL_API=3 etcdctl --endpoints {ETCD} put /calico/pool 1"), "");
        stop_kubernetes(testbed, &CONTROL_PLANE);
        let import = format!("forestay import --from /run/first {PROVIDERS}");
        until_says(testbed, &import, "/calico/pool: not an object").await;
        run(testbed, &format!("{import} --leave-out /calico/"), "");
        testbed.machine_mut("m1").start(binary("forestay"), &["master", PROVIDERS]);
        until_all_work(testbed, "imported").await;
        assert_eq!(pods(testbed), before);
        until_says(
            testbed,
            "kubectl create service clusterip other --tcp 80 --clusterip 10.100.7.7",
            "already allocated",
        )
        .await;
        // Revisions and tokens that Forestay makes must hold on the way back.
        run(testbed, "kubectl apply -f -; kubectl create token operator >token", &workloads("2"));
        until_rolled_out(testbed).await;
        let updated = pods(testbed);
        assert_ne!(updated, before);

        testbed.machine_mut("m1").stop("forestay");
        go_back(testbed, &CONTROL_PLANE).await;
        until_all_work(testbed, "exported").await;
        assert_eq!(pods(testbed), updated);
        until_says(testbed, "kubectl --kubeconfig operator.conf --token $(cat token) auth whoami", "default:operator")
            .await;
        let answers = fs::read_to_string(testbed.machine("w1").path("/run/traffic")).unwrap();
        let [answered, failed] = ["ready", "failed"].map(|word| answers.matches(word).count());
        println!("{answered} requests were answered, {failed} failed; {} pods and revisions", updated.lines().count());
        assert!(answered > 100 && failed == 0);
    });
}

/// All objects by kind, namespace and name, but for those that an API server keeps itself.
fn all_objects(testbed: &Testbed) -> BTreeMap<String, Value> {
    let resources =
        "$(kubectl api-resources --verbs=list,create -o name 2>/dev/null | grep -v '^events\\|^endpoint' | paste -sd,)";
    let found = run(testbed, &format!("kubectl get {resources} -A -o json --show-managed-fields 2>/dev/null"), "");
    let Value::Array(objects) = serde_json::from_str::<Value>(&found).unwrap()["items"].take() else {
        panic!("{found}")
    };
    let named = |mut object: Value| {
        object["metadata"]["resourceVersion"].take();
        (format!("{} {} {}", object["kind"], object["metadata"]["namespace"], object["metadata"]["name"]), object)
    };
    objects.into_iter().map(named).filter(|(name, _)| !name.contains("\"apiserver-")).collect()
}

#[test]
fn objects_of_every_kind_come_back_as_they_were() {
    if !is_installed() {
        return;
    }
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0)]);
        kubeadm_init(testbed);
        start_kubernetes(testbed, "first", &CONTROL_PLANE[..1]).await;
        // This Kubernetes lacks a few of the kinds.
        let every_kind = include_str!("../data/every-kind.yaml");
        run(testbed, "kubectl create sa default; kubectl apply -f - || true", every_kind);
        run(testbed, "kubectl apply -f - || true", every_kind);
        let before = all_objects(testbed);
        run(testbed, &format!("ETCDCTL_API=3 etcdctl --endpoints {ETCD} snapshot save /run/etcd.db"), "");
        stop_kubernetes(testbed, &CONTROL_PLANE[..1]);
        let import = format!("forestay import --from /run/etcd.db {PROVIDERS}");
        assert!(run(testbed, &format!("{import} --dry-run"), "").contains("objects can be imported"));
        run(testbed, &import, "");
        until_says(testbed, &import, "already belongs to a cluster").await;
        until_says(testbed, "forestay up --runtime fake --proxy-mode recording", "contains an imported cluster").await;
        go_back(testbed, &CONTROL_PLANE[..1]).await;
        let after = all_objects(testbed);
        assert_eq!(after.keys().collect::<Vec<_>>(), before.keys().collect::<Vec<_>>());
        for (name, object) in &before {
            assert_eq!(after[name], *object, "{name}");
        }
        let kinds: std::collections::BTreeSet<_> = before.values().map(|object| object["kind"].as_str()).collect();
        assert!(kinds.len() >= 45, "{kinds:?}");
    });
}
