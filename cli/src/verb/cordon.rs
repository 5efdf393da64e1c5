//! `stay cordon` and `stay uncordon`: whether new pods are scheduled to a node.

use anyhow::bail;

use crate::{
    failure::Failures,
    flags::{PatchFlags, SelectorFlags},
    modification::Modifier,
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::Selection,
    session::Session,
};

/// Mark nodes as unschedulable so that new pods are scheduled elsewhere
#[derive(Debug, clap::Args)]
pub struct Cordon {
    #[command(flatten)]
    pub nodes: Nodes,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
}

/// Mark nodes as schedulable again
#[derive(Debug, clap::Args)]
pub struct Uncordon {
    #[command(flatten)]
    pub nodes: Nodes,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
}

/// The nodes of a command.
#[derive(Debug, clap::Args)]
pub struct Nodes {
    /// Names of the nodes
    #[arg(value_name = "NODE")]
    pub names: Vec<String>,
    /// Label selector for the nodes, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
}

impl Cordon {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let nodes = self.nodes.read(session, streams, &mut failures).await?;
        set_unschedulable(true, &nodes, &self.patch_flags, session, streams, &mut failures).await?;
        failures.into_result()
    }
}

impl Uncordon {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let nodes = self.nodes.read(session, streams, &mut failures).await?;
        set_unschedulable(false, &nodes, &self.patch_flags, session, streams, &mut failures).await?;
        failures.into_result()
    }
}

impl Nodes {
    pub async fn read(
        &self,
        session: &Session,
        streams: &mut Streams<'_>,
        failures: &mut Failures,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        match (self.names.is_empty(), &self.selector) {
            (true, None) => bail!("specify a node name, or select nodes with --selector"),
            (false, Some(_)) => bail!("cannot specify both a node name and a --selector option"),
            _ => {}
        }
        let names = self.names.iter().map(|name| name.split_once('/').map_or(name.as_str(), |(_, name)| name));
        let words = std::iter::once("nodes").chain(names).map(str::to_owned).collect();
        let selectors = SelectorFlags { selector: self.selector.clone(), ..Default::default() };
        Selection { words, selectors, ..Default::default() }.objects(session, streams, failures).await
    }
}

/// Sets `spec.unschedulable` where it differs.
pub async fn set_unschedulable(
    wanted: bool,
    nodes: &[ResourceObject],
    flags: &PatchFlags,
    session: &Session,
    streams: &mut Streams<'_>,
    failures: &mut Failures,
) -> anyhow::Result<()> {
    let done = if wanted { "cordoned" } else { "uncordoned" };
    let print_flags = PrintFlags::default();
    let mut printer = ResultPrinter::new(&print_flags, flags.dry_run);
    let modifier = Modifier { session, flags, is_local: false };
    for node in nodes {
        let mut value = node.value()?;
        if (value["spec"]["unschedulable"] == true) == wanted {
            printer.print(streams, node, &format!("already {done}"))?;
            continue;
        }
        value["spec"]["unschedulable"] = wanted.into();
        match modifier.modify(node, &value).await {
            Ok(_) => printer.print(streams, node, done)?,
            Err(error) => {
                let verb = if wanted { "cordon" } else { "uncordon" };
                failures.report(streams, &error.context(format!("unable to {verb} node {:?}", node.meta()?.name)))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::Node;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn nodes_are_cordoned_once() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n").await;
        fixture.check("cordon n1", expect!["node/n1 cordoned\n"]).await;
        fixture.check("cordon node/n1", expect!["node/n1 already cordoned\n"]).await;
        fixture.check("uncordon n1 --dry-run=client", expect!["node/n1 uncordoned (dry run)\n"]).await;
        let is_unschedulable =
            || fixture.fake.get::<Node>("", "n1").unwrap().spec.is_some_and(|spec| spec.unschedulable);
        assert!(is_unschedulable());
        fixture.check("uncordon n1", expect!["node/n1 uncordoned\n"]).await;
        assert!(!is_unschedulable());
        fixture
            .check(
                "cordon",
                expect![[r#"
                    stderr: error: specify a node name, or select nodes with --selector
                    exit code 1
                "#]],
            )
            .await;
    }
}
