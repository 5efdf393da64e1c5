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
use bytes::Bytes;
use http::{Method, StatusCode, Uri};
use jiff::Timestamp;
use tempfile::TempDir;

use super::{manifest::Manifest, remote::Remote, series::Series};
use crate::settings::{Settings, tests::settings};

#[derive(Default)]
struct FakeS3 {
    objects: BTreeMap<String, Bytes>,
    uploads: usize,
    /// For objects.
    refused: Option<Method>,
}

async fn answer(State(s3): State<Arc<Mutex<FakeS3>>>, method: Method, uri: Uri, body: Bytes) -> Response {
    let (mut s3, key) = (s3.lock().unwrap(), uri.path().trim_start_matches("/bucket/"));
    if key.is_empty() {
        let row = |key: &String| format!("<Contents><Key>{key}</Key><ETag/><LastModified/><Size>1</Size></Contents>");
        let rows: String = s3.objects.keys().map(row).collect();
        return format!("<ListBucketResult>{rows}</ListBucketResult>").into_response();
    }
    match method.as_str() {
        _ if s3.refused.as_ref() == Some(&method) => return StatusCode::FORBIDDEN.into_response(),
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

/// A series that keeps one backup.
struct Fixture {
    s3: Arc<Mutex<FakeS3>>,
    remote: Remote,
    series: Series,
    _folder: TempDir,
}

impl Fixture {
    async fn run(test: fn(&Self)) {
        let (folder, s3) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(FakeS3::default())));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let file = |flag: &str, text: &str| {
            fs::write(folder.path().join(flag), text).unwrap();
            format!("--{flag}={}", folder.path().join(flag).display())
        };
        let given = settings(&[
            "--backup-keep=1",
            "--backup-keep-daily=0",
            &format!("--s3-endpoint=http://{}", listener.local_addr().unwrap()),
            &file("s3-credentials-file", "[default]\naws_access_key_id=a\naws_secret_access_key=b"),
            &file("backup-key-file", &format!("{}=", "A".repeat(43))),
        ]);
        let router: Router = Router::new().fallback(answer).with_state(s3.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let remote = Remote::open(&"s3://bucket".parse().unwrap(), &given.backups.s3).unwrap();
        let series = Series::open(&Settings { data_dir: folder.path().to_owned(), ..given }).unwrap();
        tokio::task::spawn_blocking(move || test(&Self { s3, remote, series, _folder: folder })).await.unwrap();
    }

    fn s3(&self) -> MutexGuard<'_, FakeS3> {
        self.s3.lock().unwrap()
    }

    /// Makes a backup in the folder, and prunes there. It has the claim "db" unless that is `missing`.
    fn backup(&self, second: i64, missing: &[&str]) -> Manifest {
        let manifest = Manifest {
            time: Timestamp::from_second(second).unwrap(),
            claims: (!missing.contains(&"db")).then(|| ("db".to_owned(), "rows".to_owned())).into_iter().collect(),
            missing_claims: missing.iter().map(|claim| ((*claim).to_owned(), String::new())).collect(),
            ..Manifest::default()
        };
        let folder = self.series.path(&self.series.name(&manifest));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("rows"), "1").unwrap();
        let manifest = manifest.write(&folder).unwrap();
        self.series.prune(&manifest).unwrap();
        manifest
    }

    /// As the first run of a process.
    fn mirror(&self, manifest: &Manifest) -> anyhow::Result<()> {
        self.remote.mirror(&self.series, manifest, &mut None)
    }

    fn has(&self, manifest: &Manifest) -> bool {
        self.s3().objects.contains_key(&self.series.name(manifest).to_string())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_last_copy_of_a_claim_in_s3_stays_when_the_folder_has_a_later_one() {
    Fixture::run(|fixture| {
        let uploaded = fixture.backup(1, &["other"]);
        fixture.mirror(&uploaded).unwrap();
        // While S3 is away.
        fixture.backup(2, &["other"]);
        for second in 3..7 {
            fixture.mirror(&fixture.backup(second, &["db", "other"])).unwrap();
        }
        assert!(fixture.has(&uploaded));
        assert_eq!(fixture.s3().objects.len(), 2);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn refused_deletions_cause_no_uploads_and_failed_reads_delete_no_good_backup() {
    Fixture::run(|fixture| {
        fixture.mirror(&fixture.backup(1, &[])).unwrap();
        let (newest, mut verified) = (fixture.backup(2, &[]), None);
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
        let only = fixture.backup(1, &[]);
        fixture.mirror(&only).unwrap();
        fixture.s3().objects.values_mut().for_each(|object| object.truncate(100));
        for _ in 0..2 {
            fixture.mirror(&only).unwrap();
            assert_eq!(fixture.s3().uploads, 2);
        }
    })
    .await;
}
