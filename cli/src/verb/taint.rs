//! `stay taint`: sets and removes taints of nodes.

use anyhow::{Context as _, bail};
use objects::{taint, validate};
use serde_json::{Value, json};

use crate::{
    failure::Failures,
    flags::{PatchFlags, SelectorFlags},
    modification::Modifier,
    output::{PrintFlags, ResultPrinter, Streams},
    pairs, resource,
    selection::Selection,
    session::Session,
};

const EFFECTS: [&str; 3] = [taint::NO_SCHEDULE, taint::PREFER_NO_SCHEDULE, taint::NO_EXECUTE];

/// Set and remove node taints. Example: `stay taint nodes n1 dedicated=db:NoSchedule old-`
#[derive(Debug, clap::Args)]
pub struct Taint {
    /// Nodes to update, as `nodes NAME...`, followed by KEY=VALUE:EFFECT to set a taint, or by KEY:EFFECT- or KEY- to
    /// remove one
    #[arg(value_name = "nodes NAME | KEY=VALUE:EFFECT | KEY:EFFECT-")]
    pub words: Vec<String>,
    /// Label selector for the nodes, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Select all nodes
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Allow overwriting taints that already have a value
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub overwrite: bool,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// A taint to set, or to remove; then an empty effect stands for all effects.
#[derive(Clone, Debug, PartialEq)]
struct NewTaint {
    key: String,
    value: String,
    effect: String,
}

#[derive(Debug, Default)]
struct Changes {
    set: Vec<NewTaint>,
    remove: Vec<NewTaint>,
}

impl Taint {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let is_change = |word: &str| word.contains(['=', ':']) || word.ends_with('-');
        let (words, changes) = pairs::split_by(&self.words, "taint", is_change)?;
        let Some(kind) = words.first() else { bail!("one or more resources must be specified as <resource> <name>") };
        if changes.is_empty() {
            bail!("at least one taint update is required");
        }
        if resource::lookup(kind)?.resource.kind != "Node" {
            bail!("invalid resource type {kind}, only node types are supported");
        }
        let changes = Changes::parse(&changes)?;
        let selectors = SelectorFlags { selector: self.selector.clone(), ..Default::default() };
        let selection = Selection { words, selectors, all: self.all, ..Default::default() };
        let (mut failures, modifier) =
            (Failures::default(), Modifier { session, flags: &self.patch_flags, is_local: false });
        let mut printer = ResultPrinter::new(&self.print_flags, self.patch_flags.dry_run);
        for node in selection.objects(session, streams, &mut failures).await? {
            let mut value = node.value()?;
            let changed = match changes.apply(&mut value, self.overwrite) {
                Ok(operation) => modifier.modify(&node, &value).await.map(|changed| (changed, operation)),
                Err(error) => Err(error),
            };
            match changed {
                Ok((changed, operation)) => printer.print(streams, &changed.unwrap_or(node), operation)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }
}

impl NewTaint {
    /// Parses `key=value:effect`, `key:effect` or `key`.
    fn parse(text: &str) -> anyhow::Result<Self> {
        let (pair, effect) = text.split_once(':').unwrap_or((text, ""));
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if !effect.is_empty() && !EFFECTS.contains(&effect) {
            bail!("invalid taint effect: {effect}, unsupported taint effect: use {}", EFFECTS.join(", "));
        }
        let problems = [validate::qualified_name(key), validate::label_value(value)].concat();
        if !problems.is_empty() {
            bail!("invalid taint spec: {text}, {}", problems.join("; "));
        }
        Ok(Self { key: key.to_owned(), value: value.to_owned(), effect: effect.to_owned() })
    }

    fn covers(&self, taint: &Value) -> bool {
        taint["key"] == self.key.as_str() && (self.effect.is_empty() || taint["effect"] == self.effect.as_str())
    }
}

impl Changes {
    fn parse(words: &[String]) -> anyhow::Result<Self> {
        let mut changes = Self::default();
        for word in words {
            if let Some(removed) = word.strip_suffix('-') {
                changes.remove.push(NewTaint::parse(removed)?);
                continue;
            }
            let taint = NewTaint::parse(word)?;
            if taint.effect.is_empty() {
                bail!("invalid taint spec: {word}: add an effect, such as {word}:NoSchedule");
            }
            if changes.set.iter().any(|other| (&other.key, &other.effect) == (&taint.key, &taint.effect)) {
                bail!("duplicated taints with the same key and effect: {word}");
            }
            changes.set.push(taint);
        }
        let is_set = |removed: &&NewTaint| {
            let same =
                |set: &NewTaint| set.key == removed.key && (removed.effect.is_empty() || set.effect == removed.effect);
            changes.set.iter().any(same)
        };
        let both: Vec<String> =
            changes.remove.iter().filter(is_set).map(|taint| format!("{}={}", taint.key, taint.effect)).collect();
        if !both.is_empty() {
            bail!("can not both modify and remove the following taint(s) in the same command: {}", both.join(", "));
        }
        Ok(changes)
    }

    /// Changes the taints of a node; returns what was done.
    fn apply(&self, node: &mut Value, overwrites: bool) -> anyhow::Result<&'static str> {
        let name = node["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let mut taints = node["spec"]["taints"].as_array().cloned().unwrap_or_default();
        let present: Vec<&str> = self
            .set
            .iter()
            .filter(|new| taints.iter().any(|taint| new.covers(taint)))
            .map(|new| new.key.as_str())
            .collect();
        if !present.is_empty() && !overwrites {
            let keys = present.join(",");
            bail!("node {name} already has {keys} taint(s) with same effect(s) and --overwrite is false");
        }
        for removed in &self.remove {
            let before = taints.len();
            taints.retain(|taint| !removed.covers(taint));
            let is_gone = taints.len() < before;
            let shown = if removed.effect.is_empty() { String::new() } else { format!(":{}", removed.effect) };
            is_gone.then_some(()).with_context(|| format!("taint \"{}{shown}\" not found", removed.key))?;
        }
        for new in &self.set {
            let mut taint = json!({"key": new.key, "effect": new.effect});
            if !new.value.is_empty() {
                taint["value"] = new.value.as_str().into();
            }
            match taints.iter_mut().find(|present| new.covers(present)) {
                Some(present) => *present = taint,
                None => taints.push(taint),
            }
        }
        node["spec"]["taints"] = taints.into();
        Ok(match (overwrites, self.set.is_empty(), self.remove.is_empty()) {
            (true, ..) | (_, false, false) => "modified",
            (_, false, true) => "tainted",
            (_, true, _) => "untainted",
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::Node;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn taints_are_set_replaced_and_removed() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n").await;
        let taints = || {
            let taints = fixture.fake.get::<Node>("", "n1").unwrap().spec.unwrap_or_default().taints;
            taints.iter().map(|taint| format!("{}={}:{}", taint.key, taint.value, taint.effect)).collect::<Vec<_>>()
        };
        fixture.check("taint nodes n1 dedicated=db:NoSchedule gpu:NoExecute", expect!["node/n1 tainted\n"]).await;
        assert_eq!(taints(), ["dedicated=db:NoSchedule", "gpu=:NoExecute"]);
        fixture
            .check(
                "taint no n1 dedicated=web:NoSchedule",
                expect![[r#"
                    stderr: error: node n1 already has dedicated taint(s) with same effect(s) and --overwrite is false
                    exit code 1
                "#]],
            )
            .await;
        fixture.check("taint no n1 dedicated=web:NoSchedule --overwrite", expect!["node/n1 modified\n"]).await;
        fixture.check("taint node --all gpu-", expect!["node/n1 untainted\n"]).await;
        assert_eq!(taints(), ["dedicated=web:NoSchedule"]);
        fixture
            .check(
                "taint node n1 gpu:NoExecute-",
                expect![[r#"
                    stderr: error: taint "gpu:NoExecute" not found
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn invalid_taints_are_refused() {
        let fixture = Fixture::new().await;
        for (line, problem) in [
            ("taint nodes n1 a=b", "invalid taint spec: a=b: add an effect, such as a=b:NoSchedule"),
            (
                "taint nodes n1 a=b:Never",
                "invalid taint effect: Never, unsupported taint effect: use NoSchedule, PreferNoSchedule, NoExecute",
            ),
            (
                "taint nodes n1 a:NoExecute a-",
                "can not both modify and remove the following taint(s) in the same command: a=",
            ),
            ("taint pods a b:NoExecute", "invalid resource type pods, only node types are supported"),
            ("taint nodes", "at least one taint update is required"),
        ] {
            assert_eq!(fixture.run(line).await, format!("stderr: error: {problem}\nexit code 1\n"));
        }
    }
}
