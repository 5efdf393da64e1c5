//! `stay replace`: replaces objects by what files declare.

use anyhow::{Context as _, bail};
use api_client::Target;
use serde_json::Value;

use crate::{
    deletion::DeletionFlags,
    failure::Failures,
    flags::{DryRun, Filenames, WriteFlags},
    last_applied,
    manifest::{self, Manifest},
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    session::{Session, write_options},
};

/// Replace objects from files; fields omitted from the files are removed
#[derive(Debug, clap::Args)]
pub struct Replace {
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub deletion_flags: DeletionFlags,
    /// Replace a subresource, such as status
    #[arg(long)]
    pub subresource: Option<String>,
    /// Send the unmodified file to this REST API path in a PUT request, and print the response
    #[arg(long, value_name = "PATH")]
    pub raw: Option<String>,
    /// Save the configuration in an annotation for later use by `stay apply`
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub save_config: bool,
    #[command(flatten)]
    pub write_flags: WriteFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Replace {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let deletion = &self.deletion_flags;
        if let Some(path) = &self.raw {
            let others = [
                ("--output", self.print_flags.output.is_some()),
                ("--dry-run", self.write_flags.dry_run != DryRun::None),
                ("--force", deletion.force),
                ("--subresource", self.subresource.is_some()),
            ];
            return super::raw::run(http::Method::PUT, path, &self.files, &others, session, streams).await;
        }
        if !deletion.force && (deletion.options().grace_period_seconds.is_some() || !deletion.timeout.is_zero()) {
            bail!("--grace-period and --timeout must have --force specified");
        }
        if deletion.force && self.subresource.is_some() {
            bail!("--force deletes the whole object: it cannot be used with --subresource");
        }
        if deletion.force && self.write_flags.dry_run != DryRun::None {
            bail!("--dry-run can not be used when --force is set");
        }
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&self.print_flags, self.write_flags.dry_run);
        for manifest in manifest::read(&self.files, session, self.write_flags.validate, streams.err).await? {
            match self.replace(session, &manifest).await {
                Ok(replaced) => printer.print(streams, &replaced, "replaced")?,
                Err(error) => {
                    let context = format!("error when replacing {:?}", manifest.source);
                    failures.report(streams, &error.context(context))?;
                }
            }
        }
        failures.into_result()
    }

    async fn replace(&self, session: &Session, manifest: &Manifest) -> anyhow::Result<ResourceObject> {
        let mut declared = last_applied::saved(&manifest.value, self.save_config);
        if !self.deletion_flags.force && self.write_flags.dry_run != DryRun::Client {
            set_version(session, manifest, &mut declared).await?;
        }
        let info = manifest.info;
        let object =
            if self.deletion_flags.force { manifest.new_object(&declared)? } else { manifest.object(&declared)? };
        if self.write_flags.dry_run == DryRun::Client {
            return Ok(ResourceObject { info, object });
        }
        let options = write_options(self.write_flags.dry_run, &self.write_flags.field_manager);
        let object = match self.deletion_flags.force {
            true => {
                // As in kubectl, a pod is never removed before its node has stopped it.
                let grace_period =
                    self.deletion_flags.grace_period.map(|seconds| if seconds == 0 { 1 } else { seconds });
                let deletion = DeletionFlags { grace_period, ..self.deletion_flags.clone() };
                deletion.remove(session, manifest.target()).await.context("cannot delete the existing object")?;
                session.create(manifest.target(), object, options).await?
            }
            false => {
                let subresource = self.subresource.clone().unwrap_or_default();
                session.update(Target { subresource, ..manifest.target() }, object, options).await?
            }
        };
        Ok(ResourceObject { info, object })
    }
}

/// Names the version of the present object, unless the manifest names one: the server replaces some kinds only so.
async fn set_version(session: &Session, manifest: &Manifest, declared: &mut Value) -> anyhow::Result<()> {
    if declared["metadata"]["resourceVersion"].as_str().is_some_and(|version| !version.is_empty()) {
        return Ok(());
    }
    // The server says better what is wrong with the write, and it creates some kinds that are missing.
    if let Ok(present) = session.get(manifest.target()).await {
        declared["metadata"]["resourceVersion"] = proto::envelope::metadata(&present.raw)?.resource_version.into();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::meta::v1::Status;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn what_a_file_lacks_is_removed() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {x: '1', y: '2'}\n").await;
        let uid = fixture.run("get cm a -o jsonpath={.metadata.uid}").await;
        let file = fixture.file("a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {x: '3'}\n");
        fixture.check(&format!("replace -f {file}"), expect!["configmap/a replaced\n"]).await;
        assert_eq!(fixture.run("get cm a -o jsonpath={.data}").await, r#"{"x":"3"}"#);
        assert_eq!(fixture.run("get cm a -o jsonpath={.metadata.uid}").await, uid);
        fixture.check(&format!("replace --force -f {file}"), expect!["configmap/a replaced\n"]).await;
        assert_ne!(fixture.run("get cm a -o jsonpath={.metadata.uid}").await, uid);
    }

    /// As the server does for PodDisruptionBudgets, Leases and others.
    #[allow(clippy::result_large_err, reason = "the hook's signature")]
    #[tokio::test]
    async fn an_object_is_replaced_at_its_present_version_unless_the_file_names_one() {
        let fixture = Fixture::new().await;
        let text = "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: a}\nspec: {minAvailable: 1}\n";
        fixture.create(text).await;
        fixture.fake.refuse(|verb, _, object| {
            let meta = object.map(|object| proto::envelope::metadata(&object.raw).unwrap()).unwrap_or_default();
            if verb != "update" || !meta.resource_version.is_empty() {
                return Ok(());
            }
            let message = "metadata.resourceVersion: Invalid value: 0: must be specified for an update".into();
            Err(Status { status: "Failure".into(), reason: "Invalid".into(), code: 422, message, ..Status::default() })
        });
        let file = fixture.file("a.yaml", text);
        fixture.check(&format!("replace -f {file}"), expect!["poddisruptionbudget.policy/a replaced\n"]).await;
        let file = fixture.file("a.yaml", &text.replace("name: a", "name: a, resourceVersion: '1'"));
        let refused = fixture.run(&format!("replace -f {file}")).await;
        assert!(refused.contains("the object has been modified"), "{refused}");
    }

    #[tokio::test]
    async fn a_dry_run_with_force_is_refused() {
        let fixture = Fixture::new().await;
        for dry_run in ["server", "client"] {
            fixture
                .check(
                    &format!("replace --force --dry-run={dry_run} -f a.yaml"),
                    expect![[r#"
                        stderr: error: --dry-run can not be used when --force is set
                        exit code 1
                    "#]],
                )
                .await;
        }
    }

    /// It names its version, which a create refuses: the object was deleted and did not come back.
    #[tokio::test]
    async fn an_exported_object_can_be_created_again() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n").await;
        let exported = fixture.run("get cm a -o yaml").await;
        assert!(exported.contains("resourceVersion"), "{exported}");
        let file = fixture.file("a.yaml", &exported);
        fixture.check(&format!("replace --force -f {file}"), expect!["configmap/a replaced\n"]).await;
        for verb in ["create", "apply"] {
            fixture.run("delete cm a").await;
            assert_eq!(fixture.run(&format!("{verb} -f {file}")).await, "configmap/a created\n");
        }
    }

    #[tokio::test]
    async fn the_configuration_that_a_file_has_saved_is_renewed() {
        let fixture = Fixture::new().await;
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  annotations:\n    \
                    kubectl.kubernetes.io/last-applied-configuration: '{}'\ndata: {x: 'old'}\n";
        let saved = || {
            let map: proto::k8s::core::v1::ConfigMap = fixture.fake.get("default", "a").unwrap();
            map.metadata.unwrap().annotations[objects::annotation::LAST_APPLIED].clone()
        };
        fixture.create(text).await;
        assert!(saved().contains(r#""x":"old""#), "{}", saved());
        let file = fixture.file("a.yaml", &text.replace("old", "new"));
        fixture.check(&format!("replace -f {file}"), expect!["configmap/a replaced\n"]).await;
        assert!(saved().contains(r#""x":"new""#), "{}", saved());
    }

    #[tokio::test]
    async fn a_missing_object_is_not_created() {
        let fixture = Fixture::new().await;
        let file = fixture.file("a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n");
        fixture
            .check(
                &format!("replace -f {file}"),
                expect![[r#"
                    stderr: Error from server (NotFound): error when replacing "a.yaml": configmaps "a" not found
                    exit code 1
                "#]],
            )
            .await;
    }
}
