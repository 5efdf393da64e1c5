//! Kubernetes' own kubelet joins as docs/operate/stock-kubelet.md says, and is used like any other node.

use std::net::Ipv4Addr;

use tests::machines::{
    Testbed, in_testbed,
    stock_kubelet::{program, shell, start_with_stock_kubelet, until_says},
};

use super::webhook;

/// Step 4.
pub async fn approve(testbed: &Testbed) {
    let requests = "kubectl get csr --field-selector spec.signerName=kubernetes.io/kubelet-serving -o name";
    until_says(testbed, &format!("kubectl certificate approve $({requests})"), "approved").await;
    until_says(testbed, "kubectl get --raw /api/v1/nodes/w1/proxy/healthz | grep -x ok | wc -l", "1").await;
}

#[test]
fn a_stock_kubelet_joins_and_its_pods_are_reached() {
    if program().is_none() {
        return skips::skip("kubelet", "Kubernetes' kubelet is not in PATH");
    }
    in_testbed(async |testbed| {
        start_with_stock_kubelet(testbed).await;
        let run = "kubectl run --image web:1 --image-pull-policy Never";
        let script = "httpd -h /www; echo first; echo second; while read line; do echo got $line; done";
        shell(testbed, &format!("{run} web --port 80 --expose -i --attach=false --command -- sh -c '{script}'"), "");
        shell(testbed, &format!(r#"{run} hook -l app=hook --overrides '{{"spec": {{"hostNetwork": true}}}}'"#), "");
        until_says(testbed, "kubectl get pod web", "1/1").await;
        for line in ["kubectl logs web", "kubectl exec web -- true", "stay doctor"] {
            until_says(testbed, line, "serverTLSBootstrap: true").await;
        }
        approve(testbed).await;

        sessions_work(testbed).await;
        ports_are_reached(testbed).await;
        until_says(testbed, "kubectl exec web -- wget -q -O - http://web/", "ready").await;
        until_says(testbed, "kubectl top pod web --containers --no-headers", "Mi").await;
        until_says(testbed, "kubectl top node w1 --no-headers", "%").await;
        what_it_cannot_do_is_left_out_or_said(testbed).await;
    });
}

async fn sessions_work(testbed: &Testbed) {
    until_says(testbed, "kubectl logs web", "first\nsecond\n").await;
    let large = "head -c 5000000 /dev/urandom >/run/f; kubectl exec -i web -- sh -c 'sleep 6; cat' </run/f | cmp - /run/f; echo $?";
    for (line, expected) in [
        ("kubectl logs web --tail=1 --limit-bytes=3", "sec"),
        ("stay logs web --tail=1", "second\n"),
        (
            "kubectl exec web -- sh -c 'echo \"$0\"; echo no >&2; exit 3' 'a&b =%' 2>/run/e; echo $?; head -n 1 /run/e",
            "a&b =%\n3\nno\n",
        ),
        ("echo 'echo $HOSTNAME' | stay exec -i web -- sh", "web\n"),
        (
            "script -qc 'stty rows 11 cols 77; kubectl exec -it web -- sh -c \"until stty size 2>&1 | grep 77; do :; done\"' /dev/null </dev/null | grep -ao '11 77'",
            "11 77\n",
        ),
        (large, "0\n"),
    ] {
        assert_eq!(shell(testbed, line, ""), expected, "{line}");
    }
    for (line, expected) in [
        ("kubectl logs web --previous", "(BadRequest): previous terminated container \"web\" in pod \"web\" not found"),
        ("kubectl exec web -- /none", "no such file or directory"),
        ("echo word | timeout 5 kubectl attach -i web; kubectl logs web", "got word"),
    ] {
        until_says(testbed, line, expected).await;
    }
}

async fn ports_are_reached(testbed: &Testbed) {
    // Stops kubectl after a successful request. After a failed one, kubectl reports the cause.
    let forward = |port| {
        format!(
            "sh -c 'echo $$; exec timeout 10 kubectl port-forward pod/web :{port}' | \
             {{ read -r pid; read -r _ _ at _; busybox wget -q -O - http://$at/ && kill $pid; cat; }}"
        )
    };
    until_says(testbed, &forward(80), "ready").await;
    until_says(testbed, &forward(81), "connection refused").await;
    let proxied = "kubectl get --raw /api/v1/namespaces/default/services/web:80/proxy/index.html";
    until_says(testbed, proxied, "ready").await;
    for (resource, expected) in [("services/proxy", "requires port-forward permission"), ("pods/portforward", "ready")]
    {
        let grant = format!(
            "name=$(echo {resource} | tr / -); kubectl create role $name --verb get,create --resource {resource}; \
             kubectl create rolebinding $name --role $name --user guest"
        );
        shell(testbed, &grant, "");
        until_says(testbed, &format!("{proxied} --as guest"), expected).await;
    }
    let objects = webhook::serve(testbed.machine("w1").process("forestay"), Ipv4Addr::UNSPECIFIED).await;
    shell(testbed, "kubectl create --validate=false -f -", &objects);
    until_says(testbed, "kubectl create quota some --dry-run=server", webhook::ANSWER).await;
    until_says(testbed, "kubectl get --raw /apis/example.com/v1/things", webhook::ANSWER).await;
    shell(testbed, "kubectl delete -f -", &objects);
}

async fn what_it_cannot_do_is_left_out_or_said(testbed: &Testbed) {
    let claim = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, \
                 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}\n\
                 ---\n{apiVersion: v1, kind: Pod, metadata: {name: db}, \
                 spec: {containers: [{name: a, image: 'web:1'}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}";
    let build = tests::builds::Build::sound("next");
    for (line, expected) in [
        ("stay doctor; echo exit $?", "exit 0"),
        ("stay image list --node w1", "runs Kubernetes' kubelet"),
        (&format!("stay upgrade --dry-run {}", build.archive), "can start"),
        ("forestay keys rotate-authorities --timeout=5s", "node w1 runs Kubernetes' kubelet"),
    ] {
        until_says(testbed, line, expected).await;
    }
    shell(testbed, "kubectl create -f -", claim);
    until_says(testbed, "kubectl describe pod db", "didn't find available persistent volumes").await;
}
