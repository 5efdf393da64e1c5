//! Asks nodes whether they still have the files of deleted claims.
//!
//! The API server asks with its own credentials. A user learns only about the claims in that user's plan.

use std::{collections::BTreeMap, time::Duration};

use proto::forestay::node::v1::{
    ListVolumeDirectoriesRequest, ListVolumeDirectoriesResponse, volume_directories_client::VolumeDirectoriesClient,
};

use crate::Api;

/// A node spends up to two seconds on measuring its directories.
const NODE_TIMEOUT: Duration = Duration::from_secs(8);

/// The state of a deleted claim's files on their node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// They are kept at least until this time, in milliseconds since 1970. Nodes before version 0.5 report no time.
    Kept(Option<i64>),
    /// They are orphaned, stranded or in use by another volume.
    Displaced,
    Gone,
    /// The node has the fake runtime or is older than version 0.5, and lists no such directory.
    Unreported,
    Unreachable,
}

/// The responses of the nodes during one plan; `None` for a node that failed.
#[derive(Default)]
pub struct Listings(BTreeMap<String, Option<ListVolumeDirectoriesResponse>>);

impl Listings {
    /// `names` are the directories that may hold the files. `has_volume` is true while their PersistentVolume exists.
    pub async fn find(&mut self, api: &Api, node: &str, names: &[String], has_volume: bool) -> Files {
        let now = process_runtime::clock::system().now().as_second();
        let known = self.0.get(node).map(|listed| locate(listed.as_ref(), names, has_volume, now));
        // A directory also looks displaced if its volume was deleted after the listing.
        if let Some(files) = known.filter(|files| *files != Files::Displaced) {
            return files;
        }
        let listed = tokio::time::timeout(NODE_TIMEOUT, Box::pin(list(api, node))).await.ok().flatten();
        let files = locate(listed.as_ref(), names, has_volume, now);
        self.0.insert(node.to_owned(), listed);
        files
    }
}

async fn list(api: &Api, node: &str) -> Option<ListVolumeDirectoriesResponse> {
    let channel = api.kubelet_channel(node).await.ok()?;
    let response = VolumeDirectoriesClient::new(channel).list(ListVolumeDirectoriesRequest::default()).await;
    response.ok().map(tonic::Response::into_inner)
}

fn locate(listed: Option<&ListVolumeDirectoriesResponse>, names: &[String], has_volume: bool, now: i64) -> Files {
    let Some(listed) = listed else { return Files::Unreachable };
    let own = listed.directories.iter().filter(|found| names.contains(&found.name));
    if let Some(deleted) = own.filter_map(|found| found.deleted_seconds.or(has_volume.then_some(now))).max() {
        let until = listed.retention_seconds.map(|seconds| deleted.saturating_add_unsigned(seconds));
        return Files::Kept(until.map(|until| until.saturating_mul(1000)));
    }
    if listed.directories.iter().any(|found| names.iter().any(|name| found.name.starts_with(name.as_str()))) {
        Files::Displaced
    } else if listed.retention_seconds.is_some() {
        Files::Gone
    } else {
        Files::Unreported
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::node::v1::VolumeDirectory;

    use super::*;

    #[test]
    fn files_are_promised_only_if_the_node_lists_them() {
        let names = ["data".to_owned()];
        for (name, deleted_seconds, retention_seconds, has_volume, expected) in [
            ("data", Some(90), Some(60), false, Files::Kept(Some(150_000))),
            ("data", Some(90), None, false, Files::Kept(None)),
            ("data", None, Some(60), true, Files::Kept(Some(160_000))),
            ("data", None, Some(60), false, Files::Displaced),
            ("data.stranded", None, Some(60), true, Files::Displaced),
            ("other", Some(90), Some(60), false, Files::Gone),
            ("other", None, None, false, Files::Unreported),
        ] {
            let directories = vec![VolumeDirectory { name: name.to_owned(), deleted_seconds, ..Default::default() }];
            let listed = ListVolumeDirectoriesResponse { directories, retention_seconds, ..Default::default() };
            assert_eq!(locate(Some(&listed), &names, has_volume, 100), expected, "{listed:?}");
        }
        assert_eq!(locate(None, &names, false, 100), Files::Unreachable);
    }
}
