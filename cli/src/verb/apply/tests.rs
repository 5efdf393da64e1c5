use expect_test::expect;

use crate::verb::fixture::Fixture;

const WEB: &str = "apiVersion: v1\nkind: Service\nmetadata:\n  name: web\nspec:\n  selector: {app: web}\n  ports:\n  - port: 80\n---\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\ndata: {a: '1', b: '2'}\n";

#[tokio::test]
async fn what_is_missing_is_created_and_a_second_apply_changes_nothing() {
    let fixture = Fixture::new().await;
    let file = fixture.file("web.yaml", WEB);
    fixture
        .check(
            &format!("apply -f {file}"),
            expect![[r#"
        service/web created
        configmap/web created
    "#]],
        )
        .await;
    fixture
        .check(
            &format!("apply -f {file}"),
            expect![[r#"
        service/web unchanged
        configmap/web unchanged
    "#]],
        )
        .await;
}

/// A merge key alone does not tell a port's two protocols apart, nor a variable that is declared twice.
#[tokio::test]
async fn lists_whose_merge_key_occurs_twice_stay_as_they_are_declared() {
    let fixture = Fixture::new().await;
    let service =
        |ports: &str| format!("apiVersion: v1\nkind: Service\nmetadata: {{name: dns}}\nspec: {{ports: [{ports}]}}\n");
    let (udp, tcp) = ("{name: u, port: 53, protocol: UDP}", "{name: t, port: 53, protocol: TCP}");
    let (one, two) =
        (fixture.file("one.yaml", &service(udp)), fixture.file("two.yaml", &service(&format!("{udp}, {tcp}"))));
    let pod = fixture.file(
        "pod.yaml",
        "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: [{name: c, \
        image: x, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}\n",
    );
    for (file, outcome) in [
        (&one, "service/dns created"),
        (&two, "service/dns configured"),
        (&two, "service/dns unchanged"),
        (&one, "service/dns configured"),
        (&two, "service/dns configured"),
        (&pod, "pod/a created"),
        (&pod, "pod/a unchanged"),
    ] {
        assert_eq!(fixture.run(&format!("apply -f {file}")).await, format!("{outcome}\n"), "{file}");
    }
    let service: proto::k8s::core::v1::Service = fixture.fake.get("default", "dns").unwrap();
    let ports = service.spec.unwrap().ports;
    let ports: Vec<_> = ports.iter().map(|port| (port.name.as_str(), port.protocol.as_str())).collect();
    assert_eq!(ports, [("u", "UDP"), ("t", "TCP")]);
}

#[tokio::test]
async fn a_changed_file_is_configured_and_what_it_dropped_is_gone() {
    let fixture = Fixture::new().await;
    fixture.run(&format!("apply -f {}", fixture.file("web.yaml", WEB))).await;
    let changed = WEB.replace("{a: '1', b: '2'}", "{a: '3'}");
    fixture
        .check(
            &format!("apply -f {}", fixture.file("web.yaml", &changed)),
            expect![[r#"
        service/web unchanged
        configmap/web configured
    "#]],
        )
        .await;
    let map: proto::k8s::core::v1::ConfigMap = fixture.fake.get("default", "web").unwrap();
    assert_eq!(map.data.into_iter().collect::<Vec<_>>(), [("a".to_owned(), "3".to_owned())]);
}

#[tokio::test]
async fn nothing_is_written_where_a_file_has_an_error() {
    let fixture = Fixture::new().await;
    let file =
        fixture.file("web.yaml", &format!("{WEB}---\napiVersion: v1\nkind: Pod\nmetadata: {{name: a}}\nspecs: {{}}\n"));
    fixture
        .check(
            &format!("apply -f {file}"),
            expect![[r#"
        stderr: error: web.yaml:19:1: unknown field "specs": did you mean "spec"?
        exit code 1
    "#]],
        )
        .await;
    assert!(fixture.fake.get::<proto::k8s::core::v1::Service>("default", "web").is_none());
}

#[tokio::test]
async fn what_a_dry_run_would_create_is_shown_as_declared() {
    let fixture = Fixture::new().await;
    let text = "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {ports: [{port: 80}]}\n";
    let shown = fixture.run(&format!("apply --dry-run=client -o yaml -f {}", fixture.file("a.yaml", text))).await;
    assert!(shown.ends_with("  name: a\n  namespace: default\nspec:\n  ports:\n  - port: 80\n"), "{shown}");
}

#[tokio::test]
async fn server_side_apply_creates_and_changes_objects() {
    let fixture = Fixture::new().await;
    for text in [WEB.to_owned(), WEB.replace("a: '1'", "a: '3'")] {
        fixture
            .check(
                &format!("apply --server-side -f {}", fixture.file("web.yaml", &text)),
                expect![[r#"
                    service/web serverside-applied
                    configmap/web serverside-applied
                "#]],
            )
            .await;
    }
    let map: proto::k8s::core::v1::ConfigMap = fixture.fake.get("default", "web").unwrap();
    assert_eq!(map.data["a"], "3");
    fixture
        .check(
            "apply --force-conflicts -f a.yaml",
            expect![[r#"
                stderr: error: --force-conflicts only works with --server-side
                exit code 1
            "#]],
        )
        .await;
}

#[tokio::test]
async fn a_dry_run_writes_nothing() {
    let fixture = Fixture::new().await;
    let file = fixture.file("web.yaml", WEB);
    fixture
        .check(
            &format!("apply --dry-run=client -f {file}"),
            expect![[r#"
        service/web created (dry run)
        configmap/web created (dry run)
    "#]],
        )
        .await;
    assert!(fixture.fake.get::<proto::k8s::core::v1::Service>("default", "web").is_none());
}

#[tokio::test]
async fn a_null_leaves_its_key_out_of_a_new_object() {
    let fixture = Fixture::new().await;
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: tide}\ndata: {high: '6', low: null}\n";
    let line = format!("apply -f {} -o jsonpath={{.data}}", fixture.file("tide.yaml", text));
    assert_eq!(fixture.run(&line).await, r#"{"high":"6"}"#);
}
