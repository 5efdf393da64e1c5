//! Volumes.

use std::path::PathBuf;

use objects::volume::{PROVISIONED_BY, local};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            ConfigMap, ConfigMapVolumeSource, DownwardApiVolumeFile, DownwardApiVolumeSource, EmptyDirVolumeSource,
            LocalObjectReference, LocalVolumeSource, ObjectFieldSelector, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PersistentVolumeClaimVolumeSource,
            PersistentVolumeSource, PersistentVolumeSpec, Pod, PodSecurityContext, ProjectedVolumeSource,
            SecurityContext, ServiceAccountTokenProjection, VolumeMount, VolumeProjection, VolumeSource,
        },
        meta::v1::DeleteOptions,
    },
};

use crate::{
    builders::{first, host_path, named, share},
    testbed::{Testbed, Variant, container_id, in_testbed, in_variant, pod, sh},
};

/// As in the manifests of Grafana and MetalLB, of log shippers, and in `kubectl debug node`.
#[test]
fn mounts_may_lie_in_a_config_map_have_a_relative_path_and_show_dockers_own_folder() {
    in_testbed(async |testbed: &Testbed| {
        let settings = ConfigMap { data: [("color".to_owned(), "red".to_owned())].into(), ..Default::default() };
        testbed.client.create(&named(settings, "settings")).await.unwrap();
        let mut web = pod("web", &[("a", "sleep 1000")]);
        let reference = Some(LocalObjectReference { name: "settings".into() });
        let config_map = Some(ConfigMapVolumeSource { local_object_reference: reference, ..Default::default() });
        let empty = VolumeSource { empty_dir: Some(EmptyDirVolumeSource::default()), ..Default::default() };
        share(&mut web, "settings", VolumeSource { config_map, ..Default::default() }, "/settings");
        share(&mut web, "inner", empty.clone(), "/settings/more/inner");
        share(&mut web, "relative", empty, "relative");
        share(&mut web, "host", host_path(testbed.dir()), "/host");
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        let script = "touch /settings/more/inner/a /relative/a && test -d /host/data/containers && cat /settings/color";
        assert_eq!(testbed.shell("web", "a", script).await, "red");
        testbed.api.edit::<ConfigMap>("default", "settings", |map| _ = map.data.insert("color".into(), "blue".into()));
        testbed.until_shell_prints("web", "a", "test -f /settings/more/inner/a && cat /settings/color", "blue").await;
    });
}

#[test]
fn volumes_follow_their_sources_while_the_pod_runs() {
    in_testbed(async |testbed: &Testbed| {
        let mut settings = ConfigMap { data: [("color".to_owned(), "red".to_owned())].into(), ..Default::default() };
        settings.meta_mut().name = "settings".into();
        settings.meta_mut().namespace = "default".into();
        testbed.client.create(&settings).await.unwrap();
        let mut web = pod("web", &[("a", "sleep 1000")]);
        web.meta_mut().labels.insert("tier".into(), "one".into());
        let reference = Some(LocalObjectReference { name: "settings".into() });
        let source = ConfigMapVolumeSource { local_object_reference: reference, ..Default::default() };
        share(&mut web, "settings", VolumeSource { config_map: Some(source), ..Default::default() }, "/settings");
        let field_ref = Some(ObjectFieldSelector { field_path: "metadata.labels".into(), ..Default::default() });
        let item = DownwardApiVolumeFile { path: "labels".into(), field_ref, ..Default::default() };
        let source = DownwardApiVolumeSource { items: vec![item], ..Default::default() };
        share(&mut web, "own", VolumeSource { downward_api: Some(source), ..Default::default() }, "/own");
        let frozen = VolumeMount {
            name: "settings".into(),
            mount_path: "/frozen".into(),
            sub_path: "color".into(),
            ..Default::default()
        };
        first(&mut web).volume_mounts.push(frozen);
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        assert_eq!(testbed.shell("web", "a", "cat /settings/color /own/labels").await, "redtier=\"one\"");
        testbed.api.edit::<ConfigMap>("default", "settings", |map| {
            map.data = [("color".to_owned(), "blue".to_owned()), ("shape".to_owned(), "round".to_owned())].into();
        });
        testbed.until_shell_prints("web", "a", "cat /settings/color /settings/shape", "blueround").await;
        // A subPath mount and the environment do not change.
        assert_eq!(testbed.shell("web", "a", "cat /frozen").await, "red");
        testbed.api.edit::<Pod>("default", "web", |pod| _ = pod.meta_mut().labels.insert("tier".into(), "two".into()));
        testbed.until_shell_prints("web", "a", "cat /own/labels", "tier=\"two\"").await;
    });
}

/// Containers could overwrite files from ConfigMaps, and only root could write to the subPath of a shared volume.
#[test]
fn a_pod_has_a_token_that_only_its_user_reads() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000")]);
        let spec = web.spec.as_mut().unwrap();
        spec.service_account_name = "robot".into();
        spec.security_context = Some(PodSecurityContext { run_as_user: Some(1000), ..Default::default() });
        let token = ServiceAccountTokenProjection { path: "token".into(), ..Default::default() };
        let source = VolumeProjection { service_account_token: Some(token), ..Default::default() };
        let projected = Some(ProjectedVolumeSource { sources: vec![source], ..Default::default() });
        share(&mut web, "api", VolumeSource { projected, ..Default::default() }, "/api");
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        let shown = testbed.shell("web", "a", "cat /api/token && stat -L -c ' %a %u' /api/token").await;
        assert_eq!(shown.trim(), "default/robot for web 600 1000");
    });
}

#[test]
fn a_config_volume_is_read_only_and_a_sub_path_open_to_its_user() {
    in_testbed(async |testbed: &Testbed| {
        let mut settings = ConfigMap { data: [("color".to_owned(), "red".to_owned())].into(), ..Default::default() };
        settings.meta_mut().name = "settings".into();
        settings.meta_mut().namespace = "default".into();
        testbed.client.create(&settings).await.unwrap();
        let mut web = pod("web", &[("a", "sleep 1000")]);
        let reference = Some(LocalObjectReference { name: "settings".into() });
        let source = ConfigMapVolumeSource { local_object_reference: reference, ..Default::default() };
        share(&mut web, "settings", VolumeSource { config_map: Some(source), ..Default::default() }, "/settings");
        let source = Some(EmptyDirVolumeSource::default());
        share(&mut web, "data", VolumeSource { empty_dir: source, ..Default::default() }, "/data");
        first(&mut web).volume_mounts[1].sub_path = "of/one".into();
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        let output = testbed.shell("web", "a", "echo blue > /settings/color").await;
        assert!(output.contains("Read-only file system"), "{output}");
        assert_eq!(testbed.shell("web", "a", "cat /settings/color").await, "red");

        let context = SecurityContext { run_as_user: Some(1001), ..Default::default() };
        first(&mut web).security_context = Some(context);
        web.meta_mut().name = "user".into();
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("user").await;
        assert_eq!(testbed.shell("user", "a", "echo mine > /data/file; cat /data/file").await, "mine\n");
        // The temporary subPath mounts are gone.
        assert_eq!(sh("grep volume-subpaths /proc/self/mounts"), "");
    });
}

/// Docker restarted the first attempt beside the second, which then never got its port. A restarted sandbox has no
/// network.
/// A claim that is bound to a folder of this node which is still to be made.
fn put_bound_claim(testbed: &Testbed, name: &str) -> PathBuf {
    let claim = PersistentVolumeClaim {
        spec: Some(PersistentVolumeClaimSpec { volume_name: "pvc-1".into(), ..Default::default() }),
        status: Some(PersistentVolumeClaimStatus { phase: "Bound".into(), ..Default::default() }),
        ..Default::default()
    };
    let claim = testbed.api.put(&named(claim, name));
    let folder = testbed.dir().join("kubelet/volumes/default_data_pvc-1");
    let source = LocalVolumeSource { path: folder.display().to_string(), fs_type: None };
    let spec = PersistentVolumeSpec {
        persistent_volume_source: Some(PersistentVolumeSource { local: Some(source), ..Default::default() }),
        persistent_volume_reclaim_policy: "Delete".into(),
        claim_ref: Some(api_client::events::reference(&claim)),
        ..Default::default()
    };
    let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
    let meta = volume.meta_mut();
    meta.name = "pvc-1".into();
    meta.labels.insert(local::NODE.into(), "n1".into());
    meta.annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
    meta.annotations.insert("pv.beta.kubernetes.io/gid".into(), "777".into());
    testbed.api.put(&volume);
    folder
}

#[test]
fn the_data_of_a_claim_outlives_pods_and_goes_with_its_volume() {
    in_testbed(async |testbed: &Testbed| {
        let source = PersistentVolumeClaimVolumeSource { claim_name: "data".into(), read_only: false };
        let source = VolumeSource { persistent_volume_claim: Some(source), ..Default::default() };
        let user = |name: &str| {
            let mut user = pod(name, &[("a", "busybox id -G > /data/groups; sleep 1000")]);
            user.spec.as_mut().unwrap().security_context =
                Some(PodSecurityContext { run_as_user: Some(1000), fs_group: Some(2000), ..Default::default() });
            share(&mut user, "data", source.clone(), "/data");
            user
        };
        testbed.client.create(&user("first")).await.unwrap();
        testbed.until_event("FailedMount", "error processing PVC default/data").await;
        let folder = put_bound_claim(testbed, "data");
        testbed.until_ready("first").await;
        testbed.shell("first", "a", "echo kept > /data/file").await;
        testbed.client.delete::<Pod>("default", "first", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("first").await;

        testbed.restart_kubelet().await;
        testbed.client.create(&user("second")).await.unwrap();
        testbed.until_ready("second").await;
        assert_eq!(testbed.shell("second", "a", "cat /data/file").await, "kept\n");
        testbed.until_shell_prints("second", "a", "cat /data/groups", "2000").await;
        assert!(testbed.shell("second", "a", "cat /data/groups").await.split_whitespace().any(|group| group == "777"));
        testbed.client.delete::<Pod>("default", "second", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("second").await;
        assert!(folder.join("file").exists());

        testbed.client.delete::<PersistentVolume>("", "pvc-1", DeleteOptions::default()).await.unwrap();
        testbed.until_api("the volume is gone", |api| api.get::<PersistentVolume>("", "pvc-1").is_none()).await;
        assert!(!folder.exists());
    });
}

/// As Velero's node agent does: its pod mounts the kubelet's folder of pods, and looks for `UID/volumes/*/NAME`.
#[test]
fn a_backup_agent_finds_and_restores_the_files_of_a_claim_and_of_an_empty_dir() {
    in_testbed(async |testbed: &Testbed| {
        let (pods, folder) = (testbed.dir().join("plugins/pods"), put_bound_claim(testbed, "data"));
        // As systemd has all mounts.
        for shared in [pods.as_path(), folder.parent().unwrap()] {
            sh(&format!("mkdir -p {0} && mount --bind {0} {0} && mount --make-rshared {0}", shared.display()));
        }
        let mut agent = pod("agent", &[("a", "sleep 1000")]);
        share(&mut agent, "pods", host_path(&pods), "/host_pods");
        first(&mut agent).volume_mounts[0].mount_propagation = Some("HostToContainer".into());
        testbed.client.create(&agent).await.unwrap();
        testbed.until_ready("agent").await;

        let mut db = pod("db", &[("a", "echo rows > /data/file; echo temporary > /scratch/file; sleep 1000")]);
        let claim =
            proto::k8s::core::v1::PersistentVolumeClaimVolumeSource { claim_name: "data".into(), read_only: false };
        share(&mut db, "data", VolumeSource { persistent_volume_claim: Some(claim), ..Default::default() }, "/data");
        let empty_dir = Some(EmptyDirVolumeSource::default());
        share(&mut db, "scratch", VolumeSource { empty_dir, ..Default::default() }, "/scratch");
        testbed.client.create(&db).await.unwrap();
        let uid = proto::Kind::meta(&testbed.until_ready("db").await).uid.clone();
        let volume = "pvc-1";
        let places = format!("cd /host_pods/{uid}/volumes; set -- */{volume} */scratch");
        let found =
            format!("kubernetes.io~local-volume/{volume}/file:rows\nkubernetes.io~empty-dir/scratch/file:temporary\n");
        testbed.until_shell_prints("agent", "a", &format!("{places}; grep . $1/file $2/file"), &found).await;
        testbed.shell("agent", "a", &format!("{places}; echo restored > $1/file")).await;
        assert_eq!(testbed.shell("db", "a", "cat /data/file").await, "restored\n");

        sh(&format!("cd {} && mkdir disk && mount -t tmpfs disk disk && touch disk/file", folder.display()));
        testbed.restart_kubelet().await;
        testbed.client.delete::<Pod>("default", "db", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("db").await;
        assert_eq!(std::fs::read_dir(&pods).unwrap().count(), 0);
        assert!(folder.join("disk/file").exists(), "what the node has mounted in the volume stays");
        assert_eq!(std::fs::read_to_string(folder.join("file")).unwrap(), "restored\n");
    });
}

#[test]
fn container_restarts_with_its_files_after_a_config_map_is_deleted_and_the_kubelet_restarts() {
    in_variant(Variant::BUILTIN, async |testbed: &Testbed| {
        let put = |name: &str, color: &str| {
            let map = ConfigMap { data: [("color".to_owned(), color.to_owned())].into(), ..Default::default() };
            testbed.api.put(&named(map, name));
        };
        let mut web = pod("web", &[("a", "sleep 1000")]);
        for name in ["pruned", "kept"] {
            put(name, "red");
            let reference = Some(LocalObjectReference { name: name.into() });
            let config_map = Some(ConfigMapVolumeSource { local_object_reference: reference, ..Default::default() });
            share(&mut web, name, VolumeSource { config_map, ..Default::default() }, &format!("/{name}"));
        }
        testbed.client.create(&web).await.unwrap();
        let id = container_id(&testbed.until_ready("web").await);
        testbed.shell("web", "a", "echo edited >/etc/resolv.conf").await;
        testbed.api.remove::<ConfigMap>("default", "pruned");
        testbed.until_event("FailedMount", "pruned").await;
        testbed.restart_kubelet().await;

        let script = "cat /pruned/color /kept/color /etc/resolv.conf";
        put("kept", "blue");
        testbed.until_shell_prints("web", "a", script, "redblueedited\n").await;
        testbed.kill(&id);
        testbed.until_pod("web", "the container has restarted", |pod| container_id(pod) != id).await;
        testbed.until_ready("web").await;
        assert_eq!(testbed.shell("web", "a", script).await, "redblueedited\n");
        put("pruned", "green");
        testbed.until_shell_prints("web", "a", script, "greenblueedited\n").await;
    });
}
