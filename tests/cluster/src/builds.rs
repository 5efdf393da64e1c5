//! Small builds for `stay upgrade`, which run the program under test.

use std::{fs, path::PathBuf, process::Command};

use rcgen::{KeyPair, SigningKey};
use tempfile::TempDir;

use crate::cluster::binary;

/// An archive as `deploy/package` makes it, with SHA256SUMS beside it.
pub struct Build {
    pub folder: TempDir,
    pub archive: String,
    pub program_sha256: String,
}

impl Build {
    pub fn sound(name: &str) -> Self {
        Self::faulty(name, "return 1")
    }

    /// It runs the C statement `fault` if it gets the argument `when`.
    pub fn faulty(when: &str, fault: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("forestay-9/bin")).unwrap();
        let mut compile = Command::new("cc");
        compile.args([
            format!("-DWHEN={when:?}"),
            format!("-DFAULT={fault}"),
            format!("-DPROGRAM={:?}", binary("forestay")),
        ]);
        compile.arg(crate::package().join("tests/data/stand-in-build.c")).args(["-o", "forestay-9/bin/forestay"]);
        assert!(compile.current_dir(folder.path()).status().unwrap().success());
        Self::pack(folder)
    }

    pub fn pack(folder: TempDir) -> Self {
        let script =
            "tar czf build.tar.gz forestay-9 && sha256sum build.tar.gz >SHA256SUMS && sha256sum forestay-9/bin/*";
        let output = Command::new("sh").args(["-c", script]).current_dir(folder.path()).output().unwrap();
        let program_sha256 = String::from_utf8(output.stdout).unwrap()[..64].to_owned();
        Self { archive: folder.path().join("build.tar.gz").display().to_string(), program_sha256, folder }
    }

    pub fn program(&self) -> PathBuf {
        self.folder.path().join("forestay-9/bin/forestay")
    }

    pub fn sign(&self, key: &KeyPair) {
        let list = self.folder.path().join("SHA256SUMS");
        fs::write(list.with_extension("sig"), key.sign(&fs::read(&list).unwrap()).unwrap()).unwrap();
    }
}
