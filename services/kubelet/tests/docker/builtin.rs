//! What only the built-in runtime has to prove.

use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt, path::PathBuf};

use eventually::eventually;
use futures::StreamExt;
use kubelet::{
    RuntimeChoice,
    runtime::{
        ContainerConfig, Runtime, SandboxConfig,
        builtin::{Builtin, Settings},
    },
};
use nix::{sys::signal::Signal, unistd::Pid};
use proto::{
    Kind,
    forestay::node::v1::LogsRequest,
    k8s::{
        core::v1::{
            Capabilities, ContainerStateTerminated, EmptyDirVolumeSource, ImageVolumeSource, Node, Pod,
            PodSecurityContext, ResourceRequirements, SeccompProfile, SecurityContext, Sysctl, VolumeSource,
        },
        meta::v1::DeleteOptions,
    },
};
use serde_json::{Value, json};

use crate::{
    builders::{first, host_path, phase, quantities, share, waits_for},
    contract::{log, target},
    testbed::{IMAGE, Testbed, Variant, busybox, container_id, in_variant, pod, saved_image, sh},
};

fn folder(testbed: &Testbed) -> PathBuf {
    Builtin::folder(&testbed.options().root_dir)
}

fn monitor(testbed: &Testbed, id: &str) -> Pid {
    let text = fs::read_to_string(folder(testbed).join("containers").join(id).join("monitor.pid")).unwrap();
    Pid::from_raw(text.trim().parse().unwrap())
}

fn once(name: &str, script: &str) -> Pod {
    let mut pod = pod(name, &[("a", script)]);
    pod.spec.as_mut().unwrap().restart_policy = "Never".into();
    pod
}

async fn end_of(testbed: &Testbed, name: &str) -> ContainerStateTerminated {
    let ended = testbed.until_pod(name, "it has failed", |pod| phase(pod) == "Failed").await;
    ended.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap()
}

async fn leaves_nothing(testbed: &Testbed) {
    for pod in testbed.api.list::<Pod>() {
        testbed.client.delete::<Pod>("default", &pod.meta().name, DeleteOptions::default()).await.unwrap();
        testbed.until_gone(&pod.meta().name).await;
    }
    let left =
        format!("cd {}; find containers sandboxes -mindepth 1; grep $PWD /proc/mounts", folder(testbed).display());
    eventually("no folder and no mount is left", async || sh(&left).is_empty()).await;
}

#[test]
fn lines_and_exit_codes_are_kept_while_no_kubelet_runs() {
    in_variant(Variant::BUILTIN, async |testbed| {
        let script = "trap 'busybox seq 20000; exit 42' USR1; echo up; while true; do sleep 0.05; done";
        testbed.client.create(&once("job", script)).await.unwrap();
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let (job, web) =
            (container_id(&testbed.until_ready("job").await), container_id(&testbed.until_ready("web").await));
        let lines = async || log(testbed, LogsRequest { target: target("job"), ..Default::default() }).await;
        eventually("the log has a line", async || !lines().await.is_empty()).await;
        assert!(testbed.is_builtin_open());
        testbed.stop_kubelet().await;
        testbed.signal(&job, Signal::SIGUSR1);
        eventually("it has ended", async || folder(testbed).join("containers").join(&job).join(&job).exists()).await;

        testbed.start_kubelet();
        assert_eq!(end_of(testbed, "job").await.exit_code, 42);
        let expected: String = (1..=20_000).map(|number| format!("{number}\n")).collect();
        assert!(lines().await == format!("up\n{expected}").as_bytes());
        assert_eq!(container_id(&testbed.until_ready("web").await), web);
        assert_eq!(testbed.shell("web", "a", "echo here").await, "here\n");
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_container_does_not_run_on_without_its_monitor() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.client.create(&once("job", "sleep 98761")).await.unwrap();
        let id = container_id(&testbed.until_ready("job").await);
        nix::sys::signal::kill(monitor(testbed, &id), Signal::SIGKILL).unwrap();
        let ended = end_of(testbed, "job").await;
        assert!(ended.exit_code == 255 && !ended.message.is_empty(), "{ended:?}");
        assert_eq!(sh("pgrep -f '^(/bin/sh -c )?sleep 98761'"), "");
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_huge_etc_hostname_does_not_reach_the_next_container() {
    in_variant(Variant::BUILTIN, async |testbed| {
        let mut web = pod("web", &[("a", "sleep 1000"), ("init", "busybox truncate -s 40M /etc/hostname")]);
        let spec = web.spec.as_mut().unwrap();
        spec.init_containers = spec.containers.split_off(1);
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        assert_eq!(testbed.shell("web", "a", "echo $HOSTNAME; head -c 100 /etc/hostname").await, "web\nweb\n");
    });
}

#[test]
fn pods_start_again_after_a_power_cut() {
    in_variant(Variant::BUILTIN, async |testbed| {
        for name in ["web", "damaged"] {
            testbed.client.create(&pod(name, &[("a", "sleep 1000")])).await.unwrap();
        }
        let before =
            [testbed.until_ready("web").await, testbed.until_ready("damaged").await].map(|pod| container_id(&pod));
        assert!(testbed.is_builtin_open());
        testbed.stop_kubelet().await;
        for id in &before {
            nix::sys::signal::kill(monitor(testbed, id), Signal::SIGKILL).unwrap();
            testbed.signal(id, Signal::SIGKILL);
        }
        let dir = folder(testbed).display().to_string();
        sh(&format!(
            "grep -o ' {dir}[^ ]*' /proc/mounts | xargs umount -l; : >{dir}/containers/{}/record.json",
            before[1]
        ));

        testbed.start_kubelet();
        for (name, before) in ["web", "damaged"].into_iter().zip(before) {
            let runs_again = |pod: &Pod| {
                let status = objects::pod::container_status(pod, "a");
                status.is_some_and(|it| it.ready && !it.container_id.ends_with(&before))
            };
            testbed.until_pod(name, "it runs again", runs_again).await;
        }
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_sandbox_has_a_process_only_if_its_containers_share_them() {
    in_variant(Variant::BUILTIN, async |testbed| {
        let mut shared = pod("shared", &[("a", "echo one >/dev/shm/a; exec sleep 1001"), ("b", "sleep 1000")]);
        let spec = shared.spec.as_mut().unwrap();
        let sysctls = vec![Sysctl { name: "kernel.shm_rmid_forced".into(), value: "1".into() }];
        (spec.share_process_namespace, spec.security_context) =
            (Some(true), Some(PodSecurityContext { sysctls, ..Default::default() }));
        for new in [shared, pod("plain", &[("a", "sleep 1000")])] {
            testbed.client.create(&new).await.unwrap();
            testbed.until_ready(&new.meta().name).await;
        }
        let seen =
            "cat /proc/1/comm /dev/shm/a /etc/hostname /proc/sys/kernel/shm_rmid_forced; ps | grep -c '[s]leep 1001'";
        testbed.until_shell_prints("shared", "b", seen, "pause\none\nshared\n1\n1\n").await;
        assert_eq!(fs::read_dir(folder(testbed).join("containers")).unwrap().count(), 4);
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_container_that_cannot_start_says_why() {
    in_variant(Variant::BUILTIN, async |testbed| {
        let mut job = once("job", "");
        first(&mut job).command = vec!["no-such-program".into()];
        testbed.client.create(&job).await.unwrap();
        let ended = end_of(testbed, "job").await;
        assert_eq!((ended.exit_code, ended.reason.as_str()), (128, "StartError"));
        assert!(ended.message.contains("no-such-program"), "{}", ended.message);
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_log_is_rotated_without_losing_a_line() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.stop_kubelet().await;
        let relist_interval = std::time::Duration::from_millis(100);
        testbed.start_kubelet_with(kubelet::Options { relist_interval, ..testbed.options() });
        let script = "busybox seq 250000; until test -e /tmp/go; do sleep 0.05; done; echo last; exit 1";
        testbed.client.create(&once("job", script)).await.unwrap();
        testbed.until_ready("job").await;
        let files = format!("ls {}/log/pods/*/a", testbed.dir().display());
        eventually("the log is rotated", async || sh(&files) == "0.log\n0.log.1\n").await;
        testbed.shell("job", "a", "touch /tmp/go").await;
        end_of(testbed, "job").await;
        let expected: String = (1..=250_000).map(|number| format!("{number}\n")).collect();
        let lines = log(testbed, LogsRequest { target: target("job"), ..Default::default() }).await;
        assert!(lines == format!("{expected}last\n").as_bytes(), "{} bytes", lines.len());
    });
}

#[test]
fn a_container_outlives_its_log_folder_and_a_client_that_does_not_read() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.stop_kubelet().await;
        let relist_interval = std::time::Duration::from_millis(100);
        testbed.start_kubelet_with(kubelet::Options { relist_interval, ..testbed.options() });
        let script = "until test -e /tmp/go; do sleep 0.05; done; head -c 5000000 /dev/zero; exit 3";
        testbed.client.create(&once("job", script)).await.unwrap();
        let id = container_id(&testbed.until_ready("job").await);
        let logs = testbed.dir().join("log/pods");
        fs::rename(&logs, logs.with_extension("gone")).unwrap();
        eventually("the log is back", async || sh(&format!("ls {}/*/a", logs.display())) == "0.log\n").await;
        let streams = kubelet::runtime::Streams { stdout: true, ..Default::default() };
        let _unread = testbed.runtime().await.attach(&id, &streams).await.unwrap();
        testbed.shell("job", "a", "touch /tmp/go").await;
        assert_eq!(end_of(testbed, "job").await.exit_code, 3);
    });
}

#[test]
fn a_volume_of_the_image_is_a_copy_that_no_link_of_the_pod_redirects() {
    in_variant(Variant::BUILTIN, async |testbed| {
        let root = testbed.dir().join("root");
        fs::create_dir_all(root.join("data/kept")).unwrap();
        fs::write(root.join("data/kept/file"), "of the image\n").unwrap();
        let of_node = testbed.dir().join("of-the-node");
        // crun 1.21 does not mount on a dangling link.
        fs::create_dir_all(root.join(of_node.strip_prefix("/").unwrap())).unwrap();
        let image = saved_image("volumes:1", &busybox(testbed.dir()), &json!({"Volumes": {"/data/kept": {}}}));
        testbed.runtime().await.load_images(futures::stream::iter([image.into()]).boxed()).await.unwrap();
        fs::create_dir(&of_node).unwrap();
        fs::write(of_node.join("file"), "of the node\n").unwrap();

        let mut web =
            pod("web", &[("a", "sleep 1000"), ("link", &format!("busybox ln -s {} /data/kept", of_node.display()))]);
        share(
            &mut web,
            "data",
            VolumeSource { empty_dir: Some(EmptyDirVolumeSource::default()), ..Default::default() },
            "/data",
        );
        let spec = web.spec.as_mut().unwrap();
        spec.init_containers.extend(spec.containers.pop());
        first(&mut web).image = "volumes:1".into();
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        assert_eq!(testbed.shell("web", "a", "cat /data/kept/file").await, "of the image\n");
        leaves_nothing(testbed).await;
    });
}

#[test]
fn a_container_does_not_notice_the_kubelets_umask() {
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("web").await;
        let modes = "umask; grep Umask /proc/1/status; busybox stat -c %a / /etc /etc/hostname /dev/shm";
        assert_eq!(testbed.shell("web", "a", modes).await, "0022\nUmask:\t0022\n755\n755\n644\n1777\n");
        assert_eq!(testbed.shell("web", "a", "busybox find /sys/fs/cgroup -type d ! -perm -555").await, "");
    });
}

/// crun would make the command's user its owner.
#[test]
fn exec_never_passes_the_nodes_null_device() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("web").await;
        let streams = "cat; busybox stat -L -c %F /proc/self/fd/0 /proc/self/fd/1 /proc/self/fd/2";
        assert_eq!(testbed.shell("web", "a", streams).await, "fifo\n".repeat(3));
    });
}

/// crun does not set it by itself.
#[test]
fn a_command_is_given_the_home_folder_of_its_user() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let id = container_id(&testbed.until_ready("web").await);
        let first = testbed.shell("web", "a", "busybox tr '\\0' '\\n' </proc/1/environ | grep ^HOME=").await;
        assert_eq!(testbed.shell("web", "a", "echo HOME=$HOME").await, first);
        let bundle = testbed.dir().join("kubelet/builtin/containers").join(id);
        let config = fs::read_to_string(bundle.join("config.json")).unwrap();
        assert!(config.contains("HOME="));
        // Versions up to 0.4 did not put it into the configuration.
        fs::write(bundle.join("config.json"), config.replace("HOME=", "OTHER=")).unwrap();
        fs::write(bundle.join("home"), "/srv").unwrap();
        assert_eq!(testbed.shell("web", "a", "echo $HOME").await, "/srv\n");
    });
}

/// A plain container, a confined one, a privileged one, and one in the node's namespaces.
fn compared_pods() -> Vec<Pod> {
    let mut pods = ["plain", "confined", "privileged", "host"].map(|name| pod(name, &[("a", "sleep 1000")]));
    let empty_dir = VolumeSource { empty_dir: Some(EmptyDirVolumeSource::default()), ..Default::default() };
    share(&mut pods[0], "data", empty_dir, "/data");
    let limits = quantities(&[("cpu", "100m"), ("memory", "64Mi")]);
    first(&mut pods[1]).resources = Some(ResourceRequirements { limits, ..Default::default() });
    first(&mut pods[1]).security_context = Some(SecurityContext {
        run_as_user: Some(101),
        run_as_group: Some(102),
        read_only_root_filesystem: Some(true),
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { drop: vec!["NET_RAW".into()], add: vec!["SYS_TIME".into()] }),
        seccomp_profile: Some(SeccompProfile { r#type: "RuntimeDefault".into(), ..Default::default() }),
        ..Default::default()
    });
    first(&mut pods[2]).security_context = Some(SecurityContext { privileged: Some(true), ..Default::default() });
    let host = pods[3].spec.as_mut().unwrap();
    (host.host_network, host.host_pid, host.host_ipc) = (true, true, true);
    pods.into()
}

/// A line for each thing that a configuration grants or forbids, without the paths and ids of its runtime.
fn facts(name: &str, config: &Value) -> Vec<String> {
    let items = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let (process, linux, mut facts) = (&config["process"], &config["linux"], Vec::new());
    let mut add = |what: &str, values: Vec<Value>| facts.extend(values.iter().map(|it| format!("{name} {what} {it}")));
    for key in ["args", "cwd", "oomScoreAdj", "rlimits"] {
        add(key, vec![process[key].clone()]);
    }
    add("user", ["uid", "gid", "additionalGids"].map(|key| json!([key, process["user"][key]])).into());
    add(
        "confined",
        vec![json!([
            process["noNewPrivileges"] == true,
            config["root"]["readonly"] == true,
            process["apparmorProfile"].is_string()
        ])],
    );
    // containerd leaves HOME to runc.
    add("env", items(&process["env"]).into_iter().filter(|it| !it.as_str().unwrap().starts_with("HOME=")).collect());
    for set in ["bounding", "effective", "permitted", "inheritable", "ambient"] {
        add(set, items(&process["capabilities"][set]));
    }
    for mount in items(&config["mounts"]) {
        add(
            "mount",
            items(&mount["options"]).iter().map(|it| json!([mount["destination"], mount["type"], it])).collect(),
        );
    }
    add("masked", items(&linux["maskedPaths"]));
    add("read-only", items(&linux["readonlyPaths"]));
    // containerd names the node's namespaces through the process of the sandbox.
    let is_own = |it: &&Value| name != "host" || it["path"].is_null();
    add(
        "namespace",
        items(&linux["namespaces"]).iter().filter(is_own).map(|it| json!([it["type"], it["path"].is_null()])).collect(),
    );
    add(
        "device",
        items(&linux["devices"]).iter().map(|it| json!([it["path"], it["type"], it["major"], it["minor"]])).collect(),
    );
    add(
        "device rule",
        items(&linux["resources"]["devices"]).iter().map(|it| json!([it["allow"], it["type"], it["access"]])).collect(),
    );
    for (part, key) in [("cpu", "shares"), ("cpu", "quota"), ("cpu", "period"), ("memory", "limit"), ("memory", "swap")]
    {
        add(key, vec![linux["resources"][part][key].clone()]);
    }
    add("seccomp", vec![json!([linux["seccomp"]["defaultAction"], linux["seccomp"]["architectures"]])]);
    for rule in items(&linux["seccomp"]["syscalls"]) {
        let conditions: Vec<Value> =
            items(&rule["args"]).iter().map(|it| json!([it["index"], it["op"], it["value"]])).collect();
        add(
            "call",
            items(&rule["names"])
                .iter()
                .map(|call| json!([call, rule["action"], rule["errnoRet"], conditions]))
                .collect(),
        );
    }
    facts
}

/// The seccomp profile is that of a current containerd, and Debian 12 has 1.6.
const CHANGED_SINCE_1_6: &str = "cachestat fchmodat2 futex_requeue futex_wait futex_wake getxattrat io_uring_enter \
    io_uring_register io_uring_setup listmount listxattrat lsm_get_self_attr lsm_list_modules lsm_set_self_attr \
    map_shadow_stack mseal name_to_handle_at process_vm_readv process_vm_writev removexattrat setxattrat socket statmount \
    uretprobe";

#[test]
fn containers_are_configured_as_under_containerd() {
    let [mut theirs, mut ours] = [BTreeSet::new(), BTreeSet::new()];
    let runs = [
        (Variant::CONTAINERD, "exec/io.containerd.runtime.v2.task/k8s.io", &mut theirs),
        (Variant::BUILTIN, "kubelet/builtin/containers", &mut ours),
    ];
    for (variant, bundles, found) in runs {
        in_variant(variant, async |testbed| {
            for pod in compared_pods() {
                testbed.client.create(&pod).await.unwrap();
                let id = container_id(&testbed.until_ready(&pod.meta().name).await);
                let config = fs::read(testbed.dir().join(bundles).join(id).join("config.json")).unwrap();
                found.extend(facts(&pod.meta().name, &serde_json::from_slice(&config).unwrap()));
            }
        });
    }
    let is_of_newer_version =
        |fact: &&String| CHANGED_SINCE_1_6.split_whitespace().any(|call| fact.contains(&format!("call [\"{call}\"")));
    // The OCI runtime puts a link there.
    let differences =
        theirs.symmetric_difference(&ours).filter(|fact| !is_of_newer_version(fact) && !fact.contains("/dev/ptmx"));
    let differences: Vec<_> =
        differences.map(|fact| format!("{} {fact}", if ours.contains(fact) { '+' } else { '-' })).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_pod_has_users_of_its_own_and_its_files_have_the_usual_owners() {
    in_variant(Variant::BUILTIN, async |testbed| {
        nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
        let kernel = sh("uname -r");
        if kernel.split('.').take(2).map(|number| number.parse::<u32>().unwrap()).lt([5, 19]) {
            return skips::skip("other-kernel", "user namespaces need Linux 5.19");
        }
        let of_node = testbed.dir().join("of-the-node");
        sh(&format!(
            "mkdir -p {0}/below && mount --bind {0}/below {0}/below && echo kept >{0}/file",
            of_node.display()
        ));
        let mut web = pod(
            "web",
            &[("a", "echo up >/dev/stdout && echo one >/dev/shm/a; httpd -f -p 80 -h /bin"), ("b", "sleep 1000")],
        );
        let image = Some(ImageVolumeSource { reference: IMAGE.into(), pull_policy: "Never".into() });
        share(&mut web, "tools", VolumeSource { image, ..Default::default() }, "/tools");
        share(&mut web, "data", host_path(&of_node), "/data");
        share(&mut web, "same", host_path(&of_node), "/read-only");
        let spec = web.spec.as_mut().unwrap();
        spec.containers[1].volume_mounts.last_mut().unwrap().read_only = true;
        spec.containers[1].tty = true;
        let sysctls = vec![Sysctl { name: "kernel.shm_rmid_forced".into(), value: "1".into() }];
        spec.security_context = Some(PodSecurityContext { sysctls, ..Default::default() });
        (spec.host_users, spec.share_process_namespace) = (Some(false), Some(true));
        testbed.client.create(&web).await.unwrap();
        let id = container_id(&testbed.until_ready("web").await);

        let pid = fs::read_to_string(folder(testbed).join("containers").join(&id).join("container.pid")).unwrap();
        let owner = fs::metadata(format!("/proc/{pid}")).unwrap().uid();
        assert!(owner >= 65_536 && owner.is_multiple_of(65_536), "{owner}");
        let owners = "touch /new /data/new; busybox stat -c %u / /new /bin/busybox /data/file /etc/hosts /etc/hostname";
        assert_eq!(testbed.shell("web", "b", owners).await, "0\n".repeat(6));
        assert_eq!(fs::metadata(of_node.join("new")).unwrap().uid(), 0);
        let seen = "cat /dev/shm/a /proc/1/comm /proc/sys/kernel/shm_rmid_forced /read-only/file; \
                    touch /read-only/file 2>/dev/null || /tools/bin/busybox hostname; wget -q -O /dev/null 127.0.0.1/sh && echo 80 >/dev/stdout";
        testbed.until_shell_prints("web", "b", seen, "one\npause\n1\nkept\nweb\n80\n").await;
        let node = testbed.api.get::<Node>("", "n1").unwrap().status.unwrap();
        assert!(node.runtime_handlers[0].features.unwrap().user_namespaces());
        assert_ne!(fs::metadata("/dev/null").unwrap().uid(), owner);

        leaves_nothing(testbed).await;
        assert_eq!(sh(&format!("grep {id} /proc/mounts; ls -d /run/forestay-users/{id}")), "");
        assert_eq!(sh(&format!("cd {}; umount below && cat file", of_node.display())), "kept\n");
    });
}

#[test]
fn the_hooks_of_a_cdi_device_run() {
    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.stop_kubelet().await;
        let (kind, noted) = (format!("forestay.test/hooks-{}", std::process::id()), testbed.dir().join("noted"));
        let hook = |stage: &str| {
            let script = format!("echo {stage} $WORD >>{}", noted.display());
            json!({"hookName": stage, "path": "/bin/sh", "args": ["sh", "-c", script], "env": ["WORD=ran"]})
        };
        let edits = json!({"hooks": [hook("createContainer"), hook("createRuntime")]});
        fs::create_dir_all("/var/run/cdi").unwrap();
        let file = tempfile::Builder::new().suffix(".json").tempfile_in("/var/run/cdi").unwrap();
        fs::write(&file, json!({"kind": kind, "devices": [{"name": "a", "containerEdits": edits}]}).to_string())
            .unwrap();

        let (runtime, root) = (testbed.runtime().await, testbed.options().cgroup_root);
        let cgroup_parent = if testbed.has_slices() { format!("{root}-pod.slice") } else { format!("/{root}/pod") };
        let sandbox = SandboxConfig { hostname: "web".into(), ..Default::default() };
        let config = ContainerConfig {
            name: "a".into(),
            sandbox_id: runtime.start_sandbox(&sandbox).await.unwrap().id,
            image_id: runtime.image(IMAGE).await.unwrap().unwrap().id,
            command: vec!["true".into()],
            cdi_devices: vec![format!("{kind}=a")],
            cgroup_parent,
            ..Default::default()
        };
        runtime.start_container(&runtime.create_container(&config).await.unwrap()).await.unwrap();
        assert_eq!(fs::read_to_string(noted).unwrap(), "createRuntime ran\ncreateContainer ran\n");
    });
}

#[test]
fn images_are_found_in_docker_but_for_those_that_the_kubelet_has_pulled_there() {
    in_variant(Variant::DOCKER, async |testbed| {
        testbed.stop_kubelet().await;
        let (docker, layer) = (testbed.runtime().await, busybox(testbed.dir()));
        let build = async |name: &str, word: &str| {
            let image = saved_image(name, &layer, &json!({"Env": [format!("WORD={word}")]}));
            docker.load_images(futures::stream::iter([image.into()]).boxed()).await.unwrap();
            docker.image(name).await.unwrap().unwrap().id
        };
        let (options, records) = (testbed.options(), json!({"images": {build("private:1", "secret").await: {}}}));
        fs::create_dir_all(options.root_dir.join("images")).unwrap();
        fs::write(options.root_dir.join("images/pulled.json"), records.to_string()).unwrap();
        let RuntimeChoice::Docker { socket } = options.runtime.clone() else { panic!("this variant has Docker") };
        let runtime = RuntimeChoice::Builtin(Settings { docker_socket: Some(socket), ..Default::default() });
        let options = kubelet::Options { runtime, ..options };
        let with_image = |name: &str, image: &str| {
            let mut new = pod(name, &[("a", "sleep 1000")]);
            (first(&mut new).image, first(&mut new).image_pull_policy) = (image.into(), "Never".into());
            new
        };
        // The second kubelet finds the records where the first has put them.
        for word in ["first", "second"] {
            testbed.start_kubelet_with(options.clone());
            build("built:1", word).await;
            testbed.client.create(&with_image(word, "built:1")).await.unwrap();
            let bundle = folder(testbed).join("containers").join(container_id(&testbed.until_ready(word).await));
            assert!(fs::read_to_string(bundle.join("config.json")).unwrap().contains(&format!("WORD={word}")));
            testbed.client.create(&with_image("private", "private:1")).await.unwrap();
            testbed.until_pod("private", "it has no image", |pod| waits_for(pod).contains("ErrImageNeverPull")).await;
            leaves_nothing(testbed).await;
            testbed.stop_kubelet().await;
        }
        assert_eq!(kubelet::remembered_runtime(&options.root_dir).unwrap().0, kubelet::RuntimeKind::Builtin);
        let store = options.open_builtin(options.pod_network, &options.cni).await.unwrap();
        let names: Vec<_> = store.images().await.unwrap().into_iter().map(|it| (it.names.len(), it.is_copy)).collect();
        assert_eq!(names, [(0, true), (1, true)], "the collector may remove both");

        testbed.start_kubelet();
        let is_back = || sh(&format!("cat {}/images/pulled.json", options.root_dir.display())).contains("sha256:");
        eventually("Docker has its records again", async || is_back()).await;
    });
}

#[test]
fn pod_start_stays_within_its_budgets() {
    use tokio::io::{AsyncBufReadExt, BufReader};

    in_variant(Variant::BUILTIN, async |testbed| {
        testbed.client.create(&pod("first", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("first").await;
        let log = tempfile::NamedTempFile::new().unwrap();
        // It detaches from other programs, whose calls depend on their version.
        let mut strace = tokio::process::Command::new("strace");
        strace.args(["-f", "-b", "execve", "-s", "300", "-e", "trace=openat,mount,execve", "-o"]).arg(log.path());
        strace.args(["-p", &std::process::id().to_string()]).stderr(std::process::Stdio::piped()).kill_on_drop(true);
        let mut strace = strace.spawn().unwrap();
        let mut messages = BufReader::new(strace.stderr.take().unwrap()).lines();
        let attached = messages.next_line().await.unwrap().unwrap();
        assert!(attached.contains("attached"), "{attached}");

        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let id = container_id(&testbed.until_ready("web").await);
        nix::sys::signal::kill(Pid::from_raw(strace.id().unwrap().cast_signed()), Signal::SIGTERM).unwrap();
        strace.wait().await.unwrap();
        let events = || testbed.api.writes().iter().filter(|write| write.contains("events default/web.")).count();
        eventually("the Events are written", async || events() >= 3).await;

        let (calls, options) = (fs::read_to_string(log.path()).unwrap(), testbed.options());
        // The periodic measurements of usage are not part of the start.
        let is_usage = |line: &str| [".stat", ".usage", ".current", "/blkio."].iter().any(|file| line.contains(file));
        let count = |call: &str, argument: &str| {
            let lines = calls.lines().filter(|line| line.contains(call) && line.contains(argument) && !is_usage(line));
            u64::try_from(lines.count()).unwrap()
        };
        budgets::check(&[
            ("kubelet.pod_start.cgroup_opens", count("\"/sys/fs/cgroup/", &options.cgroup_root)),
            ("kubelet.pod_start.programs", count("execve(", &id)),
            ("kubelet.pod_start.mounts", count("mount(", &options.root_dir.to_string_lossy())),
            ("kubelet.pod_start.events", u64::try_from(events()).unwrap()),
        ]);
    });
}
