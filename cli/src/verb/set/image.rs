//! `stay set image`.

use anyhow::bail;

use super::{SetFlags, containers_mut};
use crate::{output::Streams, pairs, session::Session};

/// Change container images. Example: `stay set image deployment/web web=nginx:1.29`
#[derive(Debug, clap::Args)]
pub struct Image {
    /// Objects to update, as TYPE NAME... or TYPE/NAME..., followed by CONTAINER=IMAGE...; * matches all containers
    #[arg(value_name = "TYPE NAME | TYPE/NAME | CONTAINER=IMAGE")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub flags: SetFlags,
}

impl Image {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (resources, images) = pairs::split(&self.words, "image")?;
        let pairs::Pairs { set: images, remove } = pairs::parse(&images, "image")?;
        if let Some(removed) = remove.first() {
            bail!("invalid image format: {removed}-: an image cannot be removed");
        }
        if images.is_empty() {
            bail!("at least one image update is required");
        }
        if images.len() > 1 && images.iter().any(|(container, _)| container == "*") {
            bail!(
                "all containers are already specified by *, but saw more than one container_name=container_image pairs"
            );
        }
        let change = |spec: &mut serde_json::Value| {
            for (name, image) in &images {
                let mut containers = containers_mut(spec, name).peekable();
                if containers.peek().is_none() {
                    bail!("unable to find container named {name:?}");
                }
                containers.for_each(|container| container["image"] = image.as_str().into());
            }
            Ok(())
        };
        self.flags.change(&resources, session, streams, "image updated", change).await
    }
}
