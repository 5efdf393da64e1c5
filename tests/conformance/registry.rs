//! The files of an image registry, which every node serves to itself under the names that the specs use.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::Context;
use digest_io::IoWrapper;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Registries that the specs' images come from.
pub const HOSTS: [&str; 4] = ["registry.k8s.io", "gcr.io", "k8s.gcr.io", "quay.io"];
const MEDIA_TYPE: &str = "application/vnd.oci.image";

/// Writes the images of archives from `docker save` into `folder`, as `docker-registry` stores them.
pub fn fill(folder: &Path, archives: &[PathBuf]) -> anyhow::Result<Vec<Image>> {
    let store = Store(folder.join("docker/registry/v2"));
    let add = |archive: &PathBuf| store.add(archive).with_context(|| format!("--images {}", archive.display()));
    Ok(archives.iter().map(add).collect::<anyhow::Result<Vec<_>>>()?.concat())
}

/// An image that the registry serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub name: String,
    pub bytes: u64,
}

struct Store(PathBuf);

/// A file in the store.
#[derive(Clone)]
struct Blob {
    hash: String,
    size: u64,
}

impl Blob {
    fn descriptor(&self, kind: &str) -> Value {
        json!({"mediaType": format!("{MEDIA_TYPE}.{kind}"), "digest": format!("sha256:{}", self.hash), "size": self.size})
    }
}

impl Store {
    fn add(&self, archive: &Path) -> anyhow::Result<Vec<Image>> {
        // Unpacked first: an archive may have a layer as a link to another one.
        let unpacked = tempfile::tempdir()?;
        tar::Archive::new(File::open(archive)?).unpack(&unpacked)?;
        let images: Vec<Value> = serde_json::from_slice(&fs::read(unpacked.path().join("manifest.json"))?)?;
        let mut blobs: BTreeMap<String, Blob> = BTreeMap::new();
        let mut blob = |path: &Value| {
            let path = path.as_str().context("manifest.json lacks the name of a file")?;
            if !blobs.contains_key(path) {
                blobs.insert(path.to_owned(), self.put(&unpacked.path().join(path))?);
            }
            anyhow::Ok(blobs[path].clone())
        };
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut served = Vec::new();
        for image in &images {
            let layers = list(&image["Layers"]).iter().map(&mut blob).collect::<anyhow::Result<Vec<_>>>()?;
            let config = blob(&image["Config"])?;
            let manifest = json!({
                "schemaVersion": 2,
                "mediaType": format!("{MEDIA_TYPE}.manifest.v1+json"),
                "config": config.descriptor("config.v1+json"),
                "layers": layers.iter().map(|layer| layer.descriptor("layer.v1.tar")).collect::<Vec<_>>(),
            });
            let file = unpacked.path().join("one-manifest.json");
            fs::write(&file, manifest.to_string())?;
            let manifest = self.put(&file)?;
            for name in list(&image["RepoTags"]).iter().filter_map(Value::as_str) {
                let Some((repository, tag)) = served_as(name) else { continue };
                served.push(Image { name: name.to_owned(), bytes: layers.iter().map(|layer| layer.size).sum() });
                for blob in layers.iter().chain([&config]) {
                    self.link(&format!("{repository}/_layers/sha256/{}", blob.hash), blob)?;
                }
                self.link(&format!("{repository}/_manifests/revisions/sha256/{}", manifest.hash), &manifest)?;
                self.link(&format!("{repository}/_manifests/tags/{tag}/current"), &manifest)?;
            }
        }
        Ok(served)
    }

    fn put(&self, file: &Path) -> io::Result<Blob> {
        let mut hasher = IoWrapper(Sha256::new());
        let size = io::copy(&mut File::open(file)?, &mut hasher)?;
        let hash = hex::encode(hasher.0.finalize());
        let folder = self.0.join("blobs/sha256").join(&hash[..2]).join(&hash);
        fs::create_dir_all(&folder)?;
        fs::copy(file, folder.join("data"))?;
        Ok(Blob { hash, size })
    }

    fn link(&self, place: &str, blob: &Blob) -> io::Result<()> {
        let folder = self.0.join("repositories").join(place);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("link"), format!("sha256:{}", blob.hash))
    }
}

/// Repository and tag; None for an image of another registry.
fn served_as(name: &str) -> Option<(&str, &str)> {
    let (host, rest) = name.split_once('/')?;
    rest.rsplit_once(':').filter(|_| HOSTS.contains(&host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_leads_to_the_layers_of_its_image() {
        let folder = tempfile::tempdir().unwrap();
        let images =
            r#"[{"Config": "c", "Layers": ["l"], "RepoTags": ["registry.k8s.io/a/web:1", "example.com/db:1"]}]"#;
        let archive = folder.path().join("images.tar");
        let mut packed = tar::Builder::new(File::create(&archive).unwrap());
        for (name, content) in [("manifest.json", images), ("c", "{}"), ("l", "layer")] {
            fs::write(folder.path().join(name), content).unwrap();
            packed.append_path_with_name(folder.path().join(name), name).unwrap();
        }
        packed.finish().unwrap();
        let served = Image { name: "registry.k8s.io/a/web:1".into(), bytes: 5 };
        assert_eq!(fill(folder.path(), &[archive]).unwrap(), [served]);

        let read = |path: &str| fs::read_to_string(folder.path().join("docker/registry/v2").join(path));
        let blob = |digest: &str| read(&format!("blobs/sha256/{}/{}/data", &digest[7..9], &digest[7..])).unwrap();
        let manifest: Value =
            blob(&read("repositories/a/web/_manifests/tags/1/current/link").unwrap()).parse().unwrap();
        assert_eq!(blob(manifest["layers"][0]["digest"].as_str().unwrap()), "layer");
        assert!(read("repositories/db/_manifests/tags/1/current/link").is_err());
    }
}
