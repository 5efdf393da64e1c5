//! `stay annotate`: sets and removes annotations.

use super::label::{Field, MetadataFlags};
use crate::{output::Streams, session::Session};

/// Set and remove annotations. Example: `stay annotate pod web note=tested old-`
#[derive(Debug, clap::Args)]
pub struct Annotate {
    #[command(flatten)]
    pub flags: MetadataFlags,
}

impl Annotate {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        self.flags.run(Field::Annotations, session, streams).await
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn annotations_are_set_and_removed() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n").await;
        fixture.check("annotate cm a note=x=y other=1", expect!["configmap/a annotated\n"]).await;
        fixture
            .check(
                "annotate cm a note=z",
                expect![[r#"
                    stderr: error: --overwrite is false but found the following declared annotation(s): 'note' already has a value (x=y)
                    exit code 1
                "#]],
            )
            .await;
        fixture.check("annotate cm a other-", expect!["configmap/a annotated\n"]).await;
        fixture.check("annotate cm a --list", expect!["note=x=y\n"]).await;
    }
}
