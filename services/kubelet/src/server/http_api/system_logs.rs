//! `/logs`: the files in the node's log folder, and lists of them. Follows the kubelet's `logServer`.
//!
//! Pods with a hostPath may write there, so no link is followed, and only regular files and folders are opened.

use std::{
    ffi::OsString,
    fmt::Write,
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::ffi::OsStringExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use futures::StreamExt;
use http::{StatusCode, Uri, header};
use kubelet_host::tasks;
use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use process_runtime::{
    long_running::{stopping, until_shutdown},
    shutdown::Shutdown,
};
use tokio::{io::AsyncReadExt, sync::Semaphore};
use tokio_util::io::ReaderStream;
use tonic::Status;

/// Requests at a time. Each holds one file and one chunk, or one list.
const READERS_MAX: usize = 16;
const CHUNK_BYTES: usize = 64 * 1024;
/// Entries of a folder that are listed.
const ENTRIES_MAX: usize = 10_000;
/// The folder of a master's audit log, which may have Secrets. No right on a node gives it.
const HIDDEN: &str = "forestay";

pub struct SystemLogs {
    folder: PathBuf,
    readers: Arc<Semaphore>,
}

enum Found {
    /// With its size: what is written later is not sent.
    File(File, u64),
    /// As HTML.
    List(String),
}

impl SystemLogs {
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, readers: Arc::new(Semaphore::new(READERS_MAX)) }
    }

    pub async fn answer(&self, uri: &Uri, shutdown: Shutdown) -> Response {
        if uri.query().unwrap_or_default().split('&').any(|pair| pair.split('=').next() == Some("query")) {
            let message =
                "journal queries are not supported: specify a file in the path, or use journalctl on the node\n";
            return (StatusCode::BAD_REQUEST, message).into_response();
        }
        let Ok(reader) = self.readers.clone().try_acquire_owned() else {
            return (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, "1")], "Too many requests\n")
                .into_response();
        };
        let (folder, path) = (self.folder.clone(), uri.path().to_owned());
        let found = tasks::blocking(move || Ok((find(&folder, &path)?, reader))).await;
        let headers = |kind| [(header::CONTENT_TYPE, kind), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
        match found.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok((Found::List(list), _)) => (headers("text/html; charset=utf-8"), list).into_response(),
            Ok((Found::File(file, size), reader)) => {
                let chunks = ReaderStream::with_capacity(tokio::fs::File::from_std(file).take(size), CHUNK_BYTES);
                let chunks = chunks.map(move |chunk| {
                    let _held = &reader;
                    chunk.map_err(Status::from)
                });
                let chunks = until_shutdown(chunks.boxed(), shutdown, || Err(stopping()));
                (headers("text/plain; charset=utf-8"), Body::from_stream(chunks)).into_response()
            }
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound => (StatusCode::NOT_FOUND, "404 page not found\n").into_response(),
                io::ErrorKind::PermissionDenied => (StatusCode::FORBIDDEN, "403 Forbidden\n").into_response(),
                _ => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
            },
        }
    }
}

/// Opens what the path of a URL names, which begins with `/logs`.
fn find(folder: &Path, url_path: &str) -> io::Result<Found> {
    let path = relative_path(url_path).ok_or(io::ErrorKind::NotFound)?;
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
    // trusted: the node's log directory
    let place = openat2(File::open(folder)?, &Path::new(".").join(&path), how).map_err(|error| match error {
        Errno::ELOOP | Errno::ENOTDIR | Errno::ENAMETOOLONG => Errno::ENOENT,
        error => error,
    })?;
    // The same file, whatever has become of its name.
    let opened = PathBuf::from(format!("/proc/self/fd/{}", place.as_raw_fd()));
    let metadata = fs::metadata(&opened)?;
    if metadata.is_file() {
        return Ok(Found::File(files::file_tree::UntrustedFile::new(place)?.stream()?, metadata.len()));
    }
    if !metadata.is_dir() {
        return Err(io::ErrorKind::NotFound.into());
    }
    // Links are relative to the last slash of the URL.
    let own_name = path.file_name().map_or("logs".to_owned(), |name| encoded(name.as_encoded_bytes()));
    let base = if url_path.ends_with('/') { String::new() } else { own_name + "/" };
    list(&opened, &path, &base).map(Found::List)
}

/// None if it is malformed, has `.` or `..`, or is hidden.
fn relative_path(url_path: &str) -> Option<PathBuf> {
    let mut path = PathBuf::new();
    for segment in url_path.split('/').filter(|segment| !segment.is_empty()).skip(1) {
        let name = decoded(segment)?;
        if matches!(&name[..], b"." | b"..") || name.contains(&b'/') || name.contains(&0) {
            return None;
        }
        path.push(OsString::from_vec(name));
    }
    (!path.starts_with(HIDDEN)).then_some(path)
}

fn list(opened: &Path, path: &Path, base: &str) -> io::Result<String> {
    let mut entries = fs::read_dir(opened)?;
    let mut names = Vec::new();
    for entry in entries.by_ref().take(ENTRIES_MAX) {
        let entry = entry?;
        let kind = entry.file_type()?;
        if (kind.is_file() || kind.is_dir()) && !path.join(entry.file_name()).starts_with(HIDDEN) {
            names.push((entry.file_name(), if kind.is_dir() { "/" } else { "" }));
        }
    }
    names.sort();
    let mut html = "<!doctype html>\n<pre>\n".to_owned();
    for (name, slash) in names {
        let link = encoded(name.as_encoded_bytes());
        let shown = name.to_string_lossy().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        writeln!(html, "<a href=\"{base}{link}{slash}\">{shown}{slash}</a>").expect("memory takes all that is written");
    }
    if entries.next().is_some() {
        html += &format!("The directory has more than {ENTRIES_MAX} entries. The remaining entries are not listed.\n");
    }
    Ok(html + "</pre>\n")
}

fn encoded(name: &[u8]) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(name, RESERVED).to_string()
}

/// None if a `%` begins no escape.
fn decoded(segment: &str) -> Option<Vec<u8>> {
    let name: Vec<u8> = percent_decode_str(segment).collect();
    // Each escape becomes two bytes shorter; the decoder leaves any other `%` as it is.
    (segment.len() - name.len() == 2 * segment.matches('%').count()).then_some(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use http_body_util::BodyExt;

    use super::*;

    /// A log folder, beside a file that is none of its own.
    fn logs() -> (SystemLogs, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("log");
        for (name, text) in
            [("secret", "secret"), ("log/apt/a <b>.log", "installed"), ("log/forestay/audit.log", "secret")]
        {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        symlink(dir.path(), folder.join("absolute")).unwrap();
        symlink("../secret", folder.join("relative")).unwrap();
        symlink("forestay", folder.join("inner")).unwrap();
        nix::unistd::mkfifo(&folder.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        (SystemLogs::new(folder), dir)
    }

    async fn send(logs: &SystemLogs, path: &str) -> Response {
        logs.answer(&path.parse().unwrap(), Shutdown::new()).await
    }

    async fn get(logs: &SystemLogs, path: &str) -> (u16, String) {
        let (head, body) = send(logs, path).await.into_parts();
        (head.status.as_u16(), String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap())
    }

    #[tokio::test]
    async fn lists_lead_to_the_files() {
        let (logs, _dir) = logs();
        let list = |line: &str| (200, format!("<!doctype html>\n<pre>\n{line}\n</pre>\n"));
        assert_eq!(get(&logs, "/logs/").await, list(r#"<a href="apt/">apt/</a>"#));
        assert_eq!(get(&logs, "/logs/apt").await, list(r#"<a href="apt/a%20%3Cb%3E.log">a &lt;b&gt;.log</a>"#));
        assert_eq!(get(&logs, "/logs/apt/a%20%3Cb%3E.log").await, (200, "installed".to_owned()));
        assert_eq!(get(&logs, "/logs/?query=kubelet").await.0, 400);
    }

    #[tokio::test]
    async fn nothing_leads_out_of_the_folder_or_to_the_audit_log() {
        let (logs, _dir) = logs();
        let outside = ["../secret", "%2e%2e/secret", "..%2Fsecret", "absolute/secret", "relative", "pipe", "%", "%00"];
        let audit = ["forestay/audit.log", "/%66orestay/", "./forestay/", "apt/../forestay/", "inner/audit.log"];
        for path in outside.into_iter().chain(audit) {
            assert_eq!(get(&logs, &format!("/logs/{path}")).await.0, 404, "{path}");
        }
    }

    #[tokio::test]
    async fn readers_are_limited() {
        let (logs, _dir) = logs();
        let mut unread = Vec::new();
        for _ in 0..READERS_MAX {
            unread.push(send(&logs, "/logs/apt/a%20%3Cb%3E.log").await);
        }
        assert_eq!(get(&logs, "/logs/").await.0, 429);
        unread.pop();
        assert_eq!(get(&logs, "/logs/").await.0, 200);
    }

    #[test]
    fn no_damaged_path_leaves_the_folder() {
        fuzzing::fuzz(&["/logs/apt/a%20b.log"], &["..", "/", "%2e", "%2F", "%", "\u{e9}"], |bytes| {
            let path = relative_path(&String::from_utf8_lossy(bytes));
            let mut parts = path.iter().flat_map(|path| path.components());
            assert!(parts.all(|part| matches!(part, std::path::Component::Normal(_))));
            path.is_some()
        });
    }
}
