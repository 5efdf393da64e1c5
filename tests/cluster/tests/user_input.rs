//! Times, files and names as users write them (docs/reference/input.md).

use std::fs;

use jiff::{Timestamp, tz};
use serde_json::json;

use crate::shell::{Shell, run};

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stay_reads_utf16_files_and_typed_times() {
    let Some(shell) = Shell::start(&[]).await else { return };
    let directory = tempfile::tempdir().unwrap();
    let list = "apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: c}, data: {color: red}}]";
    for (name, text) in [("a.yaml", list), ("b.YAML", list), ("patch", "data: {color: blue}")] {
        fs::write(directory.path().join(name), utf16(text)).unwrap();
    }
    let path = directory.path().display();
    shell.says(&format!("stay apply -f {path}"), &["configmap/c created", "b.YAML: skipped"]).await;
    let then = tz::offset(2).to_datetime(Timestamp::now()).time();
    shell.says(&format!("stay patch cm c --patch-file {path}/patch"), &["patched"]).await;

    shell.says(&format!("stay get cm c --at {then}+02:00 -o yaml"), &["color: red"]).await;
    shell.says("stay get cm c --at now -o yaml", &["color: blue"]).await;
    for since in ["-1h", "7d", "'2020-01-31 9:30'"] {
        shell.says(&format!("stay history cm/c --since {since}"), &["color: blue"]).await;
    }
}

#[tokio::test]
async fn utf16_configuration_is_read_and_misnamed_drop_ins_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::write(path("c.yaml"), utf16("data-dir: data\r\nruntime: fake\r\nhistory-retention: 30d\r\n")).unwrap();
    fs::create_dir(path("c.yaml.d")).unwrap();
    for name in ["a.YAML", "b.conf", "c.yaml.bak"] {
        fs::write(path("c.yaml.d").join(name), "max-pods: 7").unwrap();
    }
    let output =
        run(&path("kubeconfig"), &format!("forestay config up --config {}", path("c.yaml").display()), "").await;
    assert!([" 30d", "a.YAML: skipped", "b.conf: skipped"].iter().all(|part| output.contains(part)), "{output}");
    assert!(!output.contains(".bak") && !output.contains("[exit "), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workloads_with_the_longest_names_get_pods() {
    let Some(shell) = Shell::start(&[]).await else { return };
    // Wherever these two are truncated, one of them then ends with a dot.
    let dotted = [format!("{}a", "a.".repeat(126)), format!("b{}bb", "b.".repeat(125))];
    let mut workloads = vec![("apps/v1", "StatefulSet", "s".repeat(61)), ("batch/v1", "Job", "j".repeat(61))];
    for kind in ["Deployment", "DaemonSet"] {
        workloads.extend(dotted.clone().map(|name| ("apps/v1", kind, name)));
    }
    for (index, (version, kind, name)) in workloads.into_iter().enumerate() {
        let (labels, containers) = (json!({"app": format!("a{index}")}), json!([{"name": "c", "image": "web:1"}]));
        let mut spec = json!({"template": {"metadata": {"labels": labels}, "spec": {"containers": containers}}});
        if kind == "Job" {
            spec["template"]["spec"]["restartPolicy"] = json!("Never");
            spec["completionMode"] = json!("Indexed");
            spec["completions"] = json!(1);
        } else {
            spec["selector"] = json!({"matchLabels": labels});
        }
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
        shell.with(&object.to_string(), "stay apply -f -", &["created"]).await;
        shell.until(&format!("stay get pods -l app=a{index} -o name"), "pod/").await;
    }
}
