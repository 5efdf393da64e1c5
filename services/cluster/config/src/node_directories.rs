//! Finds a node's pods, volumes and images after a switch between `forestay up` and `master` with `node`. They stay at
//! their paths, which running containers and PersistentVolumes refer to (docs/design/0099).

use anyhow::{Result, ensure};
use forestay_data_dir::master_state::has_store;
use forestay_machine::node_name;
use forestay_membership::peer_port;
use process_runtime::ports_and_paths::Directories;

use crate::settings::{RuntimeChoice, Settings};

fn has_run_kubelet(directories: &Directories) -> bool {
    kubelet::remembered_runtime(&directories.kubelet()).is_some()
}

impl Settings {
    /// The directories of the kubelet, the service proxy and the gateways.
    pub fn node_directories(&self) -> Directories {
        self.other_layout()
            .filter(|other| node_name::of(other) == self.node_name())
            .unwrap_or_else(|| self.directories())
    }

    /// The data directory of this machine's other layout, if a kubelet has run only there.
    pub(crate) fn other_layout(&self) -> Option<Directories> {
        let own = self.directories();
        let outer = own.root.parent().map(Directories::below).filter(|outer| outer.node_beside_master() == own);
        // A sandboxed master can create a link here. As in a reset, it counts only if it leads to a joined node.
        let beside = Some(own.node_beside_master()).filter(|it| !it.root.is_symlink() || it.known_masters().exists());
        let other = outer.into_iter().chain(beside).find(has_run_kubelet)?;
        (self.runtime != RuntimeChoice::None && !has_run_kubelet(&own)).then_some(other)
    }

    /// # Errors
    /// Returns an error if `forestay up` would abandon the pods and volumes of a `forestay node` on this machine.
    pub fn check_up_keeps_node(&self, has_peers: bool) -> Result<()> {
        let (own, beside) = (self.directories(), self.directories().node_beside_master());
        if self.runtime == RuntimeChoice::None || !has_run_kubelet(&beside) {
            return Ok(());
        }
        let remedy = "keep running `forestay node` on this machine";
        if has_run_kubelet(&own) {
            // In the other cases, `up` may have been running with its own directory.
            ensure!(
                !has_peers || peer_port::is_recorded(&own),
                "`forestay up` would use the earlier node in {own} instead of the node in {beside}: {remedy}"
            );
            return Ok(());
        }
        let node = node_name::of(&beside);
        ensure!(
            has_peers || has_store(&self.data_dir),
            "this machine is node {node} of an existing cluster: add --join to make it a master too, or {remedy}"
        );
        let master = self.node_name.clone().or_else(|| node_name::saved_name(&own));
        ensure!(
            master.is_none_or(|master| master == node),
            "`forestay up` uses one name for master and node, but the node in {beside} is named {node}: {remedy}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;
    use crate::settings::tests::settings;

    fn run_kubelet(data_dir: &Path) {
        fs::create_dir_all(data_dir.join("kubelet/pods")).unwrap();
        fs::write(data_dir.join("node-name"), "m1\n").unwrap();
    }

    fn start(data_dir: &Path, flags: &[&str]) -> Settings {
        let mut settings = Settings { data_dir: data_dir.to_owned(), ..settings(flags) };
        settings.settle_name_of_node().unwrap();
        settings
    }

    #[test]
    fn node_keeps_its_name_and_directory_in_the_other_layout() {
        for paths in [["data", "data/node"], ["data/node", "data"]] {
            let directory = tempfile::tempdir().unwrap();
            let [before, after] = paths.map(|path| directory.path().join(path));
            run_kubelet(&before);
            assert_eq!(start(&after, &[]).node_name(), "m1");
            assert_eq!(start(&after, &[]).node_directories().root, before);
            assert_eq!(start(&after, &["--node-name=other"]).node_directories().root, after);
            run_kubelet(&after);
            assert_eq!(start(&after, &[]).node_directories().root, after);
        }
    }

    #[test]
    fn up_rejects_a_node_that_it_cannot_continue() {
        let directory = tempfile::tempdir().unwrap();
        run_kubelet(&directory.path().join("node"));
        let starts = |flags: &[&str], has_peers| start(directory.path(), flags).check_up_keeps_node(has_peers).is_ok();
        assert!(starts(&[], true) && !starts(&[], false) && !starts(&["--node-name=other"], true));
        run_kubelet(directory.path());
        assert!(!starts(&[], true) && starts(&[], false));
    }
}
