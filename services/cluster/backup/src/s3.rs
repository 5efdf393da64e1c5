//! The requests to S3 that backups need. All of them block the thread, which must be one of Tokio's for that.
//!
//! A signed URL is a credential: it is in no error and no log. Redirects are not followed.

use std::{
    io::{self, Read, Write},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{
    Request, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, RANGE},
};
use md5::{Digest, Md5};
use rusty_s3::S3Action;
use tracing::warn;

use crate::{
    flags::S3Flags,
    s3_error::S3Error,
    s3_session::{PART_BYTES, Session},
    s3_xml::{listing, upload_id},
};

/// The first part of a download, which is usually enough for the manifest.
const FIRST_PART_BYTES: usize = 128 << 10;
/// Of all keys in a listing.
const LISTING_BYTES_MAX: usize = 32 << 20;
/// S3 takes 10,000. Objects that would need more get larger parts.
const PARTS_MAX: u64 = 9_000;
/// Of a listing, with 1,000 objects each.
const PAGES_MAX: usize = 100;
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(1800);
const CONTENT_MD5: &str = "content-md5";

/// A download failed, which says nothing about the object's content.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct DownloadError(String);

/// Whether reading from [`Bucket::download`] failed because of the server or the network.
pub fn is_download_error(error: &anyhow::Error) -> bool {
    error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref())
        .any(|cause| cause.is::<DownloadError>())
}

pub struct Bucket {
    urls: rusty_s3::Bucket,
    session: Session,
}

impl Bucket {
    /// Reads files and variables, and sends nothing.
    pub fn open(name: &str, flags: &S3Flags) -> Result<Self> {
        let urls = flags.bucket(name)?;
        Ok(Self { session: Session::open(urls.base_url(), flags)?, urls })
    }

    /// The objects directly below a prefix: the rest of their keys, and their sizes.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        let mut token: Option<String> = None;
        let mut objects: Vec<(String, u64)> = Vec::new();
        for _ in 0..PAGES_MAX {
            let answer = self.session.send(|credentials| {
                let mut action = self.urls.list_objects_v2(Some(credentials));
                // The library asks for encoded keys, which not all servers support.
                action.query_mut().remove("encoding-type");
                action.with_delimiter("/");
                if !prefix.is_empty() {
                    action.with_prefix(prefix);
                }
                if let Some(token) = &token {
                    action.with_continuation_token(token.as_str());
                }
                signed(&action, Bytes::new())
            })?;
            let page = listing(answer.body())
                .with_context(|| format!("cannot read the listing from {}", self.session.server))?;
            objects.extend(
                page.objects.iter().filter_map(|(key, size)| Some((key.strip_prefix(prefix)?.to_owned(), *size))),
            );
            if objects.iter().map(|(key, _)| key.len() + size_of::<(String, u64)>()).sum::<usize>() > LISTING_BYTES_MAX
            {
                break;
            }
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(objects);
            }
        }
        bail!("too many objects: use a dedicated prefix for backups")
    }

    pub fn delete(&self, key: &str) -> Result<()> {
        self.session
            .send(|credentials| signed(&self.urls.delete_object(Some(credentials), key), Bytes::new()))
            .map(drop)
    }

    /// Stores what `write` writes, which is about `bytes`. The object appears whole or not at all. The caller must
    /// read it back to be sure that it did.
    pub fn upload(&self, key: &str, bytes: u64, write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<()> {
        let part_bytes = PART_BYTES.max(usize::try_from(bytes / PARTS_MAX)?);
        let answer = self
            .session
            .send(|credentials| signed(&self.urls.create_multipart_upload(Some(credentials), key), Bytes::new()))?;
        let created = upload_id(answer.body()).context("cannot read the S3 response")?;
        let id = created.as_str();
        let mut upload = Upload { bucket: self, key, id, part_bytes, part: Vec::new(), etags: Vec::new() };
        let uploaded = write(&mut upload).and_then(|()| upload.complete());
        if uploaded.is_err() {
            let aborted = self.session.send(|credentials| {
                signed(&self.urls.abort_multipart_upload(Some(credentials), key, id), Bytes::new())
            });
            if let Err(error) = aborted {
                warn!(key, error = format!("{error:#}"), "the parts of an unfinished upload remain in S3");
            }
        }
        uploaded
    }

    pub fn download<'a>(&'a self, key: &'a str) -> impl Read + 'a {
        Download { bucket: self, key, position: 0, size: u64::MAX, part: Bytes::new() }
    }
}

fn signed<'a, A: S3Action<'a>>(action: &A, body: Bytes) -> Result<Request<Bytes>> {
    let request = Request::builder().method(A::METHOD.to_str()).uri(action.sign(SIGNATURE_LIFETIME).as_str());
    Ok(request.header(CONTENT_LENGTH, body.len()).body(body)?)
}

struct Upload<'a> {
    bucket: &'a Bucket,
    key: &'a str,
    id: &'a str,
    part_bytes: usize,
    part: Vec<u8>,
    etags: Vec<String>,
}

impl Upload<'_> {
    fn send_part(&mut self) -> Result<()> {
        let (Bucket { urls, session }, number) = (self.bucket, u16::try_from(self.etags.len() + 1)?);
        let part = Bytes::from(std::mem::take(&mut self.part));
        // Object Lock requires a checksum, and not all servers know the newer kinds.
        let checksum = STANDARD.encode(Md5::digest(&part));
        let answer = session.send(|credentials| {
            let mut action = urls.upload_part(Some(credentials), self.key, number, self.id);
            action.headers_mut().insert(CONTENT_MD5, checksum.as_str());
            let mut request = signed(&action, part.clone())?;
            request.headers_mut().insert(CONTENT_MD5, checksum.parse()?);
            Ok(request)
        })?;
        session.count_transferred(part.len());
        self.etags.push(answer.headers().get(ETAG).context("the S3 response has no ETag")?.to_str()?.to_owned());
        Ok(())
    }

    fn complete(&mut self) -> Result<()> {
        self.send_part()?;
        let completed = self.bucket.session.send(|credentials| {
            let etags = self.etags.iter().map(String::as_str);
            let action = self.bucket.urls.complete_multipart_upload(Some(credentials), self.key, self.id, etags);
            signed(&action, action.clone().body()?.into())
        });
        match completed {
            // An attempt whose response was lost may have completed the upload.
            Err(error) if error.downcast_ref::<S3Error>().is_some_and(|error| error.code == "NoSuchUpload") => Ok(()),
            other => other.map(drop),
        }
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == self.part_bytes {
            self.send_part().map_err(io::Error::other)?;
        }
        let taken = bytes.len().min(self.part_bytes - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Download<'a> {
    bucket: &'a Bucket,
    key: &'a str,
    /// Of the next part.
    position: u64,
    size: u64,
    part: Bytes,
}

impl Download<'_> {
    fn fetch_part(&mut self) -> Result<()> {
        let part_bytes = if self.position == 0 { FIRST_PART_BYTES } else { PART_BYTES };
        let range = format!("bytes={}-{}", self.position, self.position + part_bytes as u64 - 1);
        let response = self.bucket.session.send(|credentials| {
            let mut request = signed(&self.bucket.urls.get_object(Some(credentials), self.key), Bytes::new())?;
            request.headers_mut().insert(RANGE, range.parse()?);
            Ok(request)
        });
        let status = response.as_ref().err().and_then(|error| Some(error.downcast_ref::<S3Error>()?.status));
        if self.position == 0 && status == Some(StatusCode::RANGE_NOT_SATISFIABLE) {
            self.size = 0;
            return Ok(());
        }
        let (head, part) = response?.into_parts();
        self.position += part.len() as u64;
        let size = head.headers.get(CONTENT_RANGE).and_then(|it| it.to_str().ok()?.rsplit_once('/')?.1.parse().ok());
        // Without a range the answer is the whole object.
        self.size = size.unwrap_or(self.position);
        self.part = part;
        Ok(())
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() && self.position < self.size {
            self.fetch_part().map_err(|error| io::Error::other(DownloadError(format!("{error:#}"))))?;
        }
        let bytes = self.part.split_to(buffer.len().min(self.part.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.bucket.session.count_transferred(bytes.len());
        Ok(bytes.len())
    }
}
