//! The files of the page, as the compiler found them in `assets/`.

use std::{
    collections::HashMap,
    io::Write,
    sync::{LazyLock, OnceLock},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest, Sha256};

macro_rules! files {
    ($($path:literal)*) => { &[$(($path, include_bytes!(concat!("../assets/", $path)))),*] };
}

/// Every file below `assets/` that browsers load. A test compares the list with the folder.
const FILES: &[(&str, &[u8])] = files! {
    "icon.svg"
    "index.html"
    "style.css"
    "js/main.js"
    "js/api/client.js"
    "js/api/cluster.js"
    "js/api/collection.js"
    "js/api/past.js"
    "js/api/resources.js"
    "js/api/schema.js"
    "js/api/status.js"
    "js/model/autoscaler.js"
    "js/model/diff.js"
    "js/model/gateway.js"
    "js/model/graph.js"
    "js/model/log.js"
    "js/model/manifest.js"
    "js/model/map.js"
    "js/model/node.js"
    "js/model/pod.js"
    "js/model/quantity.js"
    "js/model/release.js"
    "js/model/remedy.js"
    "js/model/route.js"
    "js/model/secret.js"
    "js/model/time.js"
    "js/model/timeline.js"
    "js/model/variables.js"
    "js/model/verdict.js"
    "js/model/workload.js"
    "js/model/yaml.js"
    "js/pages/apply.js"
    "js/pages/claims.js"
    "js/pages/deleted-pods.js"
    "js/pages/deploy.js"
    "js/pages/events.js"
    "js/pages/history.js"
    "js/pages/logs.js"
    "js/pages/map.js"
    "js/pages/masters.js"
    "js/pages/nodes.js"
    "js/pages/overview.js"
    "js/pages/past.js"
    "js/pages/pods.js"
    "js/pages/releases.js"
    "js/pages/resources.js"
    "js/pages/routes.js"
    "js/pages/secrets.js"
    "js/pages/services.js"
    "js/pages/shell.js"
    "js/pages/undo.js"
    "js/pages/workloads.js"
    "js/pages/yaml.js"
    "js/view/app.js"
    "js/view/code.js"
    "js/view/cron-job.js"
    "js/view/diagnosis.js"
    "js/view/diff.js"
    "js/view/dom.js"
    "js/view/editor.js"
    "js/view/filter.js"
    "js/view/graph.js"
    "js/view/history.js"
    "js/view/icons.js"
    "js/view/login.js"
    "js/view/parts.js"
    "js/view/plan.js"
    "js/view/table.js"
    "js/view/time-travel.js"
    "js/view/traffic.js"
    "js/view/variables.js"
    "vendor/codemirror.js"
    "vendor/icons.js"
    "vendor/licenses.txt"
    "vendor/xterm.css"
    "vendor/xterm.js"
};

/// What people can begin with. The packages have these files, too.
const EXAMPLES: &[(&str, &[u8])] =
    &[("examples/guestbook.yaml", include_bytes!("../../../deploy/examples/guestbook.yaml"))];

pub struct Asset {
    pub bytes: &'static [u8],
    pub media_type: &'static str,
    /// With its quotes.
    pub etag: String,
    compressed: OnceLock<Bytes>,
}

impl Asset {
    fn new(path: &str, bytes: &'static [u8]) -> Self {
        let hash = URL_SAFE_NO_PAD.encode(&Sha256::digest(bytes)[..12]);
        let media_type = media_type(path).unwrap_or("application/octet-stream");
        Self { bytes, media_type, etag: format!("\"{hash}\""), compressed: OnceLock::new() }
    }

    /// The file in gzip's format.
    pub fn compressed(&self) -> Bytes {
        let compress = || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            let written = encoder.write_all(self.bytes).and_then(|()| encoder.finish());
            written.expect("a Vec can be written to").into()
        };
        self.compressed.get_or_init(compress).clone()
    }
}

pub fn find(path: &str) -> Option<&'static Asset> {
    static ASSETS: LazyLock<HashMap<&str, Asset>> =
        LazyLock::new(|| FILES.iter().chain(EXAMPLES).map(|(path, bytes)| (*path, Asset::new(path, bytes))).collect());
    ASSETS.get(path)
}

fn media_type(path: &str) -> Option<&'static str> {
    Some(match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        "yaml" => "application/yaml; charset=utf-8",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, path::Path};

    use super::*;

    fn files_below(folder: &Path, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                files_below(&path, found);
            } else {
                found.push(path.to_str().unwrap().to_owned());
            }
        }
    }

    #[test]
    fn all_files_of_the_folder_are_served() {
        let (root, mut found) = (Path::new(".").join("assets"), Vec::new());
        files_below(&root, &mut found);
        let prefix = format!("{}/", root.display());
        let loaded: BTreeSet<&str> = found.iter().filter_map(|path| path.strip_prefix(&prefix)).collect();
        assert_eq!(FILES.iter().map(|(path, _)| *path).collect::<BTreeSet<_>>(), loaded);
        assert!(loaded.iter().all(|path| media_type(path).is_some()), "{loaded:?}");
    }
}
