//! The images of this node: `forestay.node.v1.Images`.

use futures::{StreamExt, stream};
use proto::forestay::node::v1::{
    Image, ListImagesRequest, ListImagesResponse, LoadImagesRequest, LoadImagesResponse, RemoveImageRequest,
    RemoveImageResponse, images_server::Images,
};
use tonic::{Request, Response, Status, Streaming};

use super::{NodeService, to_status};
use crate::imported_images::Scope;

#[tonic::async_trait]
impl Images for NodeService {
    async fn list(&self, request: Request<ListImagesRequest>) -> Result<Response<ListImagesResponse>, Status> {
        self.authorize(request.extensions())?;
        let images = self.runtime.images().await.map_err(|error| to_status(&error))?;
        let in_use = self.runtime.images_in_use().await.map_err(|error| to_status(&error))?;
        let images = images.into_iter().map(|image| Image {
            in_use: in_use.contains(&image.id),
            exposed_ports: self.runtime.exposed_ports(&image.id),
            id: image.id,
            names: image.names,
            size_bytes: image.size_bytes,
        });
        Ok(Response::new(ListImagesResponse {
            images: images.collect(),
            reusable_layers: self.runtime.reusable_layers().into_iter().collect(),
        }))
    }

    async fn load(
        &self,
        request: Request<Streaming<LoadImagesRequest>>,
    ) -> Result<Response<LoadImagesResponse>, Status> {
        self.authorize(request.extensions())?;
        let mut input = request.into_inner();
        let first = input.message().await?.unwrap_or_default();
        // A client that goes away leaves half an archive, which the runtime refuses.
        let rest = input.filter_map(async |request| request.ok().map(|request| request.chunk));
        let archive =
            stream::iter([first.chunk]).chain(rest).filter(|chunk| std::future::ready(!chunk.is_empty())).boxed();
        if let Some(images) = &self.imported_images {
            let scope = if first.all_nodes { Scope::AllNodes } else { Scope::ThisNode };
            return images.import(archive, scope).await.map(Response::new).map_err(|error| to_status(&error));
        }
        let names = self.runtime.load_images(archive).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(LoadImagesResponse { names, ..LoadImagesResponse::default() }))
    }

    async fn remove(&self, request: Request<RemoveImageRequest>) -> Result<Response<RemoveImageResponse>, Status> {
        self.authorize(request.extensions())?;
        let image = request.into_inner().image;
        if image.is_empty() {
            return Err(Status::invalid_argument("image: a name is required, in the form \"name:tag\""));
        }
        self.runtime.delete_image(&image).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(RemoveImageResponse {}))
    }
}
