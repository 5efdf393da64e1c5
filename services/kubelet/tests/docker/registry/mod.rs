//! A minimal image registry: one image with one layer, over plain HTTP on loopback.

use sha2::{Digest, Sha256};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

/// The only image.
struct Image {
    manifest: Vec<u8>,
    blobs: Vec<(String, Vec<u8>)>,
    /// The header that each request must have.
    authorization: Option<&'static str>,
}

/// A loopback address with an unused port.
pub fn free_address() -> String {
    std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

/// Serves an image with this layer under any name.
pub async fn serve(address: &str, layer: Vec<u8>) -> JoinHandle<()> {
    serve_image(address, Image::of(layer)).await
}

/// As [`serve`], to the user "ann" with the password "secret" only.
pub async fn serve_to_ann(address: &str, layer: Vec<u8>) -> JoinHandle<()> {
    serve_image(address, Image { authorization: Some("Basic YW5uOnNlY3JldA=="), ..Image::of(layer) }).await
}

async fn serve_image(address: &str, image: Image) -> JoinHandle<()> {
    let listener = TcpListener::bind(address).await.unwrap();
    let image = std::sync::Arc::new(image);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(stream, image.clone()));
        }
    })
}

fn digest(bytes: &[u8]) -> String {
    let hex: String = Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}

impl Image {
    fn of(mut layer: Vec<u8>) -> Self {
        // Never the same layer as that of a loaded image: see `convert::image_error`.
        layer.extend([0; 512]);
        let config = serde_json::json!({
            "architecture": "amd64", "os": "linux", "config": {},
            "rootfs": { "type": "layers", "diff_ids": [digest(&layer)] },
        });
        let config = config.to_string().into_bytes();
        let part = |kind: &str, bytes: &[u8]| {
            serde_json::json!({
                "mediaType": kind, "size": bytes.len(), "digest": digest(bytes),
            })
        };
        let manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": part("application/vnd.docker.container.image.v1+json", &config),
            "layers": [part("application/vnd.docker.image.rootfs.diff.tar", &layer)],
        });
        let blobs = [config, layer].map(|blob| (digest(&blob), blob)).to_vec();
        Self { manifest: manifest.to_string().into_bytes(), blobs, authorization: None }
    }

    /// Content type and content of a path.
    fn at(&self, path: &str) -> Option<(&'static str, &[u8])> {
        if path == "/v2/" {
            return Some(("application/json", b"{}"));
        }
        if path.contains("/manifests/") {
            return Some((MANIFEST, &self.manifest));
        }
        let blob = self.blobs.iter().find(|(digest, _)| path.ends_with(digest))?;
        Some(("application/octet-stream", &blob.1))
    }
}

const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// Answers one request. A TLS handshake is answered in HTTP, after which Docker uses plain HTTP.
async fn answer(mut stream: TcpStream, image: std::sync::Arc<Image>) {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        match stream.read(&mut part).await {
            Ok(1..) if request.is_empty() && part[0] == 0x16 => {
                let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n").await;
                return;
            }
            Ok(read @ 1..) => request.extend_from_slice(&part[..read]),
            _ => return,
        }
    }
    let request = String::from_utf8_lossy(&request).into_owned();
    let mut words = request.split_whitespace();
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let is_authorized = image.authorization.is_none_or(|expected| request.contains(expected));
    let (status, (kind, content)) = match image.at(path) {
        _ if !is_authorized => ("401 Unauthorized", ("application/json", &b"{}"[..])),
        Some(found) => ("200 OK", found),
        None => ("404 Not Found", ("application/json", &b"{}"[..])),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nDocker-Content-Digest: {}\r\n\
         Docker-Distribution-Api-Version: registry/2.0\r\nWWW-Authenticate: Basic realm=\"images\"\r\nConnection: \
         close\r\n\r\n",
        content.len(),
        digest(content)
    );
    let body = if method == "HEAD" { &[][..] } else { content };
    // Fails if the client is gone.
    let _ = stream.write_all(head.as_bytes()).await;
    let _ = stream.write_all(body).await;
}
