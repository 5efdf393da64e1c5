//! Pods that wait for an image start when it is imported.

use proto::forestay::node::v1::{LoadImagesRequest, images_client::ImagesClient};

use super::*;

#[tokio::test]
async fn import_ends_pulls_and_their_backoff() {
    let (root, hour) = (tempfile::tempdir().unwrap(), Duration::from_secs(3600));
    let hollow = start_with(|options| {
        (options.root_dir, options.listen) = (root.path().to_owned(), Some(([127, 0, 0, 1], 0).into()));
        (options.backoff.first, options.backoff.max) = (hour, hour);
    })
    .await;
    let waiting = |name: &str| {
        let mut pod = pod(name, &["a"]);
        pod.spec.as_mut().unwrap().containers[0].image = "loaded:1".into();
        pod
    };
    hollow.fake.remove_image("loaded:1");
    hollow.client.create(&waiting("failed")).await.unwrap();
    hollow.until_pod("failed", "its pull has failed", |pod| format!("{:?}", pod.status).contains("ImagePull")).await;
    hollow.fake.stall_pull("loaded:1");
    hollow.client.create(&waiting("pulling")).await.unwrap();
    hollow.until_pod("pulling", "it pulls", |pod| condition(pod, "PodReadyToStartContainers") == "True").await;

    let port = objects::node::kubelet_port(&hollow.api.get::<Node>("", "n1").unwrap()).unwrap();
    let channel = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect_lazy();
    ImagesClient::new(channel).load(futures::stream::iter([LoadImagesRequest::default()])).await.unwrap();
    hollow.until_ready("failed").await;
    hollow.until_ready("pulling").await;
    hollow.stop().await;
}
