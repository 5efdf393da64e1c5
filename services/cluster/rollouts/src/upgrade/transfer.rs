//! A build's file as a stream of pieces.

use std::{io, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use files::{Draft, Durability, Writeback};
use forestay_data_dir::builds::Builds;
use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use prost::bytes::Bytes;
use proto::forestay::cluster::v1::Build;
use ring::digest;
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
};
use tonic::Status;

const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

pub type Pieces = BoxStream<'static, Result<Bytes, Status>>;

/// # Errors
/// Where the file cannot be opened.
pub async fn send(path: &Path) -> io::Result<impl Stream<Item = Result<Bytes, Status>> + Send + use<>> {
    let next = |mut file: File| async move {
        let mut piece = Vec::with_capacity(build_files::PIECE_BYTES);
        let count = file.read_buf(&mut piece).await?;
        Ok::<_, Status>((count > 0).then(|| (Bytes::from(piece), file)))
    };
    Ok(stream::try_unfold(File::open(path).await?, next))
}

/// Stores the file of `build`.
///
/// # Errors
/// Where the pieces are not that file. Nothing is left then.
pub async fn receive(builds: &Builds, build: &Build, mut pieces: Pieces) -> Result<()> {
    builds.create()?;
    let path = builds.file(&build.file_sha256);
    let mut draft = Draft::create_unique(&path, 0o600).with_context(|| format!("cannot create {}", path.display()))?;
    let mut file = File::from_std(draft.file().try_clone()?);
    let (mut hash, mut bytes, mut writeback) = (digest::Context::new(&digest::SHA256), 0, Writeback::default());
    while let Some(piece) = tokio::time::timeout(PIECE_TIMEOUT, pieces.next()).await.context("the transfer stalled")? {
        let piece = piece.map_err(|status| anyhow!("{}", status.message()))?;
        bytes += piece.len() as u64;
        ensure!(bytes <= build.file_bytes, "the file is larger than the expected {} bytes", build.file_bytes);
        hash.update(&piece);
        writeback.write_all(&mut file, &piece).await?;
    }
    let sha256 = hex::encode(hash.finish());
    ensure!(
        sha256 == build.file_sha256,
        "the file's SHA-256 digest is {sha256}, but {} was expected",
        build.file_sha256
    );
    file.flush().await?;
    Ok(tokio::task::spawn_blocking(|| draft.commit(Durability::Intact)).await??)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn only_the_announced_file_is_stored() {
        let folder = tempfile::tempdir().unwrap();
        let builds = Builds::of_master(folder.path());
        let file_sha256 = hex::encode(digest::digest(&digest::SHA256, b"right"));
        let build = Build { file_sha256, file_bytes: 5, ..Build::default() };
        let piece = |text: &'static str| stream::repeat(Ok(Bytes::from(text)));
        for wrong in [piece("wrong").take(1).boxed(), piece("endless").boxed()] {
            assert!(receive(&builds, &build, wrong).await.is_err());
            assert_eq!(fs::read_dir(builds.file("")).unwrap().count(), 0);
        }
        receive(&builds, &build, piece("right").take(1).boxed()).await.unwrap();
        assert_eq!(fs::read(builds.file(&build.file_sha256)).unwrap(), b"right");
    }
}
