//! Tests of what `apply` deletes: `--prune` and `--force`.

use api_client::error::failure;
use expect_test::expect;

use crate::verb::fixture::Fixture;

/// Manifests for words such as `ConfigMap/a`, with the label app=web.
fn manifests(objects: &str) -> String {
    let manifest = |object: &str| {
        let (kind, name) = object.split_once('/').unwrap();
        format!("---\n{{apiVersion: v1, kind: {kind}, metadata: {{name: {name}, labels: {{app: web}}}}}}\n")
    };
    objects.split(' ').map(manifest).collect()
}

async fn apply(fixture: &Fixture, flags: &str, text: &str) -> String {
    fixture.run(&format!("apply {flags} -f {}", fixture.file("objects.yaml", text))).await
}

async fn remaining(fixture: &Fixture) -> String {
    fixture.run("get cm,secrets,sa -A -o jsonpath={.items[*].metadata.name}").await
}

/// Beside `kept`, one object for each reason not to prune, and two to prune.
async fn fixture() -> Fixture {
    let fixture = Fixture::new().await;
    apply(&fixture, "", &manifests("ConfigMap/kept ConfigMap/old Secret/older ServiceAccount/unlisted")).await;
    apply(&fixture, "", &manifests("ConfigMap/unselected").replace("web", "db")).await;
    fixture.run("create namespace other").await;
    apply(&fixture, "-n other", &manifests("ConfigMap/elsewhere")).await;
    fixture.create(&manifests("ConfigMap/created")).await;
    assert_eq!(remaining(&fixture).await, ALL);
    fixture
}

const ALL: &str = "created kept old unselected elsewhere older unlisted";

#[tokio::test]
async fn only_applied_and_selected_objects_of_listed_kinds_in_visited_namespaces_are_pruned() {
    let fixture = fixture().await;
    let output = apply(&fixture, "--prune -l app=web --wait", &manifests("ConfigMap/kept ConfigMap/new")).await;
    assert_eq!(output, "configmap/kept unchanged\nconfigmap/new created\nconfigmap/old pruned\nsecret/older pruned\n");
    assert_eq!(remaining(&fixture).await, "created kept new unselected elsewhere unlisted");
}

#[tokio::test]
async fn the_allowlist_replaces_the_kinds_and_all_the_selector() {
    let fixture = fixture().await;
    let flags = "--prune --all --prune-allowlist=core/v1/ServiceAccount --prune-allowlist=core/v1/ConfigMap -o name";
    let output = apply(&fixture, flags, &manifests("ConfigMap/kept")).await;
    assert_eq!(output, "configmap/kept\nserviceaccount/unlisted\nconfigmap/old\nconfigmap/unselected\n");
    assert_eq!(remaining(&fixture).await, "created kept elsewhere older");
}

#[tokio::test]
async fn a_cluster_scoped_manifest_visits_no_other_namespace() {
    let fixture = fixture().await;
    apply(&fixture, "", &manifests("Namespace/former")).await;
    let output = apply(&fixture, "--prune -l app=web -n empty", &manifests("Namespace/present")).await;
    assert_eq!(output, "namespace/present created\nnamespace/former pruned\n");
    assert_eq!(remaining(&fixture).await, ALL);
}

/// The fake has no dry run of deletions: `tests/cluster/tests/command_lines.rs` tries that of the server.
#[tokio::test]
async fn a_dry_run_and_diff_prune_nothing() {
    let fixture = fixture().await;
    let kept = manifests("ConfigMap/kept");
    let output = apply(&fixture, "--prune -l app=web --dry-run=client", &kept).await;
    assert!(output.ends_with("configmap/old pruned (dry run)\nsecret/older pruned (dry run)\n"), "{output}");
    let diff = fixture.run(&format!("diff --prune -l app=web -f {}", fixture.file("kept.yaml", &kept))).await;
    let removed: Vec<&str> = diff.lines().filter_map(|line| line.strip_prefix("-  name: ")).collect();
    assert_eq!(removed, ["old", "older"], "{diff}");
    assert_eq!(remaining(&fixture).await, ALL);
}

#[tokio::test]
#[allow(clippy::result_large_err, reason = "the hook's signature")]
async fn nothing_is_pruned_after_a_mistake() {
    let fixture = fixture().await;
    let kept = manifests("ConfigMap/kept");
    for (flags, problem) in [
        ("--prune", "without explicitly passing --all"),
        ("--prune --selector=", "without explicitly passing --all"),
        ("--prune --all -l app=web", "at the same time"),
        ("--prune --all --server-side", "server-side apply"),
        ("--prune --all --force", "--force cannot be used with --prune"),
        ("--prune -l app=db", "no objects passed to apply"),
        ("--prune -l app=(", "is not valid"),
        ("--prune --all --prune-allowlist=v1/Secret", "invalid GroupVersionKind"),
        ("--prune --all --prune-allowlist=core/v1/Secret --prune-allowlist=core/v1/Nope", "no matches for kind"),
    ] {
        let output = apply(&fixture, flags, &kept).await;
        assert!(output.contains(problem) && output.ends_with("exit code 1\n"), "{flags}: {output}");
    }
    fixture.fake.refuse(|verb, _, _| if verb == "patch" { Err(failure(403, "Forbidden", "no")) } else { Ok(()) });
    let changed = kept.replace("app: web", "app: web, tier: back");
    assert!(apply(&fixture, "--prune --all", &changed).await.contains("Forbidden"));
    assert_eq!(remaining(&fixture).await, ALL);
}

#[tokio::test]
#[allow(clippy::result_large_err, reason = "the hook's signature")]
async fn force_creates_anew_what_cannot_be_patched_or_else_restores_it() {
    let fixture = Fixture::new().await;
    let map = |value: &str| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{k: {value}}}}}");
    apply(&fixture, "", &map("one")).await;
    fixture.fake.refuse(|verb, _, object| {
        let is_wrong = object.is_some_and(|object| object.raw.windows(5).any(|bytes| bytes == b"wrong"));
        if verb == "patch" || is_wrong { Err(failure(422, "Invalid", "immutable")) } else { Ok(()) }
    });
    assert!(apply(&fixture, "", &map("two")).await.contains("immutable"));
    assert_eq!(apply(&fixture, "--force", &map("two")).await, "configmap/a configured\n");
    assert!(
        apply(&fixture, "--force", &map("wrong"))
            .await
            .contains("cannot create the replacement, so the previous object was recreated")
    );
    fixture.check("get cm a -o jsonpath={.data.k}", expect!["two"]).await;
}
