//! What a real pod has written to its claim comes back after the loss of the folder.

use std::fs;

use proto::k8s::core::v1::PersistentVolume;
use serde_json::json;
use tests::{
    cluster::binary,
    machines::{
        cluster::{Cluster, web},
        in_testbed,
    },
};

use super::ways::until_stay_says;

#[test]
fn a_pod_that_waits_for_its_lost_folder_gets_its_files_with_their_owner() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0)]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1"], &[]).await;
        let (master, node, web) =
            (cluster.testbed.machine("m1"), cluster.testbed.machine("w1"), web().containers.remove(0));
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db", "labels": {"app": "db"}}, "spec": {
            "securityContext": {"runAsUser": 1234}, "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "db", "image": web.image, "imagePullPolicy": "Never", "command": web.command,
                "volumeMounts": [{"name": "db", "mountPath": "/db"}]}],
            "volumes": [{"name": "db", "persistentVolumeClaim": {"claimName": "db"}}]}});
        let list = json!({"apiVersion": "v1", "kind": "List", "items": [claim, pod]});
        fs::write(master.path("/run/db.json"), list.to_string()).unwrap();
        let apply = "apply -n default -f /run/db.json";
        until_stay_says(&cluster, apply, &["pod/db"]).await;
        cluster.run_in_pod(&cluster.ready("db", 1).await[0], "umask 077; echo saved > /db/rows").await;
        master.run(binary("forestay"), &["backup", "--backup-claims", "--backup-free-percent=0", "--to=/run/backup"]);

        until_stay_says(&cluster, "delete pod db -n default", &["deleted"]).await;
        let volume = cluster.client.list::<PersistentVolume>("", Default::default()).await.unwrap().0.remove(0);
        let folder = volume.spec.unwrap().persistent_volume_source.unwrap().local.unwrap().path;
        files::file_tree::remove(&node.path(&folder)).unwrap();
        until_stay_says(&cluster, apply, &["pod/db created"]).await;
        until_stay_says(&cluster, "get events -n default", &["Restore it from a backup"]).await;
        master.run(binary("forestay"), &["restore", "--claims=all", "--from=/run/backup"]);
        let rows = cluster.run_in_pod(&cluster.ready("db", 1).await[0], "read rows < /db/rows; echo $rows").await;
        assert_eq!(rows, "saved\n");
    });
}
