//! Containers: starts, restarts, resources, images.

use eventually::eventually;
use kubelet::{
    Options,
    image::credential_provider::CredentialProviders,
    runtime::{Runtime, docker::Docker},
};
use prost::Message;
use proto::{
    Kind, codec,
    k8s::{
        core::v1::{
            EmptyDirVolumeSource, EnvVar, EnvVarSource, EphemeralContainer, EphemeralContainerCommon, Event,
            FileKeySelector, ImageVolumeSource, LocalObjectReference, Pod, PodSecurityContext, Probe,
            ResourceRequirements, SeccompProfile, Secret, SecretVolumeSource, VolumeMount, VolumeSource,
        },
        node::v1::RuntimeClass,
    },
};

use crate::{
    builders::{exec, first, host_path, phase, probe, quantities, share, waits_for},
    registry,
    testbed::{self, IMAGE, Testbed, in_testbed, pod, sh},
};

#[test]
fn two_containers_share_an_empty_dir_and_localhost() {
    in_testbed(async |testbed: &Testbed| {
        let mut both = pod(
            "both",
            &[
                (
                    "writer",
                    "mkdir -p /shared/www && echo hello from $POD > /shared/www/index.html && httpd -f -p 8080 -h /shared/www",
                ),
                (
                    "reader",
                    "while true; do wget -q -O /shared/answer http://127.0.0.1:8080/ && sleep 1000; sleep 0.05; done",
                ),
            ],
        );
        share(
            &mut both,
            "shared",
            VolumeSource { empty_dir: Some(EmptyDirVolumeSource::default()), ..Default::default() },
            "/shared",
        );
        testbed.client.create(&both).await.unwrap();
        let both = testbed.until_ready("both").await;
        testbed.until_shell_prints("both", "reader", "cat /shared/answer", "hello from").await;
        // The node can reach the pod, too.
        let ip = both.status.unwrap().pod_ip;
        assert!(testbed.get(&format!("{ip}:8080")).await.contains("hello from"));
    });
}

#[test]
fn the_status_has_the_user_and_the_stop_signal_that_a_container_was_started_with() {
    in_testbed(async |testbed: &Testbed| {
        let accounts = "echo web:x:101:102::/: > /etc/passwd; echo logs:x:7:web > /etc/group";
        testbed.docker(&["run", "--name=accounts", "--network=none", IMAGE, "/bin/sh", "-c", accounts]);
        testbed.docker(&["commit", "--change=USER web", "accounts", "accounts:1"]);
        let mut web = pod("web", &[("a", "sleep 1000"), ("b", "sleep 1000")]);
        let spec = web.spec.as_mut().unwrap();
        spec.security_context = Some(PodSecurityContext { fs_group: Some(2000), ..Default::default() });
        spec.containers[0].image = "accounts:1".into();
        spec.containers[0].lifecycle.get_or_insert_default().stop_signal = Some("SIGKILL".into());
        testbed.client.create(&web).await.unwrap();
        let statuses = testbed.until_ready("web").await.status.unwrap().container_statuses;
        let expected = [("101\n102 7 2000\n", Some("SIGKILL")), ("0\n0 2000\n", None)];
        for (status, (ids, signal)) in statuses.into_iter().zip(expected) {
            assert_eq!(testbed.shell("web", &status.name, "busybox id -u; busybox id -G").await, ids);
            let user = status.user.unwrap().linux.unwrap();
            let groups: Vec<String> = user.supplemental_groups.iter().map(ToString::to_string).collect();
            assert_eq!(format!("{}\n{}\n", user.uid, groups.join(" ")), ids);
            assert_eq!((user.gid, status.stop_signal.as_deref()), (user.supplemental_groups[0], signal));
        }
    });
}

/// The API server's tests see to it that the list has every field of a pod.
#[test]
fn pods_with_fields_that_nodes_refuse_do_not_start_and_are_told_which() {
    const FIELDS: &str = include_str!("../../../apiserver/kinds/src/kind/pod/fields.tsv");
    in_testbed(async |testbed: &Testbed| {
        let rows = FIELDS.lines().map(|line| line.split('\t').collect::<Vec<_>>());
        let refused: Vec<_> = rows.filter(|row| row[2] == "refused by nodes").map(|row| (row[1], row[3])).collect();
        assert!(!refused.is_empty());
        let message = codec::schema().message("k8s.api.core.v1.PodSpec").unwrap();
        for (field, example) in &refused {
            let mut refused = pod(&field.to_lowercase(), &[("a", "sleep 1000")]);
            let example = codec::value_to_proto(message, &serde_json::from_str(example).unwrap()).unwrap();
            let spec = refused.spec.as_mut().unwrap();
            spec.merge(example.bytes.as_slice()).unwrap();
            // A volume that no container mounts is left alone.
            for volume in &spec.volumes {
                let (name, mount_path) = (volume.name.clone(), format!("/{}", volume.name));
                spec.containers[0].volume_mounts.push(VolumeMount { name, mount_path, ..Default::default() });
            }
            testbed.client.create(&refused).await.unwrap();
        }
        for (field, _) in refused {
            let name = field.to_lowercase();
            let is_about = |event: &Event| event.involved_object.as_ref().is_some_and(|pod| pod.name == name);
            let says = |event: &Event| is_about(event) && event.r#type == "Warning" && event.message.contains(field);
            testbed.until_api(field, |api| api.list::<Event>().iter().any(says)).await;
        }
        assert_eq!(testbed.docker(&["ps", "--all", "--quiet", "--filter=name=k8s_a_"]).trim(), "");
    });
}

#[test]
fn variables_come_from_a_file_that_an_init_container_wrote() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("init", "echo \"HOST='db 1'\" > /config/web.env"), ("a", "sleep 1000"), ("b", "")]);
        let empty_dir = VolumeSource { empty_dir: Some(EmptyDirVolumeSource::default()), ..Default::default() };
        share(&mut web, "config", empty_dir, "/config");
        let from_file = |key: &str, optional| {
            let (volume_name, path) = ("config".into(), "web.env".into());
            let selector = FileKeySelector { volume_name, path, key: key.into(), optional: Some(optional) };
            let source = EnvVarSource { file_key_ref: Some(selector), ..Default::default() };
            EnvVar { name: key.into(), value_from: Some(source), ..Default::default() }
        };
        let spec = web.spec.as_mut().unwrap();
        spec.init_containers = vec![spec.containers.remove(0)];
        spec.containers[0].env = vec![from_file("HOST", false), from_file("PORT", true)];
        spec.containers[1].env = vec![from_file("PORT", false)];
        testbed.client.create(&web).await.unwrap();
        testbed.until_event("Failed", "environment variable key \"PORT\" not found in file \"web.env\"").await;
        let runs =
            |pod: &Pod| pod.status.iter().flat_map(|status| &status.container_statuses).any(|status| status.ready);
        testbed.until_pod("web", "the first container runs", runs).await;
        assert_eq!(testbed.shell("web", "a", "echo \"$HOST/${PORT-none}\"").await, "db 1/none\n");
    });
}

#[test]
fn a_killed_container_is_restarted_and_counted() {
    in_testbed(async |testbed: &Testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let before = testbed.until_ready("web").await.status.unwrap().container_statuses[0].container_id.clone();
        testbed.docker(&["kill", before.strip_prefix("docker://").unwrap()]);
        let after = testbed
            .until_pod("web", "the container is restarted", |pod| {
                let status = &pod.status.as_ref().unwrap().container_statuses[0];
                status.restart_count == 1 && status.ready
            })
            .await;
        let status = &after.status.unwrap().container_statuses[0];
        assert_ne!(status.container_id, before);
        let last = status.last_state.clone().unwrap().terminated.unwrap();
        assert_eq!((last.exit_code, last.reason.as_str()), (137, "Error"));
    });
}

#[test]
fn a_lost_sandbox_is_replaced_under_the_same_address() {
    in_testbed(async |testbed: &Testbed| {
        let script = "mkdir /www; echo here > /www/index.html; httpd -f -p 80 -h /www";
        testbed.client.create(&pod("web", &[("a", script)])).await.unwrap();
        let before = testbed.until_ready("web").await.status.unwrap();
        let sandbox = testbed.docker(&["ps", "-q", "--filter", "label=io.kubernetes.docker.type=podsandbox"]);
        testbed.docker(&["kill", sandbox.trim()]);
        let after = testbed
            .until_pod("web", "the pod runs again", |pod| {
                let status = &pod.status.as_ref().unwrap().container_statuses[0];
                status.restart_count == 1 && status.ready
            })
            .await;
        assert_eq!(after.status.unwrap().pod_ip, before.pod_ip);
        assert!(testbed.get(&format!("{}:80", before.pod_ip)).await.contains("here"));
    });
}

#[test]
fn containers_get_secrets_and_environment_and_report_their_exit() {
    in_testbed(async |testbed: &Testbed| {
        let mut secret = proto::k8s::core::v1::Secret {
            data: [("password".to_owned(), b"hunter2".to_vec())].into(),
            ..Default::default()
        };
        secret.meta_mut().name = "login".into();
        secret.meta_mut().namespace = "default".into();
        testbed.client.create(&secret).await.unwrap();
        let mut job =
            pod("job", &[("a", "cat /login/password; echo; echo $POD; echo failed > /dev/termination-log; exit 3")]);
        let source = SecretVolumeSource { secret_name: "login".into(), ..Default::default() };
        share(&mut job, "login", VolumeSource { secret: Some(source), ..Default::default() }, "/login");
        job.spec.as_mut().unwrap().restart_policy = "Never".into();
        testbed.client.create(&job).await.unwrap();
        let job = testbed
            .until_pod("job", "the job ends", |pod| pod.status.as_ref().is_some_and(|s| s.phase == "Failed"))
            .await;
        let ended = job.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap();
        assert_eq!((ended.exit_code, ended.reason.as_str(), ended.message.as_str()), (3, "Error", "failed\n"));
        let id = ended.container_id.strip_prefix("docker://").unwrap().to_owned();
        assert_eq!(testbed.docker(&["logs", &id]), "hunter2\njob\n");
    });
}

#[test]
fn requests_and_limits_set_cgroups_and_an_oom_kill_is_reported() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000")]);
        first(&mut web).resources = Some(ResourceRequirements {
            requests: quantities(&[("cpu", "250m"), ("memory", "32Mi")]),
            limits: quantities(&[("cpu", "500m"), ("memory", "64Mi")]),
            ..Default::default()
        });
        testbed.client.create(&web).await.unwrap();
        testbed.client.create(&pod("free", &[("a", "sleep 1000")])).await.unwrap();
        let web = testbed.until_ready("web").await;
        testbed.until_ready("free").await;
        let id = web.status.as_ref().unwrap().container_statuses[0].container_id.trim_start_matches("docker://");
        let of_pod = format!("burstable/pod{}", web.meta().uid);
        let cpu = |path: &str| testbed.cgroup(path, "cpu", "cpu.shares", "cpu.weight");
        let check = || {
            for cgroup in [of_pod.clone(), format!("{of_pod}/{id}")] {
                // Since 1.3.2, runc converts 256 shares to a weight of 35.
                assert!(["256", "10", "35"].contains(&cpu(&cgroup).as_str()), "{cgroup} {}", cpu(&cgroup));
                let quota = testbed.cgroup(&cgroup, "cpu", "cpu.cfs_quota_us", "cpu.max");
                assert!(["50000", "50000 100000"].contains(&quota.as_str()), "{cgroup} {quota}");
                let memory = testbed.cgroup(&cgroup, "memory", "memory.limit_in_bytes", "memory.max");
                assert_eq!(memory, (64 << 20).to_string(), "{cgroup}");
            }
            assert!(["256", "10"].contains(&cpu("burstable").as_str()), "{}", cpu("burstable"));
            assert!(["2", "1"].contains(&cpu("besteffort").as_str()), "{}", cpu("besteffort"));
        };
        check();
        if testbed.has_slices() {
            // Systemd overwrites the values of slices with the ones it knows.
            sh("systemctl daemon-reload");
            check();
        }

        // Docker may miss a kill right after the start, or one whose event arrives after the container's exit.
        let script =
            "await() { until test -e /kept/$1; do sleep 0.05; done; }; await go; tail /dev/zero; await seen; exit 137";
        let mut glutton = pod("glutton", &[("a", script)]);
        let kept = testbed.dir().join("kept");
        share(&mut glutton, "kept", host_path(&kept), "/kept");
        glutton.spec.as_mut().unwrap().restart_policy = "Never".into();
        let limits = quantities(&[("memory", "16Mi")]);
        first(&mut glutton).resources = Some(ResourceRequirements { limits, ..Default::default() });
        testbed.client.create(&glutton).await.unwrap();
        testbed.until_ready("glutton").await;
        std::fs::write(kept.join("go"), "").unwrap();
        let events = ["events", "--since=1h", "--until=0s", "--filter=event=oom"];
        eventually("Docker has seen the kill", async || !testbed.docker(&events).is_empty()).await;
        std::fs::write(kept.join("seen"), "").unwrap();
        let glutton = testbed.until_pod("glutton", "it is killed", |pod| phase(pod) == "Failed").await;
        let ended = glutton.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap();
        assert_eq!((ended.exit_code, ended.reason.as_str()), (137, "OOMKilled"));
    });
}

#[test]
fn a_sidecar_is_up_before_the_others_and_ends_after_them() {
    in_testbed(async |testbed: &Testbed| {
        let kept = testbed.dir().join("kept");
        let mut job = pod("job", &[("main", "echo main >> /kept/log; while ! test -e /kept/go; do sleep 0.05; done")]);
        let spec = job.spec.as_mut().unwrap();
        spec.restart_policy = "Never".into();
        let mut sidecar = pod(
            "x",
            &[(
                "side",
                "trap 'echo side ends >> /kept/log; exit 0' TERM; sleep 0.3; touch /up; \
                                       while true; do sleep 0.05; done",
            )],
        );
        let mut sidecar = sidecar.spec.take().unwrap().containers.remove(0);
        sidecar.restart_policy = Some("Always".into());
        sidecar.startup_probe =
            Some(Probe { failure_threshold: 60, ..probe(exec("test -e /up && echo side up >> /kept/log")) });
        spec.containers.push(sidecar);
        share(&mut job, "kept", host_path(&kept), "/kept");
        let spec = job.spec.as_mut().unwrap();
        spec.init_containers = spec.containers.split_off(1);
        testbed.client.create(&job).await.unwrap();
        let running = testbed.until_ready("job").await.status.unwrap();
        assert!(running.init_container_statuses[0].ready && running.init_container_statuses[0].started());
        std::fs::write(kept.join("go"), "").unwrap();
        let done = testbed.until_pod("job", "the job ends", |pod| phase(pod) == "Succeeded").await.status.unwrap();
        assert_eq!(std::fs::read_to_string(kept.join("log")).unwrap(), "side up\nmain\nside ends\n");
        let side = done.init_container_statuses[0].state.clone().unwrap().terminated.unwrap();
        assert_eq!((side.exit_code, side.reason.as_str()), (0, "Completed"));
        let reasons: Vec<&str> = done.conditions.iter().map(|condition| condition.reason.as_str()).collect();
        assert_eq!(reasons, ["", "PodCompleted", "PodCompleted", "PodCompleted", ""]);
    });
}

#[test]
fn an_image_is_pulled_once_its_registry_is_available() {
    in_testbed(async |testbed: &Testbed| {
        let address = registry::free_address();
        let mut web = pod("web", &[("a", "sleep 1000")]);
        (first(&mut web).image, first(&mut web).image_pull_policy) = (format!("{address}/web:1"), "Always".into());
        testbed.client.create(&web).await.unwrap();
        testbed.until_pod("web", "the pull error is reported", |pod| waits_for(pod) == "ErrImagePull").await;
        testbed.until_pod("web", "the back-off is reported", |pod| waits_for(pod) == "ImagePullBackOff").await;
        for (reason, message) in [
            ("Pulling", format!("Pulling image \"{address}/web:1\"")),
            ("Failed", format!("Failed to pull image \"{address}/web:1\": ")),
            ("Failed", "Error: ErrImagePull".to_owned()),
            ("BackOff", format!("Back-off pulling image \"{address}/web:1\"")),
            ("Failed", "Error: ImagePullBackOff".to_owned()),
        ] {
            testbed.until_event(reason, &message).await;
        }
        let registry = registry::serve(&address, testbed::busybox(testbed.dir())).await;
        let status = testbed.until_ready("web").await.status.unwrap();
        assert_eq!(status.container_statuses[0].restart_count, 0);
        let digest = testbed.docker(&["inspect", "-f", "{{index .RepoDigests 0}}", &format!("{address}/web:1")]);
        assert_eq!(status.container_statuses[0].image_id, format!("docker-pullable://{}", digest.trim()));
        // The failed pulls may have used up the first pod's events.
        let mut second = pod("second", &[("a", "sleep 1000")]);
        (first(&mut second).image, first(&mut second).image_pull_policy) =
            (format!("{address}/web:1"), "Always".into());
        testbed.client.create(&second).await.unwrap();
        testbed.until_event("Pulled", &format!("Successfully pulled image \"{address}/web:1\"")).await;
        // With `IfNotPresent` the image on the node is enough.
        registry.abort();
        let mut later = pod("later", &[("a", "sleep 1000")]);
        (first(&mut later).image, first(&mut later).image_pull_policy) =
            (format!("{address}/web:1"), "IfNotPresent".into());
        testbed.client.create(&later).await.unwrap();
        testbed.until_ready("later").await;
    });
}

#[test]
fn missing_pull_secret_is_reported_without_a_pull() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000")]);
        web.spec.as_mut().unwrap().image_pull_secrets = vec![LocalObjectReference { name: "absent".into() }];
        testbed.client.create(&web).await.unwrap();
        testbed
            .until_event("FailedToRetrieveImagePullSecret", "Unable to retrieve some image pull secrets (absent)")
            .await;
        testbed.until_ready("web").await;
    });
}

#[test]
fn an_image_is_pulled_with_the_credentials_of_the_pod() {
    in_testbed(async |testbed: &Testbed| {
        let address = registry::free_address();
        let registry = registry::serve_to_ann(&address, testbed::busybox(testbed.dir())).await;
        let mut web = pod("web", &[("a", "sleep 1000")]);
        (first(&mut web).image, first(&mut web).image_pull_policy) = (format!("{address}/web:1"), "Always".into());
        web.spec.as_mut().unwrap().image_pull_secrets =
            ["", "registry"].map(|name| LocalObjectReference { name: name.into() }).to_vec();
        testbed.client.create(&web).await.unwrap();
        testbed.until_pod("web", "the pull error is reported", |pod| waits_for(pod) == "ErrImagePull").await;
        testbed
            .until_event("FailedToRetrieveImagePullSecret", "Unable to retrieve some image pull secrets (registry)")
            .await;

        let config = format!("{{\"auths\":{{\"{address}\":{{\"username\":\"ann\",\"password\":\"secret\"}}}}}}");
        let mut secret = Secret { r#type: "kubernetes.io/dockerconfigjson".into(), ..Default::default() };
        secret.data.insert(".dockerconfigjson".into(), config.into_bytes());
        (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), "registry".into());
        testbed.client.create(&secret).await.unwrap();
        testbed.until_ready("web").await;

        // The image is present now, but not for everybody.
        let mut poor = pod("poor", &[("a", "sleep 1000")]);
        (first(&mut poor).image, first(&mut poor).image_pull_policy) =
            (format!("{address}/web:1"), "IfNotPresent".into());
        testbed.client.create(&poor).await.unwrap();
        testbed.until_pod("poor", "it needs the Secret, too", |pod| waits_for(pod) == "ErrImagePull").await;
        registry.abort();
        let mut rich = poor;
        rich.meta_mut().name = "rich".into();
        rich.spec.as_mut().unwrap().image_pull_secrets = vec![LocalObjectReference { name: "registry".into() }];
        testbed.client.create(&rich).await.unwrap();
        testbed.until_ready("rich").await;
    });
}

#[test]
fn a_running_container_gets_other_resources() {
    in_testbed(async |testbed: &Testbed| {
        let resources = |cpu: &str, memory: &str| {
            let list = quantities(&[("cpu", cpu), ("memory", memory)]);
            Some(ResourceRequirements { requests: list.clone(), limits: list, ..Default::default() })
        };
        let mut web = pod("web", &[("a", "sleep 1000")]);
        first(&mut web).resources = resources("200m", "64Mi");
        testbed.client.create(&web).await.unwrap();
        let before = testbed.until_ready("web").await;
        let id = before.status.as_ref().unwrap().container_statuses[0].container_id.trim_start_matches("docker://");
        let of_pod = format!("pod{}", before.meta().uid);
        for (cpu, quota, memory) in [("500m", "50000", 128), ("100m", "10000", 32)] {
            let wanted = resources(cpu, &format!("{memory}Mi"));
            testbed.api.edit::<Pod>("default", "web", |pod| first(pod).resources = wanted.clone());
            let is_resized = |pod: &Pod| pod.status.as_ref().unwrap().container_statuses[0].resources == wanted;
            let after = testbed.until_pod("web", "it has the new resources", is_resized).await;
            assert_eq!(after.status.unwrap().container_statuses[0].restart_count, 0);
            for cgroup in [of_pod.clone(), format!("{of_pod}/{id}")] {
                let found = testbed.cgroup(&cgroup, "cpu", "cpu.cfs_quota_us", "cpu.max");
                assert_eq!(found.split(' ').next(), Some(quota), "{cgroup}");
                let found = testbed.cgroup(&cgroup, "memory", "memory.limit_in_bytes", "memory.max");
                assert_eq!(found, (memory << 20).to_string(), "{cgroup}");
            }
        }
        testbed.until_event("ResizeCompleted", "Pod resize completed: ").await;
    });
}

#[test]
fn an_ephemeral_container_sees_the_processes_of_its_target() {
    in_testbed(async |testbed: &Testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 4242")])).await.unwrap();
        testbed.until_ready("web").await;
        let mut debugger = pod("debug", &[("debug", "ps; cat /proc/1/cmdline")]).spec.unwrap().containers.remove(0);
        debugger.env.clear();
        let common = Some(EphemeralContainerCommon {
            name: debugger.name,
            image: debugger.image,
            image_pull_policy: "Never".into(),
            command: debugger.command,
            ..Default::default()
        });
        let debugger = EphemeralContainer { ephemeral_container_common: common, target_container_name: "a".into() };
        testbed.api.edit::<Pod>("default", "web", |pod| {
            pod.spec.as_mut().unwrap().ephemeral_containers = vec![debugger.clone()];
        });
        let ended = |pod: &Pod| {
            let status = pod.status.clone()?.ephemeral_container_statuses.pop()?;
            status.state?.terminated
        };
        let web = testbed.until_pod("web", "the debugger has ended", |pod| ended(pod).is_some()).await;
        let id = ended(&web).unwrap().container_id;
        let log = testbed.docker(&["logs", id.trim_start_matches("docker://")]);
        assert!(log.contains("sleep 4242"), "{log}");
    });
}

#[test]
fn a_pod_gets_its_runtime_its_profile_its_full_name_and_files_of_an_image() {
    in_testbed(async |testbed: &Testbed| {
        let denied = r#"{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}"#;
        let profile = format!("{{\"defaultAction\":\"SCMP_ACT_ALLOW\",\"syscalls\":[{denied}]}}");
        let profiles = testbed.options().root_dir.join("seccomp");
        std::fs::create_dir_all(&profiles).unwrap();
        std::fs::write(profiles.join("no-folders.json"), profile).unwrap();
        let mut class = RuntimeClass { handler: "runc".into(), ..Default::default() };
        class.meta_mut().name = "plain".into();
        testbed.client.create(&class).await.unwrap();
        let mut web = pod("web", &[("a", "sleep 1000")]);
        let image = Some(ImageVolumeSource { reference: IMAGE.into(), pull_policy: "Never".into() });
        share(&mut web, "tools", VolumeSource { image, ..Default::default() }, "/tools");
        let layers = [(IMAGE, "second", "echo 2 >/kept; touch /removed"), ("second", "third", "rm /removed")];
        for (below, name, script) in layers {
            testbed.docker(&["run", "--name", name, "--network=none", below, "sh", "-c", script]);
            testbed.docker(&["commit", name, name]);
        }
        let image = Some(ImageVolumeSource { reference: "third".into(), pull_policy: "Never".into() });
        share(&mut web, "layers", VolumeSource { image, ..Default::default() }, "/layers");
        let spec = web.spec.as_mut().unwrap();
        (spec.set_hostname_as_fqdn, spec.subdomain) = (Some(true), "shop".into());
        spec.runtime_class_name = Some("plain".into());
        spec.security_context = Some(PodSecurityContext {
            seccomp_profile: Some(SeccompProfile {
                r#type: "Localhost".into(),
                localhost_profile: Some("no-folders.json".into()),
            }),
            ..Default::default()
        });
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        assert_eq!(testbed.shell("web", "a", "hostname").await.trim(), "web.shop.default.svc.cluster.local");
        assert!(testbed.shell("web", "a", "mkdir /x 2>&1").await.contains("not permitted"));
        assert_eq!(testbed.shell("web", "a", "ls /tools/bin/busybox").await.trim(), "/tools/bin/busybox");
        assert_eq!(testbed.shell("web", "a", "/tools/bin/busybox echo runs").await.trim(), "runs");
        assert_eq!(
            testbed.shell("web", "a", "cat /layers/kept; test -e /layers/removed || echo gone").await,
            "2\ngone\n"
        );
        assert!(testbed.shell("web", "a", "touch /tools/x 2>&1").await.contains("Read-only"));

        let mut other = pod("other", &[("a", "sleep 1000")]);
        other.spec.as_mut().unwrap().runtime_class_name = Some("none".into());
        testbed.client.create(&other).await.unwrap();
        testbed.until_event("FailedCreatePodSandBox", "failed to get sandbox runtime").await;
    });
}

#[test]
fn a_pod_that_fills_its_volume_is_evicted() {
    in_testbed(async |testbed: &Testbed| {
        let mut greedy = pod("greedy", &[("a", "head -c 9000000 /dev/zero > /data/file; sleep 1000")]);
        let size_limit = Some(proto::k8s::resource::Quantity { string: "1Mi".into() });
        let empty_dir = Some(EmptyDirVolumeSource { size_limit, ..Default::default() });
        share(&mut greedy, "data", VolumeSource { empty_dir, ..Default::default() }, "/data");
        testbed.client.create(&greedy).await.unwrap();
        testbed.client.create(&pod("modest", &[("a", "sleep 1000")])).await.unwrap();
        let evicted = testbed.until_pod("greedy", "it is evicted", |pod| phase(pod) == "Failed").await.status.unwrap();
        let message = "Usage of EmptyDir volume \"data\" exceeds the limit \"1Mi\". ";
        assert_eq!((evicted.reason.as_str(), evicted.message.as_str()), ("Evicted", message));
        testbed.until_event("Evicted", message).await;
        testbed.until_ready("modest").await;
    });
}

#[test]
fn missing_programs_and_images_are_reported() {
    in_testbed(async |testbed: &Testbed| {
        let mut once = pod("once", &[("a", "")]);
        once.spec.as_mut().unwrap().restart_policy = "Never".into();
        first(&mut once).command = vec!["/no/such/program".into()];
        testbed.client.create(&once).await.unwrap();
        let once = testbed.until_pod("once", "the pod fails", |pod| phase(pod) == "Failed").await;
        let ended = once.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap();
        assert_eq!((ended.exit_code, ended.reason.as_str()), (127, "ContainerCannotRun"));
        assert!(ended.message.contains("/no/such/program"), "{}", ended.message);
        testbed.until_event("Failed", "/no/such/program").await;

        let mut again = pod("again", &[("a", "")]);
        first(&mut again).command = vec!["/no/such/program".into()];
        testbed.client.create(&again).await.unwrap();
        let is_tried_again = |pod: &Pod| {
            let status = pod.status.as_ref().and_then(|status| status.container_statuses.first());
            status.is_some_and(|status| status.restart_count > 1)
        };
        testbed.until_pod("again", "it is tried again", is_tried_again).await;
        testbed.until_pod("again", "it backs off", |pod| waits_for(pod) == "CrashLoopBackOff").await;

        let mut never = pod("never", &[("a", "sleep 1000")]);
        first(&mut never).image = "nowhere/web:1".into();
        testbed.client.create(&never).await.unwrap();
        testbed.until_pod("never", "it says why", |pod| waits_for(pod) == "ErrImageNeverPull").await;
        testbed.until_event("ErrImageNeverPull", "is not present with pull policy of Never").await;
    });
}

#[test]
fn a_pod_starts_after_images_were_pruned_and_docker_knows_its_grace_period() {
    in_testbed(async |testbed: &Testbed| {
        testbed.docker(&["rmi", &testbed.options().pause_image]);
        let mut web = pod("web", &[("a", "sleep 1000")]);
        web.spec.as_mut().unwrap().termination_grace_period_seconds = Some(45);
        testbed.client.create(&web).await.unwrap();
        let status = testbed.until_ready("web").await.status.unwrap();
        let id = status.container_statuses[0].container_id.trim_start_matches("docker://");
        assert_eq!(testbed.docker(&["inspect", "-f", "{{.Config.StopTimeout}}", id]), "45\n");
    });
}

#[test]
fn an_image_is_pulled_with_the_credentials_of_a_plugin() {
    in_testbed(async |testbed: &Testbed| {
        let address = registry::free_address();
        let _registry = registry::serve_to_ann(&address, testbed::busybox(testbed.dir())).await;
        let answer = serde_json::json!({
            "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
            "kind": "CredentialProviderResponse",
            "cacheKeyType": "Registry",
            "auth": {&address: {"username": "ann", "password": "secret"}},
        });
        let provider = serde_json::json!({
            "name": "echo",
            "args": [answer.to_string()],
            "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
            "matchImages": [address],
            "defaultCacheDuration": "1h",
        });
        let config = serde_json::json!({
            "apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider],
        });
        let path = testbed.dir().join("providers.json");
        std::fs::write(&path, config.to_string()).unwrap();
        let credential_providers = CredentialProviders::load(&path, "/bin".as_ref()).unwrap().into();
        testbed.stop_kubelet().await;
        testbed.start_kubelet_with(Options { credential_providers, ..testbed.options() });
        let mut web = pod("web", &[("a", "sleep 1000")]);
        (first(&mut web).image, first(&mut web).image_pull_policy) = (format!("{address}/web:1"), "Always".into());
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
    });
}

#[test]
fn the_files_of_images_and_containers_are_found_in_either_store() {
    in_testbed(async |testbed: &Testbed| {
        let account = "echo web:x:101:102::/:/bin/sh >/etc/passwd; echo logs:x:7:web >/etc/group";
        testbed.docker(&["run", "--name", "accounts", "--network=none", IMAGE, "sh", "-c", account]);
        testbed.docker(&["commit", "accounts", "accounts"]);
        let mut web = pod("web", &[("a", "sleep 1000")]);
        first(&mut web).image = "accounts".into();
        web.spec.as_mut().unwrap().security_context = Some(PodSecurityContext {
            run_as_user: Some(101),
            supplemental_groups_policy: Some("Strict".into()),
            ..Default::default()
        });
        testbed.client.create(&web).await.unwrap();
        let status = testbed.until_ready("web").await.status.unwrap();
        assert_eq!(testbed.shell("web", "a", "busybox id -G").await.trim(), "102");

        let docker = Docker::connect(&testbed.dir().join("docker.sock"), "n1", "none").await.unwrap();
        let store = docker.version().await.unwrap().image_dir;
        let mounts = testbed.shell("web", "a", "cat /proc/mounts").await;
        let is_in = |folder| mounts.contains(&format!("upperdir={}/", store.join(folder).display()));
        assert!(is_in("overlay2") || is_in("snapshots"), "{store:?} in {mounts}");

        let id = status.container_statuses[0].container_id.trim_start_matches("docker://");
        let before = docker.disk_use(id).await.unwrap().layer.inodes;
        testbed.docker(&["exec", "--user=0", id, "touch", "/one", "/two", "/three"]);
        assert_eq!(docker.disk_use(id).await.unwrap().layer.inodes, before + 3);
    });
}
