use expect_test::expect;
use proto::{
    Kind as _,
    k8s::core::v1::{Container, ContainerState, ContainerStateRunning, ContainerStatus, Pod, PodSpec},
};

use crate::verb::fixture::Fixture;

const POD: &str = "apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: n1
  containers:
  - {name: app, image: 'web:1', command: [serve], livenessProbe: {httpGet: {port: 80}}}
  - {name: log, image: 'log:1'}
";

async fn fixture() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.create("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n").await;
    fixture.create(POD).await;
    fixture
}

fn spec(fixture: &Fixture, name: &str) -> PodSpec {
    fixture.fake.get::<Pod>("default", name).unwrap().spec.unwrap()
}

/// The first container that was added to the pod.
fn added(fixture: &Fixture) -> Container {
    objects::pod::ephemeral_container(&spec(fixture, "web").ephemeral_containers[0])
}

/// The capabilities that a container has besides the usual ones.
fn capabilities(container: &Container) -> Vec<String> {
    let context = container.security_context.clone().unwrap_or_default();
    context.capabilities.unwrap_or_default().add
}

#[tokio::test]
async fn a_running_pod_gets_a_container_that_is_attached_to() {
    let fixture = fixture().await;
    let line = "debug web --image=busybox -c tools --target=app --attach --env=A=1 -- sh -c ls";
    let (output, attached) = fixture.start(line);
    let node = async {
        let has_it = |pod: Pod| !pod.spec.unwrap().ephemeral_containers.is_empty();
        fixture.fake.until("the pod has it", |api| api.get("default", "web").is_some_and(has_it)).await;
        fixture.fake.edit::<Pod>("default", "web", |pod| {
            let running = Some(ContainerStateRunning::default());
            let state = Some(ContainerState { running, ..Default::default() });
            let status = ContainerStatus { name: "tools".into(), state, ..Default::default() };
            pod.status.get_or_insert_default().ephemeral_container_statuses.push(status);
        });
    };
    tokio::join!(attached, node);
    expect![[r#"
        Targeting container "app".
        default/web/tools follow=false tail=None since=None
        attached to tools
    "#]]
    .assert_eq(&output.text());
    let container = added(&fixture);
    assert_eq!((container.name.as_str(), container.image.as_str()), ("tools", "busybox"));
    assert_eq!((container.command.join(" "), container.env[0].value.as_str()), ("sh -c ls".to_owned(), "1"));
    assert_eq!(capabilities(&container), ["SYS_PTRACE"]);
    assert_eq!(spec(&fixture, "web").ephemeral_containers[0].target_container_name, "app");
}

#[tokio::test]
async fn a_copy_has_other_images_and_none_of_the_labels_and_probes() {
    let fixture = fixture().await;
    let line = "debug web --copy-to=copy --set-image=log=log:debug,*=web:debug --container=app --replace -- sh";
    assert_eq!(fixture.run(line).await, "");
    let copy = fixture.fake.get::<Pod>("default", "copy").unwrap();
    assert!(copy.meta().labels.is_empty());
    let spec = copy.spec.unwrap();
    assert_eq!((spec.node_name.as_str(), spec.share_process_namespace), ("", Some(true)));
    let [app, log] = &spec.containers[..] else { panic!("{spec:?}") };
    assert_eq!((app.image.as_str(), log.image.as_str()), ("web:debug", "log:debug"));
    assert_eq!((app.command.join(" "), &app.liveness_probe), ("sh".to_owned(), &None));
    assert!(fixture.fake.get::<Pod>("default", "web").is_none(), "it is replaced");
    let with_new = fixture.run("debug copy --copy-to=second --image=busybox --keep-labels --same-node").await;
    assert!(with_new.starts_with("Defaulting debug container name to debugger-"), "{with_new}");
    assert_eq!(
        fixture.run("get pod second -o jsonpath={.spec.containers[*].image}").await,
        "web:debug log:debug busybox"
    );
}

#[tokio::test]
async fn a_pod_on_a_node_sees_its_files_and_processes() {
    let fixture = fixture().await;
    let said = fixture.run("debug node/n1 --image=busybox --profile=sysadmin").await;
    let name = said.split(' ').find(|word| word.starts_with("node-debugger-n1-")).unwrap().to_owned();
    assert_eq!(said, format!("Creating debugging pod {name} with container debugger on node n1.\n"));
    let spec = spec(&fixture, &name);
    assert_eq!((spec.node_name.as_str(), spec.restart_policy.as_str()), ("n1", "Never"));
    assert!(spec.host_network && spec.host_pid && spec.host_ipc);
    let root = spec.volumes[0].volume_source.clone().unwrap().host_path.unwrap();
    let container = &spec.containers[0];
    assert_eq!((root.path.as_str(), container.volume_mounts[0].mount_path.as_str()), ("/", "/host"));
    assert_eq!(container.security_context.clone().unwrap().privileged, Some(true));
}

#[tokio::test]
async fn flags_that_say_too_little_or_contradict_each_other_are_refused() {
    let fixture = fixture().await;
    let custom = fixture.file("custom.yaml", "image: other\n");
    for (line, why) in [
        ("debug web", "you must specify --image when not using --copy-to"),
        ("debug web --copy-to=copy", "you must specify --image, --set-image or command arguments"),
        ("debug --image=i", "NAME or filename is required for debug"),
        (&format!("debug web --image=i --custom={custom}"), "are not modifiable via custom profile"),
    ] {
        let refused = fixture.run(line).await;
        assert!(refused.contains(why) && refused.ends_with("exit code 1\n"), "{line}: {refused}");
    }
}

#[tokio::test]
async fn a_custom_profile_is_merged_into_the_container() {
    let fixture = fixture().await;
    let custom = fixture.file("custom.yaml", "securityContext: {runAsUser: 0}\nenv: [{name: B, value: b}]\n");
    assert_eq!(fixture.run(&format!("debug web --image=i -c tools --env=A=a --custom={custom}")).await, "");
    let container = added(&fixture);
    assert_eq!((container.image.as_str(), capabilities(&container).join(" ")), ("i", "SYS_PTRACE".to_owned()));
    assert_eq!(container.security_context.unwrap().run_as_user, Some(0));
    let names: std::collections::BTreeSet<&str> = container.env.iter().map(|variable| variable.name.as_str()).collect();
    assert_eq!(names, ["A", "B"].into());
}
