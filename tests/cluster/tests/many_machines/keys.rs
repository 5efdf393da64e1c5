//! Rotation of authorities and keys under a real pod.

use std::fs;

use process_runtime::ports_and_paths::DATA_DIR;
use proto::k8s::core::v1::{HostPathVolumeSource, Pod, Volume, VolumeMount, VolumeSource};
use tests::{
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, web_on},
        in_testbed,
    },
};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// BusyBox verifies no certificates, so the pod gets its machine's curl.
const COPY_CURL: &str =
    "mkdir /run/curl; curl=$(command -v curl); cp -L $curl $(ldd $curl | grep -o '/[^ ]*') /run/curl";

/// Prints the status of a request that needs the pod's token, on a new connection.
fn request(ca_file: &str) -> String {
    format!(
        r#"/curl/ld-* --library-path /curl /curl/curl -sS -m 30 -o /dev/null -w '%{{http_code}}\n' --cacert {ca_file} \
        -H "Authorization: Bearer $(cat {ACCOUNT}/token)" https://$KUBERNETES_SERVICE_HOST/api"#
    )
}

/// Reads `ca.crt` once, and logs each answer after the first one.
fn caller() -> Pod {
    let mut pod = web_on("w1", "caller", "caller");
    let (spec, call) = (pod.spec.as_mut().unwrap(), request("/first.crt"));
    let script = format!(
        "cat {ACCOUNT}/ca.crt >/first.crt; until {call} 2>&1 | busybox grep -qx 200; do sleep 1; done; while :; do {call}; sleep 0.05; done"
    );
    let host_path = Some(HostPathVolumeSource { path: "/run/curl".into(), r#type: None });
    let volume_source = Some(VolumeSource { host_path, ..VolumeSource::default() });
    spec.volumes.push(Volume { name: "curl".into(), volume_source });
    let container = &mut spec.containers[0];
    container.command = vec!["/bin/sh".into(), "-c".into(), script];
    container.volume_mounts.push(VolumeMount { name: "curl".into(), mount_path: "/curl".into(), ..Default::default() });
    pod
}

/// Waits for more answers, and returns the number of all. None may have failed.
async fn more_answers(cluster: &Cluster<'_>) -> usize {
    let count = || {
        let words = ["--kubeconfig", &format!("{DATA_DIR}/admin.kubeconfig"), "logs", "caller"];
        let log = cluster.testbed.machine("m1").run(binary("stay"), &words);
        assert!(log.lines().all(|line| line == "200"), "{log}");
        log.lines().count()
    };
    let before = count();
    eventually("the API answers the pod", || std::future::ready(Some(count()).filter(|now| *now > before + 10))).await
}

#[test]
fn long_proof_a_pod_that_has_read_its_authority_once_calls_the_api_through_rotations() {
    in_testbed(async |testbed| {
        // One master: with more, an election on a busy machine would fail requests too.
        testbed.start(&[("m1", 0), ("w1", 0)]);
        testbed.machine("w1").run("sh", &["-ec", COPY_CURL]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1"], &["--secrets-encryption"]).await;
        cluster.client.create(&caller()).await.unwrap();
        let pod = cluster.ready("caller", 1).await.remove(0);
        let containers = || {
            let list = "docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker ps -aq)";
            cluster.testbed.machine("w1").run("sh", &["-ec", list])
        };
        let before = containers();
        more_answers(&cluster).await;

        for action in ["rotate-authorities", "rotate-encryption", "rotate-authorities"] {
            cluster.testbed.machine("m1").run(binary("forestay"), &["keys", action]);
            eprintln!("{action}: {} requests so far", more_answers(&cluster).await);
        }

        let new = fs::read_to_string(cluster.testbed.machine("m1").path(DATA_DIR).join("pki/ca.crt")).unwrap();
        assert!(!new.contains(&cluster.run_in_pod(&pod, "cat /first.crt").await));
        let mounted = format!("{ACCOUNT}/ca.crt");
        eventually("the pod's file has only the new authority", || async {
            (cluster.run_in_pod(&pod, &format!("cat {mounted}")).await == new).then_some(())
        })
        .await;
        assert_eq!(cluster.run_in_pod(&pod, &request(&mounted)).await, "200\n");
        assert_eq!(containers(), before);
    });
}
