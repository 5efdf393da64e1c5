//! `stay scale`: sets the number of replicas.

use std::time::Duration;

use anyhow::{Context as _, bail};
use api_client::Target;
use proto::{forestay::api::v1::patch_request::Type, k8s::autoscaling::v1 as autoscaling};
use serde_json::json;

use crate::{
    duration,
    failure::Failures,
    flags::{DryRun, Filenames, SelectorFlags},
    output::{self, PrintFlags, ResourceObject, Streams},
    selection::{ObjectRef, Selection},
    session::{Session, write_options},
};

/// Time between two looks at the number of replicas.
const POLL_DELAY: Duration = Duration::from_millis(250);

/// Set the number of replicas. Example: `stay scale rc/web --replicas=5`
#[derive(Debug, clap::Args)]
pub struct Scale {
    /// Objects to scale, as TYPE NAME... or TYPE/NAME...
    pub words: Vec<String>,
    /// Desired number of replicas
    #[arg(long, required = true)]
    pub replicas: u32,
    /// Scale only if spec.replicas currently has this value
    #[arg(long)]
    pub current_replicas: Option<u32>,
    /// Update only if the object has this resourceVersion
    #[arg(long)]
    pub resource_version: Option<String>,
    /// Preview the changes; "client" sends no request, and "server" runs all checks without saving anything
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Maximum time to wait for scaling to finish, such as 30s or 5m; 0s does not wait
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = duration::limit)]
    pub timeout: Duration,
    /// Select all objects of this type
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Scale {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let selection = Selection::new(&self.words, &self.files, &self.selector_flags, self.all);
        let (mut failures, mut is_first) = (Failures::default(), true);
        for object in selection.references(session, streams).await? {
            match self.scale(session, &object.target).await {
                Ok(()) => self.print(session, object, std::mem::take(&mut is_first), streams).await?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    async fn print(
        &self,
        session: &Session,
        scaled: ObjectRef,
        is_first: bool,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let Some(format) = &self.print_flags.output else {
            writeln!(streams.out, "{} scaled{}", scaled.line_name(), self.dry_run.suffix())?;
            return Ok(());
        };
        let found = ResourceObject { info: scaled.info, object: session.get(scaled.target).await? };
        output::separate(streams.out, format, is_first)?;
        output::print_one(streams.out, format, &found, self.print_flags.show_managed_fields)
    }

    async fn scale(&self, session: &Session, target: &Target) -> anyhow::Result<()> {
        let scale = Target { subresource: "scale".to_owned(), ..target.clone() };
        if let Some(expected) = self.current_replicas {
            let current = session.get(scale.clone()).await?;
            let found: autoscaling::Scale = current.decode_as().context("cannot read the scale subresource")?;
            let replicas = found.spec.map_or(0, |spec| spec.replicas);
            if i64::from(replicas) != i64::from(expected) {
                bail!("Expected replicas to be {expected}, was {replicas}");
            }
        }
        if self.dry_run == DryRun::Client {
            session.get(target.clone()).await?;
            return Ok(());
        }
        let mut patch = json!({"spec": {"replicas": self.replicas}});
        if let Some(revision) = &self.resource_version {
            patch["metadata"] = json!({"resourceVersion": revision});
        }
        let options = write_options(self.dry_run, "stay");
        session.patch(scale.clone(), Type::Merge, patch.to_string().into_bytes(), options).await?;
        if self.timeout.is_zero() || self.dry_run != DryRun::None {
            return Ok(());
        }
        duration::within(self.timeout, self.wait(session, scale)).await
    }

    /// Follows `scaleHasDesiredReplicas`: ends too when somebody else wants another number.
    async fn wait(&self, session: &Session, scale: Target) -> anyhow::Result<()> {
        loop {
            let found: autoscaling::Scale =
                session.get(scale.clone()).await?.decode_as().context("cannot read the scale subresource")?;
            let (wanted, present) =
                (found.spec.unwrap_or_default().replicas, found.status.unwrap_or_default().replicas);
            if wanted == present || i64::from(wanted) != i64::from(self.replicas) {
                return Ok(());
            }
            session.delay(POLL_DELAY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn what_was_scaled_is_shown_in_the_format_that_is_asked_for() {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: ReplicationController\nmetadata: {name: web}\nspec: {replicas: 1}\n")
            .await;
        fixture
            .check(
                "scale rc/web --replicas=2 --dry-run=client",
                expect!["replicationcontroller/web scaled (dry run)\n"],
            )
            .await;
        fixture
            .check("scale rc/web --replicas=2 --dry-run=client -o name", expect!["replicationcontroller/web\n"])
            .await;
    }

    #[tokio::test]
    async fn a_missing_controller_cannot_be_scaled() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "scale rc/web --replicas=5",
                expect![[r#"
            stderr: Error from server (NotFound): replicationcontrollers "web" not found
            exit code 1
        "#]],
            )
            .await;
        fixture
            .check(
                "scale rc --replicas=5",
                expect![[r#"
            stderr: error: resource(s) were provided, but no name was specified
            exit code 1
        "#]],
            )
            .await;
    }
}
