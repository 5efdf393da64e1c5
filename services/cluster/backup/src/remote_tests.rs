//! What is deleted and uploaded while S3 fails in ways that a real server cannot be told to.

use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    Router,
    extract::State,
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use forestay_machine::local_machine::LocalMachine;
use http::{HeaderMap, Method, StatusCode, Uri};
use md5::{Digest, Md5};
use tempfile::TempDir;

use crate::{
    catalog,
    flags::S3Flags,
    last_copies::{
        self, Releases,
        tests::{CLAIM, bound_to, copied, failed},
    },
    manifest::Manifest,
    options::{BackupOptions, tests::options},
    remote::Remote,
    s3::Bucket,
    series::Series,
    series_claims,
    space::Reserve,
};

#[derive(Default)]
struct FakeS3 {
    objects: BTreeMap<String, Bytes>,
    uploads: usize,
    /// For objects.
    refused: Option<Method>,
    /// Each fails one request that contains its text, with a status and a code.
    failures: Vec<(&'static str, u16, &'static str)>,
    /// Method and URL.
    requests: Vec<String>,
    issued_credentials: usize,
}

/// The instance metadata service. Its first credentials are due for renewal.
fn metadata(s3: &mut FakeS3, method: &Method, path: &str, headers: &HeaderMap) -> Response {
    let has_session = headers.get("x-aws-ec2-metadata-token").is_some_and(|token| token == "session");
    match (method.as_str(), path) {
        ("PUT", "api/token") if headers.contains_key("x-aws-ec2-metadata-token-ttl-seconds") => {
            "session".into_response()
        }
        ("GET", "meta-data/iam/security-credentials/") if has_session => "backup\n".into_response(),
        ("GET", "meta-data/iam/security-credentials/backup") if has_session => {
            s3.issued_credentials += 1;
            let minutes = if s3.issued_credentials == 1 { 1 } else { 60 };
            let credentials = serde_json::json!({
                "AccessKeyId": "a",
                "SecretAccessKey": "b",
                "Token": format!("role{}", s3.issued_credentials),
                "Expiration": (jiff::Timestamp::now() + jiff::SignedDuration::from_mins(minutes)).to_string(),
            });
            credentials.to_string().into_response()
        }
        _ => StatusCode::UNAUTHORIZED.into_response(),
    }
}

async fn answer(
    State(s3): State<Arc<Mutex<FakeS3>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let (mut s3, key) = (s3.lock().unwrap(), uri.path().trim_start_matches("/bucket/"));
    if let Some(path) = key.strip_prefix("/latest/") {
        return metadata(&mut s3, &method, path, &headers);
    }
    let request = format!("{method} {uri}");
    s3.requests.push(request.clone());
    if let Some(index) = s3.failures.iter().position(|(text, ..)| request.contains(text)) {
        let (_, status, code) = s3.failures.remove(index);
        return (StatusCode::from_u16(status).unwrap(), format!("<Error><Code>{code}</Code></Error>")).into_response();
    }
    if key.is_empty() {
        let row = |key: &String| format!("<Contents><Key>{key}</Key><ETag/><LastModified/><Size>1</Size></Contents>");
        let rows: String = s3.objects.keys().map(row).collect();
        return format!("<ListBucketResult>{rows}</ListBucketResult>").into_response();
    }
    match method.as_str() {
        _ if s3.refused.as_ref() == Some(&method) => return StatusCode::FORBIDDEN.into_response(),
        // As with Object Lock.
        "PUT" if headers.get("content-md5").is_none_or(|sum| *sum != STANDARD.encode(Md5::digest(&body))) => {
            return StatusCode::BAD_REQUEST.into_response();
        }
        "GET" if s3.objects[key].is_empty() => return StatusCode::RANGE_NOT_SATISFIABLE.into_response(),
        "GET" => return s3.objects[key].clone().into_response(),
        "PUT" => {
            s3.uploads += 1;
            s3.objects.insert(key.to_owned(), body);
        }
        "DELETE" => drop(s3.objects.remove(key)),
        _ => {}
    }
    ([("etag", "1")], "<Result><UploadId>1</UploadId></Result>").into_response()
}

struct Fixture {
    s3: Arc<Mutex<FakeS3>>,
    flags: S3Flags,
    remote: Remote,
    series: Series,
    _folder: TempDir,
}

impl Fixture {
    async fn run(test: fn(&Self)) {
        Self::keeping(1, test).await;
    }

    async fn keeping(backups: u16, test: fn(&Self)) {
        let (folder, s3) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(FakeS3::default())));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let file = |flag: &str, text: &str| {
            fs::write(folder.path().join(flag), text).unwrap();
            format!("--{flag}={}", folder.path().join(flag).display())
        };
        let given = options(&[
            &format!("--backup-keep={backups}"),
            "--backup-keep-daily=0",
            &format!("--s3-endpoint=http://{}", listener.local_addr().unwrap()),
            &file("s3-credentials-file", "[default]\naws_access_key_id=a\naws_secret_access_key=b"),
            &file("backup-key-file", &format!("{}=", "A".repeat(43))),
        ]);
        let router: Router = Router::new().fallback(answer).with_state(s3.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let remote = Remote::open(&"s3://bucket".parse().unwrap(), &given.flags.s3).unwrap();
        let flags = given.flags.s3.clone();
        let series = Series::open(&BackupOptions { local: LocalMachine::on_loopback(folder.path()), ..given }).unwrap();
        tokio::task::spawn_blocking(move || test(&Self { s3, flags, remote, series, _folder: folder })).await.unwrap();
    }

    fn s3(&self) -> MutexGuard<'_, FakeS3> {
        self.s3.lock().unwrap()
    }

    /// Adds a backup to the directory, and prunes there.
    fn backup(&self, mut manifest: Manifest) -> Manifest {
        manifest.gaps = self.series.inheritance(manifest.time).unwrap().0;
        let (earlier, inventory) = (self.series.finished().unwrap(), bound_to(&manifest.volumes[CLAIM].uid));
        let folder = self.series.path(&self.series.name(&manifest));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("rows"), manifest.time.to_string()).unwrap();
        if !manifest.claims_pending {
            let planned = last_copies::plan(&earlier, &manifest, &inventory, &Releases::default());
            let reserve = Reserve::minimal(&folder, &options(&[])).unwrap();
            series_claims::inherit(&self.series, planned, &folder, &reserve, &mut manifest);
        }
        let manifest = manifest.write(&folder).unwrap();
        self.series.prune(&manifest).unwrap();
        manifest
    }

    /// As the first run of a process.
    fn mirror(&self, manifest: &Manifest) -> anyhow::Result<()> {
        self.remote.mirror(&self.series, manifest, &mut None)
    }

    fn upload(&self, manifest: Manifest) -> Manifest {
        let manifest = self.backup(manifest);
        self.mirror(&manifest).unwrap();
        manifest
    }

    fn has(&self, manifest: &Manifest) -> bool {
        self.s3().objects.contains_key(&self.series.name(manifest).to_string())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn lost_volumes_keep_their_archives_and_pin_no_backups() {
    Fixture::run(|fixture| {
        for (second, uid) in [(10, "a"), (20, "b"), (30, "c")] {
            fixture.upload(copied(second, uid));
            // As after a crash while claims were copied.
            fixture.upload(Manifest { claims_pending: true, ..failed(second + 1, uid) });
            fixture.upload(failed(second + 2, uid));
        }
        let newest = fixture.series.name(&fixture.upload(copied(40, "d")));
        assert_eq!((fixture.s3().objects.len(), fixture.series.finished().unwrap().len()), (1, 1));
        let in_s3 = fixture.remote.manifest(&format!("s3://bucket/{newest}").parse().unwrap()).unwrap();
        assert_eq!(in_s3.last_copies.iter().map(|copy| copy.time.as_second()).collect::<Vec<_>>(), [30, 20, 10]);
        for copy in in_s3.last_copies {
            assert_eq!(
                fs::read_to_string(fixture.series.path(&newest).join(copy.file)).unwrap(),
                copy.time.to_string()
            );
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn last_copy_stays_in_s3_if_the_local_one_is_damaged_or_gone() {
    Fixture::run(|fixture| {
        for (second, file) in [(10, ""), (20, "rows"), (30, "backup.json")] {
            let uid = second.to_string();
            let last = fixture.upload(copied(second, &uid));
            let path = fixture.series.path(&fixture.series.name(&last)).join(file);
            if file.is_empty() { files::file_tree::remove(&path) } else { fs::write(path, "damaged") }.unwrap();
            fixture.upload(failed(second + 1, &uid));
            let expired = fixture.upload(copied(second + 2, "old"));
            fixture.upload(copied(second + 3, "old"));
            assert!(fixture.has(&last) && !fixture.has(&expired), "{file}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn copies_under_other_names_neither_replace_nor_displace_backups() {
    Fixture::keeping(3, |fixture| {
        fixture.upload(copied(1, "a"));
        let old = fixture.s3().objects.values().next().unwrap().clone();
        for second in 2..20 {
            fixture.s3().objects.insert(fixture.series.name(&copied(second, "a")).to_string(), old.clone());
        }
        let real = [5, 10, 15].map(|second| fixture.upload(copied(second, "a")));
        assert_eq!(fixture.s3().uploads, 4);
        assert!(real.iter().all(|backup| fixture.has(backup)));
        assert!(!fixture.has(&copied(1, "a")) && !fixture.has(&copied(4, "a")));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn refused_deletions_cause_no_uploads_and_failed_reads_delete_no_good_backup() {
    Fixture::run(|fixture| {
        fixture.mirror(&fixture.backup(copied(1, "a"))).unwrap();
        let (newest, mut verified) = (fixture.backup(copied(2, "a")), None);
        fixture.s3().refused = Some(Method::DELETE);
        for _ in 0..3 {
            fixture.remote.mirror(&fixture.series, &newest, &mut verified).unwrap_err();
        }
        assert_eq!(fixture.s3().uploads, 2);
        fixture.s3().refused = Some(Method::GET);
        fixture.mirror(&newest).unwrap_err();
        assert_eq!(fixture.s3().objects.len(), 2);
        fixture.remote.mirror(&fixture.series, &newest, &mut verified).expect("it is read back only once");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_damaged_upload_of_an_earlier_process_is_replaced() {
    Fixture::run(|fixture| {
        let only = fixture.backup(copied(1, "a"));
        fixture.mirror(&only).unwrap();
        fixture.s3().objects.values_mut().for_each(|object| object.truncate(100));
        for _ in 0..2 {
            fixture.mirror(&only).unwrap();
            assert_eq!(fixture.s3().uploads, 2);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn transient_errors_are_retried_at_each_step_of_an_upload() {
    Fixture::run(|fixture| {
        fixture.s3().failures = vec![
            ("list-type", 429, ""),
            ("PUT ", 400, "RequestTimeout"),
            ("PUT ", 503, "SlowDown"),
            ("PUT ", 503, "SlowDown"),
            ("uploadId", 500, "InternalError"),
            ("POST ", 200, "InternalError"),
            ("GET /bucket/1970", 503, "SlowDown"),
        ];
        assert!(fixture.has(&fixture.upload(copied(1, "a"))));
        assert_eq!(fixture.s3().failures, []);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn upload_that_cannot_be_read_back_is_kept_and_replaces_nothing() {
    Fixture::run(|fixture| {
        let (old, new) = (fixture.upload(copied(1, "a")), fixture.backup(copied(2, "a")));
        fixture.s3().refused = Some(Method::GET);
        assert!(fixture.mirror(&new).unwrap_err().to_string().contains("remains in S3"));
        assert!(fixture.has(&old) && fixture.has(&new));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn to_time_skips_forged_objects_but_not_unavailable_backups() {
    Fixture::keeping(2, |fixture| {
        let [old, new] = [1, 2].map(|second| fixture.series.name(&fixture.upload(copied(second, "a"))));
        let chosen = || {
            let entries = catalog::candidates(&"s3://bucket".parse().unwrap(), &fixture.flags).unwrap();
            catalog::choose(&entries, jiff::Timestamp::MAX).unwrap().name.clone()
        };
        fixture.s3().failures = vec![("GET /bucket/1970", 403, "AccessDenied")];
        assert_eq!(chosen(), new);
        let copy = fixture.s3().objects[&old.to_string()].clone();
        for (year, content) in [(1960, "junk".into()), (2030, Bytes::new()), (2031, copy.slice(..100)), (2032, copy)] {
            fixture.s3().objects.insert(format!("{year}-01-01T000000Z_m1_other_s"), content);
        }
        assert_eq!(chosen(), new);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn instance_role_credentials_are_cached_and_renewed_before_they_expire() {
    Fixture::run(|fixture| {
        let mock = fixture.flags.s3_endpoint.as_ref().unwrap().parse().unwrap();
        let both = S3Flags { s3_instance_metadata: Some(mock), ..fixture.flags.clone() };
        assert!(Bucket::open("bucket", &both).is_err());
        let bucket = Bucket::open("bucket", &S3Flags { s3_credentials_file: None, ..both }).unwrap();
        for token in ["role1", "role2", "role2"] {
            bucket.list("").unwrap();
            assert!(fixture.s3().requests.last().unwrap().contains(&format!("X-Amz-Security-Token={token}&")));
        }
    })
    .await;
}
