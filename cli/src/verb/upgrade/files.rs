//! Checks builds against their checksums and signature, before anything is sent.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use build_files::{CHECKSUMS_BYTES_MAX, PublicKeys};
use proto::forestay::cluster::v1::{Build, UpgradeSpec};

#[derive(Debug, clap::Args)]
pub struct Trust {
    /// Expected SHA-256 digest of a build, as an alternative to --checksums; can be repeated
    #[arg(long, value_name = "HEX", conflicts_with_all = ["checksums", "public_key"])]
    sha256: Vec<String>,
    /// Checksum list in sha256sum format; its signature is read from FILE.sig, if present [default: SHA256SUMS next to
    /// the first build]
    #[arg(long, value_name = "FILE")]
    checksums: Option<PathBuf>,
    /// PEM file containing Ed25519 public keys; the checksum list must have a valid signature from one of them
    #[arg(long, value_name = "FILE")]
    public_key: Option<PathBuf>,
}

impl Trust {
    /// The builds in these files, with the signed list if there is one.
    ///
    /// # Errors
    /// Where a file is no build, or nothing vouches for it.
    pub fn verify(&self, paths: &[PathBuf]) -> Result<UpgradeSpec> {
        let mut spec = UpgradeSpec::default();
        let (checksums, origin) = if self.sha256.is_empty() {
            let beside = paths.first().map(|first| first.with_file_name("SHA256SUMS"));
            let path = self.checksums.clone().or(beside).unwrap_or_default();
            let checksums = read_small(&path).context("--checksums or --sha256 is required to verify the build")?;
            if let Some(signature) = self.signature(&path, &checksums)? {
                (spec.checksums, spec.signature) = (checksums.clone().into(), signature.into());
            }
            (checksums, path.display().to_string())
        } else {
            (self.sha256.join("\n").into_bytes(), "--sha256".to_owned())
        };
        for path in paths {
            let build = read_build(path, &checksums, &origin).with_context(|| path.display().to_string())?;
            let is_first = spec.builds.iter().all(|other| other.architecture != build.architecture);
            ensure!(
                is_first,
                "{} is a second build for {}: pass only one per architecture",
                path.display(),
                build.architecture
            );
            spec.builds.push(build);
        }
        Ok(spec)
    }

    fn signature(&self, list: &Path, checksums: &[u8]) -> Result<Option<Vec<u8>>> {
        let path = PathBuf::from(format!("{}.sig", list.display()));
        let Some(key) = &self.public_key else { return path.exists().then(|| read_small(&path)).transpose() };
        let keys =
            PublicKeys::from_pem(&read_small(key)?).with_context(|| format!("--public-key {}", key.display()))?;
        let signature = read_small(&path)?;
        ensure!(
            keys.have_signed(checksums, &signature),
            "{} is not a valid signature of {} by any key in {}",
            path.display(),
            list.display(),
            key.display()
        );
        Ok(Some(signature))
    }
}

fn read_build(path: &Path, checksums: &[u8], origin: &str) -> Result<Build> {
    let file = build_files::copy(&mut File::open(path)?, &mut io::sink())?;
    ensure!(
        build_files::is_listed(checksums, &file.sha256),
        "its SHA-256 digest {} is not in {origin}: the file is corrupted or is a different build",
        file.sha256
    );
    let program = build_files::unpack(&mut File::open(path)?, &mut io::sink())?;
    Ok(Build {
        file_sha256: file.sha256,
        file_bytes: file.bytes,
        program_sha256: program.digest.sha256,
        program_bytes: program.digest.bytes,
        architecture: program.architecture.to_owned(),
        source: String::new(),
    })
}

fn read_small(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(CHECKSUMS_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(bytes.len() <= CHECKSUMS_BYTES_MAX, "{} is larger than {CHECKSUMS_BYTES_MAX} bytes", path.display());
    Ok(bytes)
}
