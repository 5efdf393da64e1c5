//! This build uses the images, volumes, upgrade records and claim backups of 0.3.

use std::{net::Ipv4Addr, path::Path};

use tests::{
    cluster::binary,
    eventually,
    machines::{Machine, Testbed, in_testbed},
    satisfies,
};

const ROWS: &str = "/var/lib/forestay/kubelet/volumes/default_db_*/rows";

fn boot<'testbed>(testbed: &'testbed mut Testbed, name: &str) -> &'testbed mut Machine {
    testbed.start(&[("neighbor", 0)]);
    testbed.power_on(name, Ipv4Addr::new(10, 88, 0, 2));
    testbed.machine_mut(name)
}

/// Repeats a shell command in the directory of the released files until it succeeds and prints `expected`.
async fn until_output(machine: &Machine, line: &str, expected: &str) {
    let released = tests::package().join("tests/data/released/a0c5696f");
    let binaries = binary("forestay").with_file_name("");
    let script = format!(
        "cd {released:?}; export PATH={binaries:?}:$PATH KUBECONFIG=/var/lib/forestay/admin.kubeconfig; {line}"
    );
    eventually(&format!("`{line}` prints {expected:?}"), async || {
        let output = machine.command(Path::new("sh"), &["-ec", &script]).output().unwrap();
        satisfies(output, |output| {
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(expected)
        })
    })
    .await;
}

#[test]
#[cfg(target_arch = "x86_64")]
fn machine_of_0_3_keeps_its_pod_image_volume_and_upgrade_record() {
    in_testbed(async |testbed| {
        let machine = boot(testbed, "m1");
        until_output(machine, "tar --xattrs --xattrs-include='*' -xzf machine-data-dir.tar.gz -C /var/lib", "").await;
        machine.start(binary("forestay"), &["up", "--runtime=builtin"]);
        until_output(machine, "stay logs db", "written by 0.3").await;
        until_output(machine, "stay get pod db -o yaml", "uid: c1f101f6-6a65-4f81-a8d1-5df474d84c06").await;
        until_output(machine, "stay upgrade --resume", "Upgrade e203f551").await;
    });
}

#[test]
fn backup_of_0_3_restores_its_claim_with_the_owner() {
    in_testbed(async |testbed| {
        let machine = boot(testbed, "vm");
        until_output(machine, "tar -xzf claims-backup.tar.gz -C /run; forestay restore --from /run/backup", "").await;
        machine.start(binary("forestay"), &["up", "--runtime=builtin"]);
        until_output(machine, "forestay restore --from /run/backup --claims all", "default/db").await;
        until_output(machine, &format!("seq 1000 | cmp - {ROWS}; stat -c %u:%g {ROWS}"), "70:70").await;
    });
}

#[test]
fn s3_backup_of_0_3_restores_its_cluster_and_claim() {
    in_testbed(async |testbed| {
        let machine = boot(testbed, "m1");
        let object = "bucket/prod/2026-12-30T232400Z_m1_3772c2ae_manual33e4";
        let serve = format!("install -D s3-backup /run/s3/{object}; busybox httpd -p 127.0.0.1:9000 -h /run/s3");
        until_output(machine, &serve, "").await;
        let restore = format!(
            "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b FORESTAY_BACKUP_KEY=MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY= \
             forestay restore --s3-endpoint http://127.0.0.1:9000 --from s3://{object}"
        );
        until_output(machine, &restore, "").await;
        machine.start(binary("forestay"), &["up", "--runtime=builtin"]);
        until_output(machine, &format!("{restore} --claims all"), "default/db").await;
        until_output(machine, &format!("cat {ROWS}"), "written by 0.3").await;
    });
}
