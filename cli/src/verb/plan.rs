//! `stay plan`: where the pods of manifests would run, and what would be in the way.

mod difference;
mod disrupt;

use std::collections::BTreeSet;

use anyhow::ensure;
use api_client::Error;
use diagnosis::plan::{Change, Declared, plan};
use proto::{
    Kind as _,
    k8s::{apiextensions::v1::CustomResourceDefinition, core::v1::Namespace},
};

use self::disrupt::Disrupt;
use super::apply::{Apply, FieldConflict, ServerSideFlags};
use crate::{
    failure,
    flags::{DryRun, Filenames, Validate},
    manifest::{self, Manifest},
    output::{self, Format, ResourceObject, Streams},
    session::{Session, is_not_found},
};

/// Preview the effects of an apply, drain, node failure or deletion without changing anything
///
/// Exits with code 1 if anything would be rejected or lost, or if a pod would not run.
#[derive(Debug, clap::Args)]
pub struct Plan {
    #[command(subcommand)]
    pub disruption: Option<Disrupt>,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub server_side_flags: ServerSideFlags,
    /// Name of the field manager, such as helm to preview the output of `helm template` with --server-side
    #[arg(long)]
    pub field_manager: Option<String>,
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long, global = true)]
    pub output: Option<Format>,
}

impl Plan {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        self.server_side_flags.check(DryRun::Server)?;
        if let Some(disruption) = self.disruption {
            ensure!(
                !self.server_side_flags.server_side && self.field_manager.is_none(),
                "--server-side and --field-manager apply only to -f and -k"
            );
            ensure!(
                self.files.is_empty(),
                "-f and -k plan an apply operation and cannot precede a subcommand: plan one operation at a time"
            );
            return Box::pin(disruption.run(self.output.as_ref(), session, streams)).await;
        }
        let manifests = manifest::read(&self.files, session, Validate::Strict, streams.err).await?;
        let apply = Apply::dry_run(self.files, self.field_manager.as_deref().unwrap_or("stay"), self.server_side_flags);
        let (mut declared, mut diffs, mut new) = (Vec::new(), Vec::new(), NewOwners::default());
        for manifest in &manifests {
            let (one, diff) = declare(&apply, session, manifest, &new, streams).await?;
            if one.change == Change::Created {
                new.add(manifest);
            }
            declared.push(one);
            diffs.push(diff);
        }
        let mut plan = plan(session.diagnosis_source()?, &declared).await?;
        plan.objects.iter_mut().zip(diffs).for_each(|(object, diff)| object.diff = diff);
        output::print_result(streams.out, self.output.as_ref(), &plan)?;
        Ok(u8::from(!plan.is_feasible()))
    }
}

/// Namespaces and definitions that the manifests create: without them, the server cannot judge what belongs to them.
#[derive(Default)]
struct NewOwners(BTreeSet<String>);

impl NewOwners {
    fn add(&mut self, manifest: &Manifest) {
        if [Namespace::KIND, CustomResourceDefinition::KIND].contains(&manifest.info.resource.kind.as_str()) {
            self.0.insert(manifest.name.clone());
        }
    }

    fn has_owner_of(&self, manifest: &Manifest) -> bool {
        self.0.contains(&manifest.namespace) || self.0.contains(&manifest.definition_name())
    }
}

/// What the server says to a manifest, in a dry run, and the lines that would change.
async fn declare(
    apply: &Apply,
    session: &Session,
    manifest: &Manifest,
    new: &NewOwners,
    streams: &mut Streams<'_>,
) -> anyhow::Result<(Declared, Vec<String>)> {
    let error = match apply.result(session, manifest, streams).await {
        Ok((found, _)) => {
            let (change, diff) = match session.get(manifest.target()).await {
                Err(error) if is_not_found(&error) => (Change::Created, Vec::new()),
                current => {
                    let current = ResourceObject { info: manifest.info, object: current? };
                    let (before, mut after) = (current.value()?, found.value()?);
                    if apply.write_flags.field_manager == "helm" {
                        difference::keep_helm_metadata(&before, &mut after);
                    }
                    let diff = difference::lines(before, after);
                    (if diff.is_empty() { Change::Unchanged } else { Change::Configured }, diff)
                }
            };
            return Ok((Declared { change, object: found.object, refusal: String::new() }, diff));
        }
        Err(error) => error,
    };
    let object = manifest.new_object(&manifest.value)?;
    let refusal = error.chain().find_map(|cause| cause.downcast_ref::<Error>());
    let (change, refusal) = match refusal {
        Some(_) if is_not_found(&error) && new.has_owner_of(manifest) => (Change::Unchecked, String::new()),
        None if error.is::<FieldConflict>() => (Change::Refused, error.to_string()),
        Some(Error::Unavailable(_) | Error::Timeout(_) | Error::Unauthorized(_)) | None => return Err(error),
        Some(refusal) => (Change::Refused, failure::of_server(refusal, "")),
    };
    Ok((Declared { change, object, refusal }, Vec::new()))
}

#[cfg(test)]
mod tests {
    use api_client::error::failure;
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const NODES: &str = "
apiVersion: v1
kind: Node
metadata: {name: n1}
status: {conditions: [{type: Ready, status: 'True'}], allocatable: {cpu: '2', memory: 4Gi, pods: '110'}}
---
apiVersion: v1
kind: Node
metadata: {name: n2}
status: {conditions: [{type: Ready, status: 'True'}], allocatable: {cpu: '1', memory: 4Gi, pods: '110'}}
";

    fn web(replicas: u32) -> String {
        let container = "{name: web, image: web:1, resources: {requests: {cpu: 800m}}}";
        format!(
            "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\nspec: {{replicas: {replicas}, selector: \
             {{matchLabels: {{app: web}}}}, template: {{metadata: {{labels: {{app: web}}}}, spec: {{containers: \
             [{container}]}}}}}}\n"
        )
    }

    #[tokio::test]
    async fn pods_are_placed_and_nothing_is_changed() {
        let fixture = Fixture::new().await;
        fixture.create(NODES).await;
        let before = fixture.fake.revision();
        let file = fixture.file("web.yaml", &web(3));
        fixture
            .check(
                &format!("plan -f {file}"),
                expect![[r#"
                    deployment/web  would be created
                      n1: 2 pods
                      n2: 1 pod

                    All 3 new pods would run. Nothing was changed.
                "#]],
            )
            .await;
        let file = fixture.file("web.yaml", &web(4));
        fixture.check(&format!("plan -f {file}"), expect![[r#"
            deployment/web  would be created
              n1: 2 pods
              n2: 1 pod
            ! 1 pod would not run. No node fits a pod of deployment/web: n1 and n2 have insufficient cpu: the pod requests 0.8, but the node with the most available, n1, has only 0.4.

            1 of 4 new pods would not run. Nothing was changed.
            exit code 1
        "#]]).await;
        fixture.check(&format!("plan -f {file} -o jsonpath={{.objects[0].pods[3].problem}}"), expect![[r#"
            No node fits a pod of deployment/web: n1 and n2 have insufficient cpu: the pod requests 0.8, but the node with the most available, n1, has only 0.4.exit code 1
        "#]]).await;
        assert_eq!(fixture.fake.revision(), before);
    }

    #[tokio::test]
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    async fn what_the_server_refuses_is_said_with_its_reason() {
        let fixture = Fixture::new().await;
        fixture.create(NODES).await;
        fixture.fake.refuse(|_, target, _| match target.resource.as_str() {
            "pods" => Err(failure(403, "Forbidden", "pods \"web-x\" is forbidden: exceeded quota: small")),
            "configmaps" => Err(failure(403, "Forbidden", "configmaps \"web\" is forbidden: no")),
            _ => Ok(()),
        });
        let map = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n";
        let file = fixture.file("web.yaml", &format!("{}{map}", web(1)));
        fixture
            .check(
                &format!("plan -f {file}"),
                expect![[r#"
                    deployment/web  would be created
                    ! 1 pod would not run. The API server rejects them: pods "web-x" is forbidden: exceeded quota: small.
                    configmap/web   would be rejected
                    ! Error from server (Forbidden): configmaps "web" is forbidden: no

                    1 object would be rejected. 1 of 1 new pods would not run. Nothing was changed.
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn objects_of_a_new_namespace_are_placed_as_they_are_declared() {
        let fixture = Fixture::new().await;
        fixture.create(NODES).await;
        let namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n---\n";
        let file = fixture.file(
            "web.yaml",
            &format!("{namespace}{}", web(1).replace("name: web}\nspec", "name: web, namespace: shop}\nspec")),
        );
        fixture
            .check(
                &format!("plan -n shop -f {file}"),
                expect![[r#"
                    namespace/shop  would be created
                    deployment/web  would be created; not checked, because its namespace or CRD does not exist yet
                      n1: 1 pod

                    The new pod would run. Nothing was changed.
                "#]],
            )
            .await;
    }
}
