//! What holds on every runtime and in every pod network.

use std::fs;

use eventually::eventually;
use futures::{StreamExt, stream};
use kubelet::runtime::{Error, Output, Session, Streams};
use proto::{
    Kind,
    forestay::node::v1::{
        Container as Target, LogsRequest, PortForwardRequest, StatsRequest, StreamRequest, StreamStart,
        stream_request::Input,
    },
    k8s::{
        core::v1::{
            Capabilities, ContainerPort, EnvVar, EnvVarSource, ImageVolumeSource, ObjectFieldSelector, Pod,
            ResourceRequirements, SeccompProfile, SecurityContext, VolumeSource,
        },
        meta::v1::DeleteOptions,
    },
};
use tokio::io::AsyncWriteExt;

use crate::{
    builders::{first, phase, quantities, share},
    cpus::a_guaranteed_container_has_its_cpu_for_itself,
    deletion::deleted_pod_keeps_its_logs_and_final_status,
    faults::faults_neither_repeat_nor_skip_containers,
    registry,
    testbed::{self, IMAGE, Testbed, container_id, is_node_ready, pod, saved_image, sh},
};

/// Makes a test of each function for each variant. Networks differ only for the first.
macro_rules! contract {
    ($($variant:ident: $constant:ident [$($test:ident),*];)*) => {
        $(mod $variant {
            $(#[test]
            fn $test() {
                crate::testbed::in_variant(crate::testbed::Variant::$constant, super::$test);
            })*
        })*
    };
}

contract! {
    docker: DOCKER [
        a_pod_has_its_network_through_restarts_and_leaves_nothing, commands_have_input_a_terminal_and_an_exit_code,
        a_container_is_confined_and_limited, images_are_loaded_pulled_mounted_and_kept_while_in_use,
        a_guaranteed_container_has_its_cpu_for_itself, deleted_pod_keeps_its_logs_and_final_status,
        faults_neither_repeat_nor_skip_containers
    ];
    containerd: CONTAINERD [
        a_pod_has_its_network_through_restarts_and_leaves_nothing, commands_have_input_a_terminal_and_an_exit_code,
        a_container_is_confined_and_limited, images_are_loaded_pulled_mounted_and_kept_while_in_use,
        a_guaranteed_container_has_its_cpu_for_itself, deleted_pod_keeps_its_logs_and_final_status,
        faults_neither_repeat_nor_skip_containers
    ];
    builtin: BUILTIN [
        a_pod_has_its_network_through_restarts_and_leaves_nothing, commands_have_input_a_terminal_and_an_exit_code,
        a_container_is_confined_and_limited, images_are_loaded_pulled_mounted_and_kept_while_in_use,
        a_guaranteed_container_has_its_cpu_for_itself, deleted_pod_keeps_its_logs_and_final_status,
        faults_neither_repeat_nor_skip_containers
    ];
    builtin_with_plugins: BUILTIN_WITH_PLUGINS [a_pod_has_its_network_through_restarts_and_leaves_nothing];
    docker_with_plugins: DOCKER_WITH_PLUGINS [a_pod_has_its_network_through_restarts_and_leaves_nothing];
    containerd_with_plugins: CONTAINERD_WITH_PLUGINS [a_pod_has_its_network_through_restarts_and_leaves_nothing];
}

pub fn target(pod: &str) -> Option<Target> {
    Some(Target { namespace: "default".into(), pod: pod.into(), ..Default::default() })
}

pub async fn log(testbed: &Testbed, request: LogsRequest) -> Vec<u8> {
    let log = testbed.node().await.logs(request).await.unwrap().into_inner();
    log.map(|part| part.unwrap().chunk).collect::<Vec<_>>().await.concat()
}

async fn a_pod_has_its_network_through_restarts_and_leaves_nothing(testbed: &Testbed) {
    let script =
        "echo at $IP; mkdir /www; echo here > /www/index.html; httpd -p 127.0.0.1:81 -h /www; httpd -f -p 80 -h /www";
    let mut web = pod("web", &[("a", script)]);
    let field = ObjectFieldSelector { field_path: "status.podIP".into(), ..Default::default() };
    let value_from = Some(EnvVarSource { field_ref: Some(field), ..Default::default() });
    first(&mut web).env = vec![EnvVar { name: "IP".into(), value_from, ..Default::default() }];
    first(&mut web).ports = vec![ContainerPort { container_port: 80, host_port: 8099, ..Default::default() }];
    let mut job = pod("job", &[("a", "true")]);
    job.spec.as_mut().unwrap().restart_policy = "Never".into();
    for new in [web, job, pod("client", &[("a", "sleep 1000")])] {
        testbed.client.create(&new).await.unwrap();
    }
    let answers = async |restarts| {
        let has_restarted =
            |pod: &Pod| objects::pod::container_status(pod, "a").is_some_and(|it| it.restart_count == restarts);
        testbed.until_pod("web", "the container is restarted", has_restarted).await;
        let ip = testbed.until_ready("web").await.status.unwrap().pod_ip;
        testbed.until_shell_prints("client", "a", &format!("wget -q -O - http://{ip}/"), "here").await;
        assert!(testbed.get("192.0.2.10:8099").await.contains("here"));
        assert!(testbed.shell("web", "a", "cat /etc/hosts").await.contains(&format!("{ip}\tweb\n")));
        ip
    };
    testbed.until_ready("client").await;
    let first_ip = answers(0).await;
    assert!(first_ip.starts_with("10.244.9."), "{first_ip}");

    let payload = b"GET / HTTP/1.0\r\n\r\n".to_vec().into();
    let request = PortForwardRequest { target: target("web"), port: 81, payload, close: true, ..Default::default() };
    let forwarded = testbed.node().await.port_forward(stream::iter([request])).await;
    let answer = forwarded.unwrap().into_inner().map(|part| part.unwrap().payload).collect::<Vec<_>>().await.concat();
    assert!(answer.ends_with(b"here\n"));

    testbed.restart_kubelet().await;
    assert_eq!(answers(0).await, first_ip);
    let uid = testbed.until_ready("web").await.meta().uid.clone();
    let sandbox = testbed.runtime().await.pod(&uid).await.unwrap().sandboxes.remove(0).id;
    if testbed.variant.is_builtin {
        // It has no process to kill. A running kubelet could restart the container in the half-stopped sandbox.
        testbed.stop_kubelet().await;
        testbed.runtime().await.stop_sandbox(&sandbox).await.unwrap();
        testbed.start_kubelet();
    } else {
        testbed.kill(&sandbox);
    }
    answers(1).await;
    let previous = log(testbed, LogsRequest { target: target("web"), previous: true, ..Default::default() }).await;
    assert_eq!(String::from_utf8(previous).unwrap(), format!("at {first_ip}\n"));

    let job = testbed.until_pod("job", "it has ended", |pod| phase(pod) == "Succeeded").await;
    assert!(job.status.unwrap().pod_ip.starts_with("10.244.9."));
    if testbed.variant.has_plugins {
        eventually("only the running sandboxes have an address", async || testbed.leases().len() == 2).await;
    }
    for name in ["web", "job", "client"] {
        testbed.client.delete::<Pod>("default", name, DeleteOptions::default()).await.unwrap();
    }
    testbed.until_api("the pods are gone", |api| api.list::<Pod>().is_empty()).await;
    assert_eq!((testbed.runtime().await.pods().await.unwrap(), testbed.leases()), (vec![], vec![]));
    assert_eq!(sh("nft list ruleset | grep 8099; iptables-save | grep 8099"), "");
    // The kernel removes the interface of a killed sandbox a moment after its namespace.
    eventually("no interface is left", async || sh("ip -o link show type veth").is_empty()).await;
}

/// The output, the errors and the exit code.
async fn finish(mut session: Session) -> (Vec<u8>, Vec<u8>, i32) {
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    while let Some(chunk) = session.output.next().await {
        match chunk.unwrap() {
            Output::Stdout(bytes) => stdout.extend(bytes),
            Output::Stderr(bytes) => stderr.extend(bytes),
        }
    }
    (stdout, stderr, session.control.exit_code().await.unwrap())
}

async fn input_is_delivered_without_a_reader_of_the_output(testbed: &Testbed) {
    // The input is one message that is larger than a pipe. Once its first line is read, the kubelet has all of it.
    let exec = async |script: &str, stdout| {
        let command = ["/bin/sh", "-c", script].map(str::to_owned).into();
        let start = StreamStart { target: target("web"), command, stdin: true, stdout, ..Default::default() };
        let inputs = [Input::Start(start), Input::Stdin(vec![b'\n'; 300_000].into())];
        let requests = stream::iter(inputs.map(|input| StreamRequest { input: Some(input) }));
        testbed.node().await.exec(requests).await.unwrap().into_inner().message().await.unwrap();
    };
    // The client disconnects at the first output. `true` keeps the shell's stdout open: containerd ends the input with it.
    exec("read line; busybox head -c 3000000 /dev/zero; busybox wc -c >/noisy; true", true).await;
    testbed.until_shell_prints("web", "a", "cat /noisy", "299999").await;
    exec("busybox wc -c >/silent; true", false).await;
    testbed.until_shell_prints("web", "a", "cat /silent", "300000").await;
}

async fn commands_have_input_a_terminal_and_an_exit_code(testbed: &Testbed) {
    let mut web = pod(
        "web",
        &[("a", "while read line && [ $line = ping ]; do echo pong; done; echo got $line; printf 'caf\\351\\0\\n'")],
    );
    (first(&mut web).stdin, web.spec.as_mut().unwrap().restart_policy) = (true, "Never".into());
    testbed.client.create(&web).await.unwrap();
    let (id, runtime) = (container_id(&testbed.until_ready("web").await), testbed.runtime().await);
    let shell = |script: &str| ["/bin/sh", "-c", script].map(str::to_owned);
    let piped = Streams { stdin: true, stdout: true, stderr: true, tty: false };

    let mut session = runtime.exec(&id, &shell("cat; echo ended >&2; exit 7"), &piped).await.unwrap();
    let (mut input, sent) = (session.input.take().unwrap(), Vec::from_iter((0..=255).cycle().take(3_000_000)));
    let send = async {
        input.write_all(&sent).await.unwrap();
        input.shutdown().await.unwrap();
    };
    let ((), (stdout, stderr, code)) = tokio::join!(send, finish(session));
    assert_eq!((stdout.len(), stdout == sent, &stderr[..], code), (sent.len(), true, &b"ended\n"[..], 7));

    let script = "echo up; until [ \"$(busybox stty size 2>&1)\" = '30 100' ]; do sleep 0.05; done; echo sized";
    let mut session = runtime.exec(&id, &shell(script), &Streams { tty: true, ..piped }).await.unwrap();
    session.output.next().await.unwrap().unwrap();
    session.control.resize(100, 30).await.unwrap();
    assert!(finish(session).await.0.ends_with(b"sized\r\n"));

    input_is_delivered_without_a_reader_of_the_output(testbed).await;

    let late = runtime.exec_wait(&id, &shell("sleep 777; true"), std::time::Duration::from_secs(1)).await;
    assert!(matches!(late, Err(Error::Timeout { .. })), "{late:?}");

    let followed = log(testbed, LogsRequest { target: target("web"), follow: true, ..Default::default() });
    let attached = async {
        // Containerd drops what is left of the output if the errors end first.
        let mut session = runtime.attach(&id, &Streams { stderr: false, ..piped }).await.unwrap();
        let mut input = session.input.take().unwrap();
        // Containerd connects the input before the output.
        input.write_all(b"ping\n").await.unwrap();
        while tokio::time::timeout(std::time::Duration::from_millis(200), session.output.next()).await.is_err() {
            input.write_all(b"ping\n").await.unwrap();
        }
        input.write_all(b"this\n").await.unwrap();
        finish(session).await.0
    };
    for output in <[Vec<u8>; 2]>::from(tokio::join!(followed, attached)) {
        assert!(output.ends_with(b"got this\ncaf\xe9\0\n"), "{}", output.escape_ascii());
    }
}

async fn a_container_is_confined_and_limited(testbed: &Testbed) {
    let mut web = pod("web", &[("a", "while true; do :; done"), ("root", "sleep 1000")]);
    first(&mut web).security_context = Some(SecurityContext {
        run_as_user: Some(101),
        run_as_group: Some(102),
        read_only_root_filesystem: Some(true),
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { drop: vec!["ALL".into()], add: vec!["CHOWN".into()] }),
        seccomp_profile: Some(SeccompProfile { r#type: "RuntimeDefault".into(), ..Default::default() }),
        ..Default::default()
    });
    let limits = quantities(&[("cpu", "100m"), ("memory", "64Mi")]);
    first(&mut web).resources = Some(ResourceRequirements { limits, ..Default::default() });
    // Runtimes may miss a kill that coincides with the start or the exit.
    let mut glutton = pod("glutton", &[("a", "sleep 1; tail /dev/zero; sleep 1; exit 137")]);
    glutton.spec.as_mut().unwrap().restart_policy = "Never".into();
    first(&mut glutton).resources =
        Some(ResourceRequirements { limits: quantities(&[("memory", "16Mi")]), ..Default::default() });
    testbed.client.create(&web).await.unwrap();
    testbed.client.create(&glutton).await.unwrap();
    let id = container_id(&testbed.until_ready("web").await);

    let status = "grep -E '^(Uid|Gid|CapBnd|NoNewPrivs|Seccomp):' /proc/1/status | busybox cut -f 2; touch /tmp/a 2>&1";
    assert_eq!(
        testbed.shell("web", "a", status).await,
        "101\n102\n0000000000000001\n1\n2\ntouch: /tmp/a: Read-only file system\n"
    );
    assert_eq!(testbed.shell("web", "a", "grep -c ' /etc/resolv.conf [a-z0-9]* ro,' /proc/mounts").await, "1\n");
    let protected = "grep -cE ' /sys/firmware tmpfs | /proc/sys proc ro' /proc/mounts; ps | grep -c '[w]hile true'";
    assert_eq!(testbed.shell("web", "root", protected).await, "2\n0\n");

    let stats = testbed.node().await.stats(StatsRequest::default()).await.unwrap().into_inner();
    let used = stats.pods.iter().find(|pod| pod.name == "web").unwrap().r#use.unwrap();
    assert!(used.cpu_nanocores > 0 && used.memory_bytes > 0, "{used:?}");
    let total = testbed.runtime().await.stats(&id).await.unwrap();
    assert!(total.throttling.periods > 0 && total.threads == 1, "{total:?}");

    let glutton = testbed.until_pod("glutton", "it is killed", |pod| phase(pod) == "Failed").await;
    let ended = glutton.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap();
    assert_eq!((ended.exit_code, ended.reason.as_str()), (137, "OOMKilled"));
}

async fn images_are_loaded_pulled_mounted_and_kept_while_in_use(testbed: &Testbed) {
    let (runtime, layer, address) =
        (testbed.runtime().await, testbed::busybox(testbed.dir()), registry::free_address());
    let archive = saved_image("example.test/loaded:1", &layer, &serde_json::json!({"User": "7:8"}));
    let names = runtime.load_images(stream::iter([archive.into()]).boxed()).await.unwrap();
    assert_eq!(names, ["example.test/loaded:1"]);
    assert!(runtime.load_images(stream::iter([vec![7; 2000].into()]).boxed()).await.is_err());
    let _registry = registry::serve(&address, layer).await;

    let mut web = pod("web", &[("a", "sleep 1000"), ("b", "sleep 1000")]);
    let image = Some(ImageVolumeSource { reference: IMAGE.into(), pull_policy: "Never".into() });
    share(&mut web, "tools", VolumeSource { image, ..Default::default() }, "/tools");
    first(&mut web).image.clone_from(&names[0]);
    let pulled = &mut web.spec.as_mut().unwrap().containers[1];
    (pulled.image, pulled.image_pull_policy) = (format!("{address}/web:1"), "Always".into());
    testbed.client.create(&web).await.unwrap();
    let statuses = testbed.until_ready("web").await.status.unwrap().container_statuses;
    assert!(statuses[1].image_id.contains(&format!("{address}/web@sha256:")), "{}", statuses[1].image_id);
    assert_eq!(testbed.shell("web", "a", "/tools/bin/busybox id").await, "uid=7 gid=8 groups=8\n");
    for used in [&names[0], IMAGE] {
        assert!(matches!(runtime.delete_image(used).await, Err(Error::Conflict(_))), "{used}");
    }

    testbed.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    testbed.until_gone("web").await;
    runtime.delete_image(&names[0]).await.unwrap();
    assert_eq!(runtime.image(&names[0]).await.unwrap(), None);
    assert!(fs::read_dir(testbed.options().root_dir.join("pods")).unwrap().next().is_none());
    assert!(is_node_ready(&testbed.api));
}
