//! A cluster with the files of k3s moves to Forestay. Kubernetes' own programs run it, with the flags that k3s gives them.

use std::fs;

use serde_json::json;
use tests::{
    cluster::binary,
    machines::{
        Testbed, containerd, in_testbed,
        stock_kubelet::{ISOLATE, SETTINGS},
    },
};

use super::migration::{
    CONTROL_PLANE, ETCD, is_installed, pods, run, start_etcd, stop_kubernetes, until_rolled_out, until_says, workloads,
};

const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
const PROVIDERS: &str = "--encryption-provider-config=/etc/kubernetes/server/cred/encryption-config.json";

/// Keys of the types and formats of k3s. The administrator's kubeconfig has the name that `run` expects.
const KEYS: &str = r#"
    mkdir -p server/tls server/cred server/db; cd server/tls
    key() { openssl ecparam -name prime256v1 -genkey -noout -out $1.key; }
    for name in server client request-header; do
        key $name-ca
        openssl req -x509 -days 3650 -key $name-ca.key -subj /CN=k3s-$name-ca@1 -addext keyUsage=digitalSignature,keyCertSign -out $name-ca.crt
    done
    issue() {
        key $2
        openssl req -x509 -CA $1-ca.crt -CAkey $1-ca.key -key $2.key -subj $3 -config /dev/null -addext extendedKeyUsage=$1Auth $4 -out $2.crt
        cat $1-ca.crt >>$2.crt
    }
    user() {
        issue client $1 $2
        export KUBECONFIG=../../$1.conf
        kubectl config set-cluster k3s --server https://$MASTER:6443 --certificate-authority server-ca.crt --embed-certs
        kubectl config set-credentials $1 --client-certificate $1.crt --client-key $1.key --embed-certs
        kubectl config set-context k3s --cluster k3s --user $1; kubectl config use-context k3s
    }
    issue server serving-kube-apiserver /CN=kube-apiserver "-addext subjectAltName=DNS:kubernetes.default.svc.cluster.local,IP:$MASTER"
    issue server serving-kubelet /CN=w1 "-addext subjectAltName=DNS:w1,IP:$NODE"
    user super-admin /O=system:masters/CN=system:admin
    user kubelet /O=system:nodes/CN=system:node:w1
    openssl genrsa -traditional -out service.key 2048
    cat >../cred/encryption-config.json"#;

/// The keys of etcd as rows of kine, with earlier changes and its own keys. Like a k3s that is killed, it leaves all in the log.
const TO_SQLITE: &str = r#"
import base64, json, signal, sqlite3
database = sqlite3.connect("server/db/state.db")
database.execute("PRAGMA journal_mode=WAL")
database.execute("CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, created INTEGER, deleted INTEGER, "
    "create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB)")
def write(name, value, deleted=0, lease=0):
    database.execute("INSERT INTO kine (name, deleted, lease, value) VALUES (?, ?, ?, ?)", (name, deleted, lease, value))
for name in ["compact_rev_key", "compact_rev_key_apiserver", "/registry/health", "/registry/pods/default/gone"]:
    write(name, b"{}")
write("/registry/pods/default/gone", b"{}", deleted=1)
for row in json.load(open("/run/keys.json"))["kvs"]:
    for value in [b"earlier", base64.b64decode(row.get("value", ""))]:
        write(base64.b64decode(row["key"]).decode(), value, lease=3660 if row.get("lease") else 0)
database.commit()
open("/run/written", "w").close()
signal.pause()
"#;

async fn start_control_plane(testbed: &mut Testbed) {
    let (master, node) = (testbed.machine("m1").address, testbed.machine("w1").address);
    testbed.machine("m1").run("sh", &["-ec", ISOLATE]);
    let keys = json!([{"name": "aescbckey", "secret": "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="}]);
    let rules = json!([{"resources": ["secrets"], "providers": [{"aescbc": {"keys": keys}}, {"identity": {}}]}]);
    let encryption =
        json!({"kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1", "resources": rules});
    run(testbed, &format!("MASTER={master} NODE={node}{KEYS}"), &encryption.to_string());
    let api = format!(
        "--etcd-servers={ETCD} --advertise-address={master} --authorization-mode=Node,RBAC --service-cluster-ip-range=10.53.0.0/16 \
         --tls-cert-file=TLS/serving-kube-apiserver.crt --tls-private-key-file=TLS/serving-kube-apiserver.key --client-ca-file=TLS/client-ca.crt \
         --service-account-signing-key-file=TLS/service.key --service-account-key-file=TLS/service.key --service-account-issuer={ISSUER} \
         --api-audiences={ISSUER},k3s {PROVIDERS}"
    );
    let client = "--kubeconfig=/etc/kubernetes/super-admin.conf --leader-elect=false";
    let controllers =
        format!("{client} --root-ca-file=TLS/server-ca.crt --allocate-node-cidrs --cluster-cidr=10.42.0.0/16");
    start_etcd(testbed, "first");
    for (program, flags) in CONTROL_PLANE.into_iter().zip([api.as_str(), &controllers, client]) {
        let flags = flags.replace("TLS/", "/etc/kubernetes/server/tls/");
        testbed.machine_mut("m1").start(program, &flags.split(' ').collect::<Vec<_>>());
        until_says(testbed, "kubectl get --raw /readyz && echo ready now", "okready now").await;
    }
}

async fn start_node(testbed: &mut Testbed) {
    containerd::start(testbed, "w1").await;
    let (master, node) = (testbed.machine("m1"), testbed.machine("w1"));
    node.run("sh", &["-ec", ISOLATE]);
    for name in
        ["kubelet.conf", "server/tls/client-ca.crt", "server/tls/serving-kubelet.crt", "server/tls/serving-kubelet.key"]
    {
        let to = node.path("/etc/kubernetes").join(name.trim_start_matches("server/tls/"));
        fs::copy(master.path("/etc/kubernetes").join(name), to).unwrap();
    }
    let settings = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\ntlsCertFile: serving-kubelet.crt\n\
                    tlsPrivateKeyFile: serving-kubelet.key\nauthentication: {x509: {clientCAFile: client-ca.crt}}\n";
    fs::write(node.path("/etc/kubernetes/kubelet.yaml"), format!("{settings}{SETTINGS}")).unwrap();
    let flags = ["--config=/etc/kubernetes/kubelet.yaml", "--kubeconfig=/etc/kubernetes/kubelet.conf"];
    testbed.machine_mut("w1").start("kubelet", &flags);
    let arguments = r#"'k3s.io/node-args=["server","--secrets-encryption","--service-cidr","10.53.0.0/16","--service-node-port-range","8000-32767"]'"#;
    until_says(testbed, &format!("kubectl annotate node w1 {arguments}"), "annotated").await;
    run(testbed, "kubectl label node w1 node-role.kubernetes.io/control-plane=true", "");
}

#[test]
fn a_cluster_with_the_files_of_k3s_moves_to_forestay_and_no_pod_restarts() {
    if !is_installed() {
        return;
    }
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0)]);
        start_control_plane(testbed).await;
        start_node(testbed).await;
        run(testbed, "kubectl apply -f -; kubectl create secret generic db --from-literal=word=open", &workloads("1"));
        until_rolled_out(testbed).await;
        run(testbed, "kubectl create token default --audience k3s >token", "");
        assert!(run(testbed, "stay migrate check", "").contains("cannot start without a k3s server"));
        let finalizer = r#"'{"metadata": {"finalizers": ["service.kubernetes.io/load-balancer-cleanup"]}}'"#;
        run(testbed, "kubectl create service loadbalancer ingress --tcp 80", "");
        run(testbed, &format!("kubectl patch service ingress -p {finalizer}"), "");
        let before = pods(testbed);
        let etcdctl = format!("ETCDCTL_API=3 etcdctl --endpoints {ETCD}");
        let own_keys = format!("{etcdctl} put /bootstrap/0123 x; {etcdctl} put k3s/apiaddresses x");
        run(testbed, &format!("{own_keys}; {etcdctl} get '' --from-key -w json >/run/keys.json"), "");
        stop_kubernetes(testbed, &CONTROL_PLANE);

        until_says(testbed, "cp -r /run/first server/db/etcd; forestay import --k3s server", "pass that file here")
            .await;
        let import = format!("forestay import --k3s server {PROVIDERS}");
        let trial = format!("{import} --dry-run 2>/dev/null");
        let of_etcd = run(testbed, &format!("{trial}; rm -r server/db/etcd"), "");
        assert!(of_etcd.contains("objects can be imported"), "{of_etcd}");
        let writer = ["-c", "cd /etc/kubernetes; exec python3 -c \"$0\"", TO_SQLITE];
        testbed.machine_mut("m1").start_as("kine", "sh".as_ref(), &writer);
        until_says(testbed, &format!("test -e /run/written && {import}"), "is in use: stop k3s first").await;
        assert!(run(testbed, &trial, "").contains("objects can be imported"));
        tests::masters::kill(testbed.machine_mut("m1").process("kine"));
        testbed.machine_mut("m1").wait("kine");
        let files = "cat server/db/state.db server/db/state.db-wal | sha256sum";
        let unchanged = run(testbed, files, "");
        let copy = "--encryption-provider-config=/var/lib/forestay/encryption-config.json";
        let printed = run(testbed, &format!("{import} 2>&1"), "");
        assert!(printed.contains(copy) && printed.contains("do not run k3s-uninstall.sh"), "{printed}");
        run(testbed, "rm -r server/cred", "");
        assert_eq!(run(testbed, files, ""), unchanged);

        testbed.machine_mut("m1").start(binary("forestay"), &["master", copy]);
        until_says(testbed, "kubectl exec db-0 -- cat /www/index.html", "ready").await;
        until_says(testbed, "kubectl get secret db -o jsonpath={.data.word} | base64 -d", "open").await;
        let as_account = "kubectl config unset users --kubeconfig kubelet.conf; kubectl --kubeconfig kubelet.conf --token $(cat token)";
        until_says(testbed, &format!("{as_account} auth whoami"), "serviceaccount:default:default").await;
        run(testbed, "kubectl create job new --image web:1 -- true", "");
        until_says(testbed, "kubectl get job new", "Complete").await;
        run(testbed, "kubectl delete job new --cascade=foreground", "");
        assert_eq!(pods(testbed), before);
        run(testbed, "kubectl delete service ingress --timeout 60s", "");
        run(testbed, "kubectl create service nodeport low --tcp 80 --node-port 8443", "");
        until_says(testbed, "kubectl create service clusterip new --tcp 80 -o jsonpath={.spec.clusterIP}", "10.53.")
            .await;

        tests::masters::kill(testbed.machine_mut("m1").process("forestay"));
        testbed.machine_mut("m1").wait("forestay");
        run(testbed, "forestay reset --force; test -s /var/lib/forestay/encryption-config.json", "");
    });
}
