//! Decides whether this machine takes a build, and puts its program in place. It relies on nothing that a master has checked.

use std::{env::consts::ARCH, fs::File, io, path::Path, process::Stdio, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use build_files::PublicKeys;
use files::{Draft, Durability, Writeback};
use forestay_data_dir::builds::{self, Builds};
use objects::volume::Layout;
use process_runtime::permissions;
use proto::{
    Kind,
    forestay::cluster::v1::{Build, UpgradeSpec},
    k8s::core::v1::PersistentVolume,
};
use raft_store::state_machine::MACHINE_VERSION;

use super::{
    launcher::{IMAGE_VOLUMES, PROBE},
    plan,
    privilege::{self, Program},
};
use crate::upgrade_flags::{RELEASE_KEY, UpgradeFlags};

const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// When the store switches to the state machine of a new build.
pub struct Finalization {
    pub version_max: Option<u32>,
    pub after: Duration,
}

/// What a build reports when it is probed.
pub struct Capabilities {
    /// The version of its store's state machine.
    pub machine_version: u32,
    pub has_image_volumes: bool,
}

impl Capabilities {
    fn parse(output: &str) -> Option<Self> {
        let machine_version = output.lines().find_map(|line| line.strip_prefix("store ")?.parse::<u32>().ok())?;
        Some(Self { machine_version, has_image_volumes: output.lines().any(|line| line == IMAGE_VOLUMES) })
    }
}

/// The build for this machine.
///
/// # Errors
/// Why the machine takes none.
pub fn admit<'a>(flags: &UpgradeFlags, spec: &'a UpgradeSpec) -> Result<&'a Build> {
    ensure!(flags.allow_upgrades, "upgrades are disabled by --allow-upgrades=false");
    plan::validate(spec)?;
    let build = spec.builds.iter().find(|build| build.architecture == ARCH);
    let build =
        build.with_context(|| format!("the machine needs a build for {ARCH}: pass one for each architecture"))?;
    if let Some(keys) = flags.public_keys()? {
        ensure!(!spec.signature.is_empty(), "--upgrade-public-key is set, but the build is not signed");
        verify(&keys, "--upgrade-public-key", spec, build)?;
    } else if let Some(keys) = flags.release_keys()? {
        ensure!(
            !spec.signature.is_empty(),
            "the build is not signed, but the machine has {RELEASE_KEY}: put SHA256SUMS and SHA256SUMS.sig next to the build, or start the machine with --allow-unsigned-upgrades"
        );
        verify(&keys, RELEASE_KEY, spec, build)?;
    }
    Ok(build)
}

fn verify(keys: &PublicKeys, origin: &str, spec: &UpgradeSpec, build: &Build) -> Result<()> {
    ensure!(
        keys.have_signed(&spec.checksums, &spec.signature),
        "the signature does not match any key in the machine's {origin}"
    );
    ensure!(build_files::is_listed(&spec.checksums, &build.file_sha256), "the signed checksums do not list the build");
    Ok(())
}

/// Takes the program out of the build's file. Blocks.
///
/// # Errors
/// Where either has another digest than `build` says.
pub fn unpack(builds: &Builds, build: &Build) -> Result<()> {
    let (file, program) = (builds.file(&build.file_sha256), builds.program(&build.program_sha256));
    ensure!(builds::sha256_of(&file)? == build.file_sha256, "{} is damaged", file.display());
    permissions::create_private_dir(program.parent().unwrap_or(&builds.root))?;
    let mut draft = Draft::create_unique(&program, 0o700)?;
    privilege::protect(draft.file())?;
    let found = build_files::unpack(&mut File::open(&file)?, &mut Writeback::writer(draft.file()))?;
    ensure!(found.digest.sha256 == build.program_sha256, "the build's binary does not match the announced digest");
    draft.commit(Durability::Intact)?;
    // Up to the data directory.
    for folder in program.ancestors().skip(1).take(5) {
        files::sync_directory(folder)?;
    }
    Ok(())
}

/// Runs the program once.
///
/// # Errors
/// Where it does not run on this machine, or could not finish an upgrade.
pub async fn probe(program: &Path) -> Result<Capabilities> {
    let program = Program::open(program).context("cannot open the new build")?;
    let run = async {
        loop {
            match tokio::process::Command::new(program.path())
                .arg(PROBE)
                .stdin(Stdio::null())
                .kill_on_drop(true)
                .output()
                .await
            {
                // A child that was forked while the file was written still has it open.
                Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {
                    tokio::time::sleep(Duration::from_millis(50)).await
                }
                output => return output,
            }
        }
    };
    let output = tokio::time::timeout(PROBE_TIMEOUT, run).await.context("the new build timed out during startup")?;
    let output = output.context("the new build failed to start")?;
    let (said, complaint) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(!complaint.contains(PROBE), "the new build does not support `stay upgrade`: install it with a package");
    ensure!(output.status.success(), "the new build failed to start ({}) {}", output.status, complaint.trim());
    Capabilities::parse(&said).context("the binary is not forestay")
}

/// Versions before 0.5 cannot mount images, and their backups treat these volumes as deleted.
///
/// # Errors
/// Names the first sized or replicated volume.
pub fn check_no_image_volumes(volumes: &[PersistentVolume]) -> Result<()> {
    let Some(volume) = volumes.iter().find(|volume| Layout::of(volume).is_image()) else { return Ok(()) };
    bail!(
        "the build cannot mount or back up sized and replicated volumes, such as persistentvolume/{}: copy their files to claims of another class and delete the volumes, or use version 0.5 or later",
        volume.meta().name
    )
}

/// # Errors
/// Where the store could switch to the state machine `version` within `duration`: no master could go back then.
pub fn check_finalization(finalization: &Finalization, version: u32, duration: Duration) -> Result<()> {
    let reached = finalization.version_max.map_or(version, |max| max.min(version));
    ensure!(
        reached <= MACHINE_VERSION || finalization.after > duration,
        "the store could switch to state machine version {reached} during the upgrade, which would prevent a rollback: raise --finalize-upgrade-after above {}s, set --machine-version-max={MACHINE_VERSION}, or lower the upgrade's --timeout",
        duration.as_secs()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_state_machine_must_not_be_finalized_while_masters_may_go_back() {
        let passes = |after, version_max, version| {
            check_finalization(&Finalization { version_max, after }, version, Duration::from_secs(600)).is_ok()
        };
        let (at_once, day) = (Duration::ZERO, Duration::from_secs(24 * 3600));
        assert!(passes(day, None, MACHINE_VERSION + 1) && passes(at_once, None, MACHINE_VERSION));
        assert!(!passes(at_once, None, MACHINE_VERSION + 1));
        assert!(passes(at_once, Some(MACHINE_VERSION), MACHINE_VERSION + 1));
    }

    #[test]
    fn older_builds_report_no_image_volumes() {
        let parse =
            |output: &str| Capabilities::parse(output).map(|found| (found.machine_version, found.has_image_volumes));
        assert_eq!(parse("store 3\n"), Some((3, false)));
        assert_eq!(parse("store 3\nimage-volumes\n"), Some((3, true)));
        assert_eq!(parse(""), None);
    }

    #[test]
    fn sized_and_replicated_volumes_prevent_a_downgrade() {
        let passes = |layout: Layout| {
            let mut volume = PersistentVolume::default();
            volume.meta_mut().annotations.insert(objects::volume::PROVISIONED_BY.into(), layout.provisioner().into());
            check_no_image_volumes(&[PersistentVolume::default(), volume]).is_ok()
        };
        assert_eq!([Layout::Directory, Layout::Sized, Layout::Replicated].map(passes), [true, false, false]);
    }
}
