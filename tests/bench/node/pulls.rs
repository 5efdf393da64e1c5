//! The time to pull and unpack an image from a registry on the node's loopback address, on each runtime in turn.

use std::{
    collections::HashMap,
    convert::Infallible,
    io::Write,
    process::{Command, Stdio},
    sync::Arc,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use kubelet::runtime::namespace::NetworkNamespace;
use proto::k8s::{core::v1::Pod, meta::v1::DeleteOptions};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tests::{machines::in_testbed, until};

use crate::{Scale, in_own_thread, percentile_ms, runtimes};

const LAYERS: usize = 10;
const FILE_BYTES: usize = 100_000;
const REGISTRY: &str = "127.0.0.1:5000";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Manifests and blobs, by tag or digest.
type Files = HashMap<String, Bytes>;

pub fn run(runs: u8, scale: Scale) {
    let files = Arc::new(image(scale.count(500)));
    let compressed = files.values().map(Bytes::len).sum::<usize>() / 1_000_000;
    for runtime in ["builtin", "cri"] {
        let files = files.clone();
        in_own_thread(move || {
            in_testbed(async |testbed| {
                let client = &runtimes::start_node(testbed, runtime, &[]).await;
                let network = NetworkNamespace::At(testbed.machine("w1").path("/proc/1/ns/net"));
                tokio::spawn(serve(network.run(|| std::net::TcpListener::bind(REGISTRY)).await.unwrap(), files));
                let (name, mut times) = (format!("{REGISTRY}/large:1"), Vec::new());
                for _ in 0..runs {
                    let mut pod = runtimes::pod("large", 1);
                    let container = &mut pod.spec.as_mut().unwrap().containers[0];
                    (container.image, container.image_pull_policy) = (name.clone(), "Always".into());
                    times.push(runtimes::start(client, &pod).await);
                    client.delete::<Pod>("default", "large", DeleteOptions::default()).await.unwrap();
                    until::<Pod>(client, "default", "large", |pod| pod.is_none()).await;
                    runtimes::stay(testbed, &["image", "remove", &name]);
                }
                let (took, plain) =
                    (percentile_ms(&mut times, 500), scale.count(500) * FILE_BYTES * LAYERS / 1_000_000);
                println!("{runtime}: a pod with a new image of {plain} MB, {compressed} MB in gzip: {took:.0} ms");
            });
        });
    }
}

fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// Its files are busybox with other bytes each time, so they compress as programs do.
fn image(files_per_layer: usize) -> Files {
    let (busybox, mut files) = (std::fs::read("/bin/busybox").unwrap(), Files::new());
    let mut put = |kind: &str, bytes: Vec<u8>| {
        let descriptor = json!({"mediaType": kind, "digest": digest(&bytes), "size": bytes.len()});
        files.insert(digest(&bytes), bytes.into());
        descriptor
    };
    let (mut layers, mut plain_digests) = (Vec::<Value>::new(), Vec::new());
    for layer in 0..LAYERS {
        let mut archive = tar::Builder::new(Vec::new());
        let mut add = |path: &str, content: &[u8]| {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o755);
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, path, content).unwrap();
        };
        if layer == 0 {
            add(&format!("bin/{}", runtimes::PROGRAM), &busybox);
        }
        for (number, content) in busybox.chunks_exact(FILE_BYTES).cycle().take(files_per_layer).enumerate() {
            add(&format!("layer-{layer}/{number}"), content);
        }
        let plain = archive.into_inner().unwrap();
        plain_digests.push(digest(&plain));
        layers.push(put("application/vnd.oci.image.layer.v1.tar+gzip", gzip(&plain)));
    }
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let rootfs = json!({"type": "layers", "diff_ids": plain_digests});
    let config =
        json!({"architecture": architecture, "os": "linux", "config": {"Env": ["PATH=/bin"]}, "rootfs": rootfs});
    let config = put("application/vnd.oci.image.config.v1+json", config.to_string().into());
    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers}).to_string();
    put(MANIFEST, manifest.clone().into());
    files.insert("1".into(), manifest.into());
    files
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut child = Command::new("gzip").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || input.write_all(plain).unwrap());
        child.wait_with_output().unwrap().stdout
    })
}

async fn serve(listener: std::net::TcpListener, files: Arc<Files>) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    while let Ok((connection, _)) = listener.accept().await {
        let files = files.clone();
        let answer = hyper::service::service_fn(move |request: http::Request<_>| {
            let file = request.uri().path().rsplit('/').next().and_then(|name| files.get(name)).cloned();
            let response = http::Response::builder().status(if file.is_some() { 200 } else { 404 });
            let response = response.header(http::header::CONTENT_TYPE, MANIFEST);
            std::future::ready(Ok::<_, Infallible>(response.body(Full::new(file.unwrap_or_default())).unwrap()))
        });
        tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(connection), answer));
    }
}
