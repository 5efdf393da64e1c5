//! The archives of imported images: `forestay.node.v1.ImageArchives`.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use proto::forestay::node::v1::{
    AdoptImageRequest, ImageArchive, ImageArchiveChunk, ImageCatalog, ReconcileImagesResponse,
    UploadImageArchiveResponse, image_archives_server::ImageArchives,
};
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::NodeService;
use crate::imported_images::{ImportedImages, until_error};

impl NodeService {
    /// Shares imported images with other nodes.
    #[must_use]
    pub(crate) fn with_imported_images(self, images: ImportedImages) -> Self {
        Self { imported_images: Some(Arc::new(images)), ..self }
    }

    fn authorized_images(&self, request: &Extensions) -> Result<Arc<ImportedImages>, Status> {
        self.authorize(request)?;
        self.imported_images.clone().ok_or_else(|| Status::unimplemented("this node keeps no image archives"))
    }
}

#[tonic::async_trait]
impl ImageArchives for NodeService {
    type DownloadStream = BoxStream<'static, Result<ImageArchiveChunk, Status>>;

    async fn reconcile(&self, request: Request<ImageCatalog>) -> Result<Response<ReconcileImagesResponse>, Status> {
        let images = self.authorized_images(request.extensions())?;
        // A canceled request must not leave a load running that a later one could overtake.
        let task = tokio::spawn(async move { images.reconcile(request.get_ref()).await });
        task.await.map_err(|error| Status::internal(error.to_string()))?.map(Response::new)
    }

    async fn download(&self, request: Request<ImageArchive>) -> Result<Response<Self::DownloadStream>, Status> {
        let content = self.authorized_images(request.extensions())?.download(&request.get_ref().digest)?;
        Ok(Response::new(content.map(|chunk| ImageArchiveChunk { archive: None, chunk }).map(Ok).boxed()))
    }

    async fn upload(
        &self,
        request: Request<Streaming<ImageArchiveChunk>>,
    ) -> Result<Response<UploadImageArchiveResponse>, Status> {
        let images = self.authorized_images(request.extensions())?;
        let mut input = request.into_inner();
        let archive = input.message().await?.and_then(|first| first.archive);
        let archive = archive.ok_or_else(|| Status::invalid_argument("the first message must specify the archive"))?;
        let content = until_error(input.map_ok(|message| message.chunk));
        images.upload(&archive, content).await?;
        Ok(Response::new(UploadImageArchiveResponse {}))
    }

    async fn adopt(&self, request: Request<AdoptImageRequest>) -> Result<Response<ImageArchive>, Status> {
        let images = self.authorized_images(request.extensions())?;
        images.adopt().await.map(Response::new).map_err(|error| Status::internal(format!("{error:#}")))
    }
}
