//! `--raw` of `get`, `create`, `replace` and `delete`: one request of the REST API, whose answer is printed as it is.

use std::path::Path;

use anyhow::bail;
use http::Method;

use crate::{
    flags::Filenames,
    manifest,
    output::Streams,
    session::{
        Session,
        rest::{self, Call},
    },
};

/// `others`: the flags of the command that have no meaning beside `--raw`, each with whether it is given.
///
/// # Errors
/// If one of those is given, or the server refuses the request.
pub async fn run(
    method: Method,
    path: &str,
    files: &Filenames,
    others: &[(&str, bool)],
    session: &Session,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let of_files = [("--recursive", files.recursive), ("--kustomize", files.kustomize.is_some())];
    if let Some((name, _)) = others.iter().chain(&of_files).find(|(_, is_given)| *is_given) {
        bail!("--raw and {name} are mutually exclusive");
    }
    if !path.starts_with('/') {
        bail!("--raw must be a valid URL path such as /readyz, not {path:?}");
    }
    let body = match &files.filenames[..] {
        [] if method == Method::GET || method == Method::DELETE => Vec::new(),
        [file] => manifest::content(Path::new(file))?,
        _ => bail!("--raw can only use a single local file or stdin"),
    };
    let mut answer = Call { accept: "application/json, */*", ..Call::new(method, path, body) }.send(session).await?;
    while let Some(chunk) = rest::next_chunk(&mut answer).await? {
        streams.out.raw().write_all(&chunk)?;
        streams.out.flush()?;
    }
    Ok(())
}
