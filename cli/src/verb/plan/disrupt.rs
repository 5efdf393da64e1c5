//! `stay plan drain`, `lose` and `delete`.

use anyhow::ensure;
use diagnosis::impact::{Disruption, Voters, impact};
use health::Cluster;
use proto::{Kind as _, k8s::core::v1::Node};

use crate::{
    failure::Failures,
    flags::{Filenames, SelectorFlags},
    output::{self, Format, Streams},
    selection::{ObjectRef, Selection},
    session::Session,
    verb::cordon::Nodes,
};

#[derive(Debug, clap::Subcommand)]
pub enum Disrupt {
    /// Show where the pods on drained nodes would be rescheduled and which disruption budgets would block the drain
    Drain(Nodes),
    /// Show what would happen if nodes or a zone failed
    Lose {
        #[command(flatten)]
        nodes: Nodes,
        /// Select all nodes in these zones, based on the topology.kubernetes.io/zone label
        #[arg(long, value_name = "ZONE", value_delimiter = ',', conflicts_with_all = ["names", "selector"])]
        zone: Vec<String>,
    },
    /// Show what else a deletion would remove, and what depends on the deleted objects
    Delete {
        /// Objects to delete, as TYPE NAME..., TYPE/NAME..., or TYPE with a selector
        #[arg(value_name = "TYPE NAME | TYPE/NAME")]
        words: Vec<String>,
        #[command(flatten)]
        files: Filenames,
        #[command(flatten)]
        selectors: SelectorFlags,
    },
}

impl Disrupt {
    pub async fn run(
        self,
        format: Option<&Format>,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<u8> {
        let disruption = match self {
            Self::Drain(nodes) => Disruption::Drain(names(&nodes, session, streams).await?),
            Self::Lose { nodes, zone } if zone.is_empty() => Disruption::Loss(names(&nodes, session, streams).await?),
            Self::Lose { zone, .. } => Disruption::Loss(names_in(&zone, session).await?),
            Self::Delete { words, files, selectors } => {
                let (selection, mut failures) =
                    (Selection { words, files, selectors, ..Selection::default() }, Failures::default());
                let objects = selection.objects(session, streams, &mut failures).await?;
                failures.into_result()?;
                ensure!(
                    !objects.is_empty(),
                    "no objects selected: specify one, as in `stay plan delete deployment/web`"
                );
                let targets = objects.iter().map(|object| Ok(ObjectRef::of(object)?.target));
                Disruption::Deletion(targets.collect::<anyhow::Result<_>>()?)
            }
        };
        let voters = match disruption {
            Disruption::Loss(_) => Box::pin(Cluster::observe(&session.health_source()?)).await.voters(),
            _ => Voters::new(),
        };
        let impact = impact(session.diagnosis_source()?, &disruption, voters).await?;
        output::print_result(streams.out, format, &impact)?;
        // What is not known may be a problem.
        Ok(u8::from(impact.is_problem() || !impact.unreadable.is_empty()))
    }
}

async fn names(nodes: &Nodes, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<String>> {
    let mut failures = Failures::default();
    let found = nodes.read(session, streams, &mut failures).await?;
    failures.into_result()?;
    ensure!(!found.is_empty(), "--selector does not match any nodes: see `stay get nodes --show-labels`");
    found.iter().map(|node| Ok(node.meta()?.name)).collect()
}

async fn names_in(zones: &[String], session: &Session) -> anyhow::Result<Vec<String>> {
    let nodes = session.list_as::<Node>("", api_client::Selection::default()).await?;
    let mut names = Vec::new();
    for zone in zones {
        let before = names.len();
        names
            .extend(nodes.iter().filter(|node| objects::zone::name(node) == zone).map(|node| node.meta().name.clone()));
        ensure!(
            names.len() > before,
            "--zone: no nodes found in {zone:?}; see `stay get nodes -L {}`",
            objects::label::ZONE
        );
    }
    Ok(names)
}
