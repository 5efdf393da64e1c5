//! The requests to S3 that backups need. All of them block the thread, which must be one of Tokio's for that.
//!
//! A signed URL is a credential: it is in no error and no log. Redirects are not followed.

use std::{
    io::{self, Read, Write},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http::{
    Request, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, HOST, RANGE},
};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rusty_s3::{
    Credentials, S3Action,
    actions::{CreateMultipartUpload, ListObjectsV2, ListObjectsV2Response},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    runtime::Handle,
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tracing::warn;

use super::flags::S3Flags;

/// Objects go up and down in parts of this size, one at a time. No answer may be larger.
const PART_BYTES: usize = 8 << 20;
/// The first part of a download, which is usually enough for the manifest.
const FIRST_PART_BYTES: usize = 128 << 10;
/// All requests through one [`Bucket`] may take this long, plus the time for their data at [`BYTES_PER_SECOND_MIN`].
const TOTAL_TIMEOUT: Duration = Duration::from_secs(1800);
const BYTES_PER_SECOND_MIN: u64 = PART_BYTES as u64 / REQUEST_TIMEOUT.as_secs();
/// Of all keys in a listing.
const LISTING_BYTES_MAX: usize = 32 << 20;
/// S3 takes 10,000. Objects that would need more get larger parts.
const PARTS_MAX: u64 = 9_000;
/// Of a listing, with 1,000 objects each.
const PAGES_MAX: usize = 100;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for a part at 250 kbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(1800);
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];

pub struct Bucket {
    urls: rusty_s3::Bucket,
    credentials: Credentials,
    tls: Option<TlsConnector>,
    opened: Instant,
    transferred_bytes: AtomicU64,
}

impl Bucket {
    /// Reads files and variables, and sends nothing.
    pub fn open(name: &str, flags: &S3Flags) -> Result<Self> {
        let urls = flags.bucket(name)?;
        let tls = (urls.base_url().scheme() == "https").then(|| flags.tls()).transpose()?;
        ensure!(tls.is_some() || flags.s3_ca_file.is_none(), "--s3-ca-file needs an --s3-endpoint with https");
        Ok(Self {
            urls,
            credentials: flags.credentials()?,
            tls,
            opened: Instant::now(),
            transferred_bytes: AtomicU64::new(0),
        })
    }

    /// The objects directly below a prefix: the rest of their keys, and their sizes.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        let mut action = self.urls.list_objects_v2(Some(&self.credentials));
        // The library asks for encoded keys, and does not decode them.
        action.query_mut().remove("encoding-type");
        action.with_delimiter("/");
        if !prefix.is_empty() {
            action.with_prefix(prefix);
        }
        let mut objects: Vec<(String, u64)> = Vec::new();
        for _ in 0..PAGES_MAX {
            let answer = self.send(&signed(&action, Bytes::new())?)?;
            let page = listing(answer.body()).with_context(|| format!("read the listing from {}", self.server()))?;
            objects
                .extend(page.contents.iter().filter_map(|it| Some((it.key.strip_prefix(prefix)?.to_owned(), it.size))));
            if objects.iter().map(|(key, _)| key.len() + size_of::<(String, u64)>()).sum::<usize>() > LISTING_BYTES_MAX
            {
                break;
            }
            match page.next_continuation_token {
                Some(token) => action.with_continuation_token(token),
                None => return Ok(objects),
            }
        }
        bail!("it has too many objects: give the backups a prefix of their own")
    }

    pub fn delete(&self, key: &str) -> Result<()> {
        self.send(&signed(&self.urls.delete_object(Some(&self.credentials), key), Bytes::new())?).map(drop)
    }

    /// Stores what `write` writes, which is about `bytes`. The object appears whole or not at all.
    pub fn upload(&self, key: &str, bytes: u64, write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<()> {
        let part_bytes = PART_BYTES.max(usize::try_from(bytes / PARTS_MAX)?);
        let create = self.urls.create_multipart_upload(Some(&self.credentials), key);
        let answer = self.send(&signed(&create, Bytes::new())?)?;
        let created = CreateMultipartUpload::parse_response(answer.body()).context("read S3's answer")?;
        let id = created.upload_id();
        let mut upload = Upload { bucket: self, key, id, part_bytes, part: Vec::new(), etags: Vec::new() };
        let uploaded = write(&mut upload).and_then(|()| upload.complete());
        if uploaded.is_err() {
            let abort = self.urls.abort_multipart_upload(Some(&self.credentials), key, id);
            if let Err(error) = self.send(&signed(&abort, Bytes::new())?) {
                warn!(key, error = format!("{error:#}"), "the parts of an unfinished upload remain in S3");
            }
        }
        uploaded
    }

    pub fn download<'a>(&'a self, key: &'a str) -> impl Read + 'a {
        Download { bucket: self, key, position: 0, size: u64::MAX, part: Bytes::new() }
    }

    fn server(&self) -> String {
        self.urls.base_url().origin().ascii_serialization()
    }

    fn send(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let bytes = self.transferred_bytes.fetch_add(request.body().len() as u64, Ordering::Relaxed);
        let time_max = TOTAL_TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        ensure!(
            self.opened.elapsed() < time_max,
            "S3 at {} is too slow: check the server and the network",
            self.server()
        );
        let attempt = || -> Result<Response<Bytes>> {
            Handle::current().block_on(timeout(REQUEST_TIMEOUT, self.connect_and_send(request.clone())))?
        };
        let mut answer = attempt();
        for delay in RETRY_DELAYS {
            let status = answer.as_ref().map_or(StatusCode::BAD_GATEWAY, Response::status);
            if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
                std::thread::sleep(delay);
                answer = attempt();
            }
        }
        let answer = answer.with_context(|| format!("cannot reach S3 at {}", self.server()))?;
        ensure!(answer.status().is_success(), "S3 at {} answers {}", self.server(), refusal(&answer));
        Ok(answer)
    }

    async fn connect_and_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let url = self.urls.base_url();
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await??;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return exchange(stream, request).await };
        let secured = timeout(CONNECT_TIMEOUT, tls.connect(ServerName::try_from(host.to_owned())?, stream)).await?;
        exchange(secured.context("TLS failed (--s3-ca-file names an authority of your own)")?, request).await
    }
}

fn listing(body: &[u8]) -> Result<ListObjectsV2Response> {
    let text = String::from_utf8_lossy(body);
    ensure!(text.contains("<ListBucketResult"), "it is no S3 server: check --s3-endpoint");
    // The library requires DisplayName in an owner, which servers may leave out.
    let mut page = ListObjectsV2::parse_response(text.replace("Owner>", "Unread>"))?;
    page.next_continuation_token.take_if(|token| token.is_empty());
    // The newest backups come last: `--to-time now` would take an old one.
    ensure!(
        page.next_continuation_token.is_some() || !text.contains("<IsTruncated>true"),
        "it is cut off, as the server lacks ListObjectsV2: give the backups a prefix with fewer objects"
    );
    Ok(page)
}

fn signed<'a, A: S3Action<'a>>(action: &A, body: Bytes) -> Result<Request<Bytes>> {
    let url: Uri = action.sign(SIGNATURE_LIFETIME).as_str().parse()?;
    let request = Request::builder()
        .method(A::METHOD.to_str())
        .uri(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(CONTENT_LENGTH, body.len());
    Ok(request.body(body)?)
}

async fn exchange(stream: impl AsyncRead + AsyncWrite + Unpin, request: Request<Bytes>) -> Result<Response<Bytes>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake::<_, Full<Bytes>>(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
        let body = Limited::new(body, PART_BYTES).collect().await.map_err(|error| anyhow!("{error}"))?;
        anyhow::Ok(Response::from_parts(head, body.to_bytes()))
    };
    tokio::select! {
        biased;
        answer = answer => answer,
        // Dropped at its end, so that a request that waits for it fails.
        Err(error) = futures::FutureExt::fuse(connection) => Err(error.into()),
    }
}

/// Status and code of an error, with a remedy. The rest of its text may repeat the request.
fn refusal(answer: &Response<Bytes>) -> String {
    let text = String::from_utf8_lossy(answer.body());
    let code = text.split_once("<Code>").map_or("", |(_, rest)| rest);
    let code: String = code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect();
    let remedy = match (answer.status().as_u16(), code.as_str()) {
        (_, "NoSuchBucket") => ": create the bucket",
        (_, "NoSuchKey") => ": `forestay backups --from` lists the backups, and --to-time chooses one",
        (403, _) => ": check the credentials, their rights, and this machine's clock",
        (300..=404, _) => ": check --s3-endpoint and --s3-region",
        _ => "",
    };
    format!("{} {code}{remedy}", answer.status().as_u16())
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
        let Bucket { urls, credentials, .. } = self.bucket;
        let action = urls.upload_part(Some(credentials), self.key, u16::try_from(self.etags.len() + 1)?, self.id);
        let answer = self.bucket.send(&signed(&action, std::mem::take(&mut self.part).into())?)?;
        self.etags.push(answer.headers().get(ETAG).context("S3's answer has no ETag")?.to_str()?.to_owned());
        Ok(())
    }

    fn complete(&mut self) -> Result<()> {
        self.send_part()?;
        let Bucket { urls, credentials, .. } = self.bucket;
        let etags = self.etags.iter().map(String::as_str);
        let action = urls.complete_multipart_upload(Some(credentials), self.key, self.id, etags);
        let answer = self.bucket.send(&signed(&action, action.clone().body().into())?)?;
        // This request can fail after its status was sent.
        ensure!(!String::from_utf8_lossy(answer.body()).contains("<Code>"), "S3 answers {}", refusal(&answer));
        Ok(())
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
        let mut request = signed(&self.bucket.urls.get_object(Some(&self.bucket.credentials), self.key), Bytes::new())?;
        let part_bytes = if self.position == 0 { FIRST_PART_BYTES } else { PART_BYTES };
        let range = format!("bytes={}-{}", self.position, self.position + part_bytes as u64 - 1);
        request.headers_mut().insert(RANGE, range.parse()?);
        let (head, part) = self.bucket.send(&request)?.into_parts();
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
            self.fetch_part().map_err(io::Error::other)?;
        }
        let bytes = self.part.split_to(buffer.len().min(self.part.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.bucket.transferred_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>next</NextContinuationToken>\
        <Contents><Key>p/a</Key><ETag>&quot;1&quot;</ETag><LastModified>2027</LastModified><Size>7</Size>\
        <Owner><ID>1</ID></Owner></Contents></ListBucketResult>";

    #[test]
    fn a_listing_that_cannot_be_continued_is_an_error() {
        assert_eq!(listing(PAGE.as_bytes()).unwrap().contents[0].size, 7);
        assert!(listing(PAGE.replace("next", "").as_bytes()).unwrap_err().to_string().contains("cut off"));
    }

    #[test]
    fn fuzz_answers_are_read_and_a_refusal_repeats_no_request() {
        let created = "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>";
        let words = ["<Code>", "X-Amz-Signature=1", "<a>", "<![CDATA[", "&#0;", "<!DOCTYPE a [<!ENTITY b 'c'>]>", "é"];
        fuzzing::fuzz(&[PAGE, created], &words, |bytes| {
            let said = refusal(&Response::new(Bytes::copy_from_slice(bytes)));
            assert!(said.len() < 200 && !said.contains("X-Amz"));
            [listing(bytes).is_ok(), CreateMultipartUpload::parse_response(bytes).is_ok()].contains(&true)
        });
    }
}
