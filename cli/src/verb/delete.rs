//! `stay delete`: by name, label or file; waits until the objects are gone.

use std::{io::BufRead, time::Duration};

use anyhow::bail;
use proto::k8s::meta::v1::DeleteOptions;

use crate::{
    deletion, duration,
    failure::Failures,
    flags::{DryRun, Filenames, SelectorFlags},
    output::{ResourceObject, Streams},
    resource::line_name,
    selection::{ObjectRef, Selection},
    session::{Session, is_not_found},
    watch,
};

/// Delete objects. Examples: `stay delete pod web`, `stay delete -f web.yaml`, `stay delete pods -l app=web`
#[derive(Debug, clap::Args)]
pub struct Delete {
    /// Objects to delete, as TYPE NAME..., TYPE/NAME..., or TYPE with -l or --all
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    /// Print only names
    #[arg(short, long, value_name = "FORMAT", value_parser = ["name"])]
    pub output: Option<String>,
    /// Select all objects of this type in the namespace
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Wait until the objects have been deleted
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    pub wait: bool,
    /// Maximum time to wait, such as 30s or 5m; 0s waits indefinitely
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = duration::limit)]
    pub timeout: Duration,
    /// Termination grace period, in seconds; -1 uses each pod's own setting, and 0 is treated as 1 unless --force is
    /// set
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    pub grace_period: i64,
    /// Use a grace period of 1 second
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub now: bool,
    /// Delete immediately, without waiting for confirmation from the node
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    /// How to delete dependent objects: background, foreground or orphan
    #[arg(long, default_value = "background", num_args = 0..=1, require_equals = true, default_missing_value = "background")]
    pub cascade: String,
    /// Ignore objects that do not exist
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub ignore_not_found: bool,
    /// Preview the changes; "client" sends no request, and "server" runs all checks without saving anything
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// List the objects and ask for confirmation before deleting them
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub interactive: bool,
    /// Send a DELETE request to this REST API path, with the -f file as the body, and print the response
    #[arg(long, value_name = "PATH")]
    pub raw: Option<String>,
}

impl Delete {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if let Some(path) = &self.raw {
            let others = [
                ("arguments", !self.words.is_empty()),
                ("selectors", self.selector_flags.selector.is_some() || self.selector_flags.field_selector.is_some()),
                ("--output", self.output.is_some()),
                ("--dry-run", self.dry_run != DryRun::None),
                ("--interactive", self.interactive),
            ];
            return super::raw::run(http::Method::DELETE, path, &self.files, &others, session, streams).await;
        }
        let options = self.options()?;
        if self.force {
            writeln!(
                streams.err,
                "Warning: Immediate deletion does not wait for confirmation that the running resource has been terminated. \
                 The resource may continue to run on the cluster indefinitely."
            )?;
        }
        let selection = Selection::new(&self.words, &self.files, &self.selector_flags, self.all);
        let objects = selection.references(session, streams).await?;
        if objects.is_empty() {
            writeln!(streams.err, "No resources found")?;
        } else if self.interactive && !is_confirmed(&objects, &mut std::io::stdin().lock(), streams)? {
            return Ok(writeln!(streams.out, "deletion is cancelled")?);
        }
        let (mut failures, mut leaving) = (Failures::default(), Vec::new());
        for one in objects {
            match self.delete(session, &one, &options).await {
                Ok(uid) => {
                    self.print(&one, streams)?;
                    leaving.extend(uid.map(|uid| (one, uid)));
                }
                Err(error) if is_not_found(&error) && self.ignores_missing() => {}
                Err(error) => failures.report(streams, &error)?,
            }
        }
        if self.wait {
            let gone = async {
                for (one, uid) in &leaving {
                    watch::wait_until_deleted(session, one.target.clone(), uid).await?;
                }
                anyhow::Ok(())
            };
            duration::within(self.timeout, gone).await?;
        }
        failures.into_result()
    }

    fn ignores_missing(&self) -> bool {
        self.ignore_not_found || self.all || self.selector_flags.selector.is_some()
    }

    fn options(&self) -> anyhow::Result<DeleteOptions> {
        let propagation = deletion::propagation(&self.cascade)?;
        let grace = match (self.grace_period, self.now, self.force) {
            // A grace period of 0 needs --force.
            (0, false, false) => Some(1),
            (_, true, true) => bail!("--force and --now cannot be specified together"),
            (seconds, true, _) if seconds >= 0 => bail!("--now and --grace-period cannot be specified together"),
            (_, true, _) => Some(1),
            (..0, _, true) => Some(0),
            (..0, _, false) => None,
            (seconds, ..) => Some(seconds),
        };
        let dry_run = if self.dry_run == DryRun::Server { vec!["All".to_owned()] } else { Vec::new() };
        Ok(DeleteOptions {
            grace_period_seconds: grace,
            propagation_policy: Some(propagation),
            dry_run,
            ..Default::default()
        })
    }

    /// Returns the uid of an object that still exists, because of a grace period or finalizers.
    async fn delete(
        &self,
        session: &Session,
        one: &ObjectRef,
        options: &DeleteOptions,
    ) -> anyhow::Result<Option<String>> {
        if self.dry_run == DryRun::Client {
            session.get(one.target.clone()).await?;
            return Ok(None);
        }
        let answer = session.delete(one.target.clone(), options.clone()).await?;
        if answer.gone || self.dry_run == DryRun::Server {
            return Ok(None);
        }
        let object = answer.object.unwrap_or_default();
        Ok(Some(ResourceObject { info: one.info, object }.meta()?.uid))
    }

    fn print(&self, one: &ObjectRef, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (kind, name) = (line_name(one.info), &one.target.name);
        match &self.output {
            Some(_) => writeln!(streams.out, "{kind}/{name}")?,
            _ => {
                let done = if self.force { "force deleted" } else { "deleted" };
                let place = match one.target.namespace.as_str() {
                    "" => String::new(),
                    namespace => format!(" from {namespace} namespace"),
                };
                writeln!(streams.out, "{kind} {name:?} {done}{place}{}", self.dry_run.suffix())?;
            }
        }
        Ok(streams.out.flush()?)
    }
}

fn is_confirmed(objects: &[ObjectRef], input: &mut dyn BufRead, streams: &mut Streams<'_>) -> anyhow::Result<bool> {
    writeln!(streams.out, "You are about to delete the following {} resource(s):", objects.len())?;
    objects.iter().try_for_each(|one| writeln!(streams.out, "{}", one.line_name()))?;
    write!(streams.out, "Do you want to continue? (y/N): ")?;
    streams.out.flush()?;
    let mut answer = String::new();
    input.read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("y"))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn objects_are_deleted_by_name_and_by_file() {
        let fixture = Fixture::new().await;
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, labels: {app: x}}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: b}\n";
        let file = fixture.file("maps.yaml", text);
        fixture.run(&format!("create -f {file}")).await;
        fixture.check("delete cm -l app=x", expect!["configmap \"a\" deleted from default namespace\n"]).await;
        fixture
            .check(
                &format!("delete -f {file}"),
                expect![[r#"
            configmap "b" deleted from default namespace
            stderr: Error from server (NotFound): configmaps "a" not found
            exit code 1
        "#]],
            )
            .await;
        fixture.check(&format!("delete -f {file} --ignore-not-found"), expect![""]).await;
    }

    #[tokio::test]
    async fn only_a_name_is_printed_in_another_format() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n").await;
        let text = fixture.run("delete cm a -o yaml").await;
        assert!(text.contains("invalid value 'yaml' for '--output <FORMAT>'"), "{text}");
        fixture.check("delete cm a -o name", expect!["configmap/a\n"]).await;
    }

    #[tokio::test]
    async fn what_is_meant_must_be_said() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "delete pods",
                expect![[r#"
            stderr: error: resource(s) were provided, but no name was specified
            exit code 1
        "#]],
            )
            .await;
        fixture
            .check(
                "delete pod a --cascade=maybe",
                expect![[r#"
            stderr: error: invalid cascade value (maybe). Must be "background", "foreground", or "orphan"
            exit code 1
        "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn a_pod_that_takes_its_time_is_waited_for() {
        let fixture = Fixture::new().await;
        let text = "apiVersion: v1\nkind: Pod\nmetadata: {name: slow}\nspec: {nodeName: n1, containers: [{name: a, image: i}]}\n";
        fixture.create(text).await;
        let its_node = async {
            let is_leaving = |pod: proto::k8s::core::v1::Pod| objects::pod::is_deleting(&pod);
            fixture
                .fake
                .until("the pod is being deleted", |fake| fake.get("default", "slow").is_some_and(is_leaving))
                .await;
            fixture.fake.remove::<proto::k8s::core::v1::Pod>("default", "slow");
        };
        let (text, ()) = tokio::join!(fixture.run("delete pod slow"), its_node);
        assert_eq!(text, "pod \"slow\" deleted from default namespace\n");
    }

    #[test]
    fn only_a_y_confirms() {
        for (answer, expected) in [("y\n", true), ("Y\n", true), ("n\n", false), ("\n", false), ("", false)] {
            let mut streams = super::Streams { out: &mut Vec::new(), err: &mut Vec::new() };
            assert_eq!(super::is_confirmed(&[], &mut answer.as_bytes(), &mut streams).unwrap(), expected, "{answer}");
        }
    }
}
