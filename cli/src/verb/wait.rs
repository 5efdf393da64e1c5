//! `stay wait`: waits until objects exist, are deleted, or have a condition or a field.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use jiff::SignedDuration;
use serde_json::Value;

use crate::{
    duration,
    failure::Failures,
    flags::{DryRun, Filenames, SelectorFlags},
    output::{JsonPath, PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::{ObjectRef, Selection},
    session::{Session, is_not_found},
    watch::{ObjectWatch, wait_until_deleted},
};

/// A negative timeout.
const WEEK: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Time between two searches for objects that do not exist yet.
const SEARCH_DELAY: Duration = Duration::from_millis(500);

/// Wait for objects to reach a condition. Example: `stay wait --for=condition=Ready pod/web --timeout=60s`
#[derive(Debug, clap::Args)]
pub struct Wait {
    /// Objects to wait for, as TYPE NAME..., TYPE/NAME..., or TYPE with -l or --all
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    /// Select all objects of this type in the namespace
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Condition to wait for: create, delete, condition=NAME[=STATUS] or jsonpath={PATH}[=VALUE]; multiple conditions
    /// are checked in order
    #[arg(long = "for", value_name = "CONDITION", required = true, value_parser = Condition::parse)]
    pub conditions: Vec<Condition>,
    /// Maximum time to wait, such as 30s or 5m; 0s checks once, and a negative duration waits for a week
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = duration::signed, allow_hyphen_values = true)]
    pub timeout: SignedDuration,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// What is waited for.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    Create,
    Delete,
    /// A status condition by type and status.
    Status(String, String),
    /// A field that is present, or has a value.
    Field(JsonPath, Option<String>),
}

impl Condition {
    fn parse(text: &str) -> anyhow::Result<Self> {
        match text.to_lowercase().as_str() {
            "create" => return Ok(Self::Create),
            "delete" => return Ok(Self::Delete),
            _ => {}
        }
        if let Some(condition) = text.strip_prefix("condition=") {
            let (name, status) = condition.split_once('=').unwrap_or((condition, "true"));
            return Ok(Self::Status(name.to_owned(), status.to_owned()));
        }
        let path = text.strip_prefix("jsonpath=").with_context(|| format!("unrecognized condition: {text:?}"))?;
        // The value follows the path's closing brace; the path itself may contain equals signs.
        let (path, value) = match path.rfind('}') {
            Some(end) => (&path[..=end], path[end + 1..].strip_prefix('=')),
            None => path.split_once('=').map_or((path, None), |(path, value)| (path, Some(value))),
        };
        let value = value.map(|value| value.trim_matches(['\'', '"']).to_owned());
        if value.as_ref().is_some_and(String::is_empty) {
            bail!(
                "jsonpath wait has to have a value after equal sign, like --for=jsonpath='{{.status.readyReplicas}}'=3"
            );
        }
        Ok(Self::Field(JsonPath::parse_path(path)?, value))
    }

    /// Whether an object has the condition or the field.
    ///
    /// # Errors
    /// If a path selects several values, or one that is no scalar.
    fn holds(&self, object: &Value) -> anyhow::Result<bool> {
        match self {
            Self::Create => Ok(true),
            Self::Delete => Ok(false),
            Self::Status(name, status) => Ok(has_condition(object, name, status)),
            Self::Field(path, value) => match (path.try_values(object).or_else(pending)?.as_slice(), value) {
                ([], _) => Ok(false),
                ([_], None) => Ok(true),
                ([Value::Object(_) | Value::Array(_)], _) => {
                    bail!("jsonpath leads to a nested object or list which is not supported")
                }
                ([Value::String(found)], Some(value)) => Ok(found.trim() == value.trim()),
                ([found], Some(value)) => {
                    let text = found.to_string();
                    Ok(text == value.trim())
                }
                _ => bail!("given jsonpath expression matches more than one value"),
            },
        }
    }
}

/// An element that a list does not have yet is waited for. Other errors would last.
fn pending<'a>(error: model::jsonpath::Error) -> anyhow::Result<Vec<&'a Value>> {
    if matches!(error, model::jsonpath::Error::OutOfBounds { .. }) { Ok(Vec::new()) } else { Err(error.into()) }
}

/// Conditions of an older generation do not count.
fn has_condition(object: &Value, name: &str, status: &str) -> bool {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array);
    let is_named =
        |condition: &&Value| condition["type"].as_str().is_some_and(|found| found.eq_ignore_ascii_case(name));
    let Some(condition) = conditions.into_iter().flatten().find(is_named) else { return false };
    let observed = condition.get("observedGeneration").or_else(|| object.pointer("/status/observedGeneration"));
    let generation = object["metadata"]["generation"].as_i64().unwrap_or(0);
    let is_old = observed.and_then(Value::as_i64).is_some_and(|observed| observed < generation);
    !is_old && condition["status"].as_str().is_some_and(|found| found.eq_ignore_ascii_case(status))
}

impl Wait {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let timeout = Duration::try_from(self.timeout).unwrap_or(WEEK);
        let deadline = tokio::time::Instant::now() + timeout;
        let mut objects = self.objects(session, streams).await?;
        if self.conditions.contains(&Condition::Create) {
            while objects.is_empty() {
                if tokio::time::Instant::now() >= deadline {
                    bail!("timed out waiting for the condition");
                }
                session.delay(SEARCH_DELAY).await;
                objects = self.objects(session, streams).await?;
            }
        }
        if objects.is_empty() && !self.conditions.contains(&Condition::Delete) {
            bail!("no matching resources found");
        }
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&self.print_flags, DryRun::None);
        for object in objects {
            for condition in &self.conditions {
                let reference = ObjectRef::of(&object)?;
                let shown = format!("{}/{}", reference.info.resource.plural, reference.target.name);
                let met = match timeout {
                    Duration::ZERO => check(session, &object, condition)
                        .await?
                        .with_context(|| format!("condition not met for {shown}")),
                    _ => match tokio::time::timeout_at(deadline, wait(session, &object, condition)).await {
                        Ok(met) => met,
                        Err(_) => Err(anyhow!("timed out waiting for the condition on {shown}")),
                    },
                };
                match met {
                    Ok(met) => printer.print(streams, &met, "condition met")?,
                    Err(error) => {
                        failures.report(streams, &error)?;
                        break;
                    }
                }
            }
        }
        failures.into_result()
    }

    /// The selected objects. Missing ones are an error, unless their creation or deletion is waited for.
    async fn objects(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<ResourceObject>> {
        let selection = Selection::new(&self.words, &self.files, &self.selector_flags, self.all);
        let may_be_missing = self.conditions.iter().any(|one| matches!(one, Condition::Create | Condition::Delete));
        let mut objects = Vec::new();
        for ObjectRef { info, target } in selection.references(session, streams).await? {
            match session.get(target).await {
                Ok(object) => objects.push(ResourceObject { info, object }),
                Err(error) if is_not_found(&error) && may_be_missing => {}
                Err(error) => return Err(error),
            }
        }
        Ok(objects)
    }
}

/// The object if the condition holds now.
async fn check(
    session: &Session,
    object: &ResourceObject,
    condition: &Condition,
) -> anyhow::Result<Option<ResourceObject>> {
    match session.get(ObjectRef::of(object)?.target).await {
        Ok(found) => {
            let found = ResourceObject { info: object.info, object: found };
            Ok(condition.holds(&found.value()?)?.then_some(found))
        }
        Err(error) if is_not_found(&error) && *condition == Condition::Delete => Ok(Some(object.clone())),
        Err(error) => Err(error),
    }
}

/// Watches the object until the condition holds.
async fn wait(session: &Session, object: &ResourceObject, condition: &Condition) -> anyhow::Result<ResourceObject> {
    let target = ObjectRef::of(object)?.target;
    if *condition == Condition::Delete {
        wait_until_deleted(session, target, &object.meta()?.uid).await?;
        return Ok(object.clone());
    }
    let mut states = ObjectWatch::new(session, target);
    loop {
        let state = states.next().await?.context("the object was deleted while waiting for the condition")?;
        let found = ResourceObject { info: object.info, object: state };
        if condition.holds(&found.value()?)? {
            return Ok(found);
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::{ConfigMap, Pod, PodCondition};

    use crate::verb::fixture::Fixture;

    async fn fixture() -> Fixture {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}]}\n")
            .await;
        fixture
    }

    #[tokio::test]
    async fn a_condition_is_waited_for() {
        let fixture = fixture().await;
        let becomes_ready = async {
            fixture.fake.edit::<Pod>("default", "web", |pod| {
                let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
                pod.status.get_or_insert_default().conditions = vec![ready];
            });
        };
        let (output, ()) = tokio::join!(fixture.run("wait pod/web --for=condition=ready"), becomes_ready);
        assert_eq!(output, "pod/web condition met\n");
        fixture
            .check(
                "wait pod/web --for=condition=Ready=false --timeout=0s",
                expect![[r#"
                    stderr: error: condition not met for pods/web
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn fields_are_compared_as_text() {
        let fixture = fixture().await;
        for (path, is_met) in [
            ("{.status.phase}=Pending", true),
            ("{.status.phase}", true),
            ("{.spec.terminationGracePeriodSeconds}=30", true),
            ("{.status.phase}=Running", false),
            ("{.status.hostIP}", false),
            (r#"{.spec.containers[?(@.name=="a")].image}=i"#, true),
        ] {
            let output = fixture.run(&format!("wait pod web --for=jsonpath={path} --timeout=0s")).await;
            assert_eq!(output == "pod/web condition met\n", is_met, "{path}: {output}");
        }
    }

    #[tokio::test]
    async fn creation_and_deletion_are_waited_for() {
        let fixture = fixture().await;
        let (output, waiting) = fixture.start("wait pod web --for=jsonpath={.status.phase}=Pending --for=delete");
        let deletion = async {
            output.wait_for("pod/web condition met\n").await;
            fixture.run("delete pod web").await;
        };
        tokio::join!(waiting, deletion);
        assert_eq!(output.text(), "pod/web condition met\npod/web condition met\n");
        fixture.check("wait pod web --for=delete", expect![""]).await;
        let creation = async {
            let mut map = ConfigMap::default();
            (proto::Kind::meta_mut(&mut map).name, proto::Kind::meta_mut(&mut map).namespace) =
                ("a".into(), "default".into());
            fixture.client.create(&map).await.unwrap();
        };
        let (output, ()) = tokio::join!(fixture.run("wait cm/a --for=create"), creation);
        assert_eq!(output, "configmap/a condition met\n");
        fixture
            .check(
                "wait pod web --for=condition=Ready",
                expect![[r#"
                    stderr: Error from server (NotFound): pods "web" not found
                    exit code 1
                "#]],
            )
            .await;
    }
}
