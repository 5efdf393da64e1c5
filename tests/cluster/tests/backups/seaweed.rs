//! A real S3 server that checks signatures: SeaweedFS, with TLS, on loopback and without telemetry.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use process_runtime::tls::{Ca, Subject};
use serde_json::json;
use tempfile::TempDir;
use tests::{cluster::Process, eventually};

pub const ID: &str = "tester";
pub const SECRET: &str = "a/secret+of-the-test";
const SERVERS: [&str; 4] = ["s3", "filer", "master", "volume"];

pub struct S3Server {
    process: Process,
    /// For each of [`SERVERS`]: HTTP, then gRPC.
    ports: Vec<u16>,
    folder: TempDir,
}

impl S3Server {
    /// With the bucket `backups`. None if the program is not installed.
    pub async fn start() -> Option<Self> {
        let weed = env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join("weed")).find(|it| it.exists())?;
        let (folder, ports) = (tempfile::tempdir().unwrap(), test_ports::claim());
        let ca = Ca::create("s3-ca").unwrap();
        let identity = ca.issue(&Subject::server("s3", ["127.0.0.1"]), Duration::from_secs(3600)).unwrap();
        let user = json!({"name": ID, "credentials": [{"accessKey": ID, "secretKey": SECRET}], "actions": ["Admin"]});
        fs::write(folder.path().join("users.json"), json!({"identities": [user]}).to_string()).unwrap();
        fs::write(folder.path().join("ca.pem"), ca.cert_pem()).unwrap();
        fs::write(folder.path().join("cert.pem"), &identity.cert_pem).unwrap();
        fs::write(folder.path().join("key.pem"), &identity.key_pem).unwrap();
        let flags = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
                     -master.volumeSizeLimitMB=256 -volume.max=32 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 \
                     -s3.config=users.json -s3.cert.file=cert.pem -s3.key.file=key.pem -s3.port.iceberg=0 -s3.localSocket=s3.sock";
        // Without this machine's variables, from which it would take credentials and proxies.
        let mut words =
            vec!["-i".to_owned(), format!("--chdir={}", folder.path().display()), weed.display().to_string()];
        words.extend(flags.split(' ').map(str::to_owned));
        for (server, ports) in SERVERS.iter().zip(ports.chunks(2)) {
            words.extend([format!("-{server}.port={}", ports[0]), format!("-{server}.port.grpc={}", ports[1])]);
        }
        let server =
            Self { process: Process::start(Path::new("env"), &words, &folder.path().join("log")), ports, folder };
        eventually("the bucket is created", || async { server.curl("", &["--request", "PUT"]) }).await;
        eventually("it takes objects", || async { server.put("/prod/not-a-backup", b"kept") }).await;
        Some(server)
    }

    pub fn stop(&mut self) {
        self.process.kill();
    }

    pub fn endpoint(&self) -> String {
        format!("https://127.0.0.1:{}", self.ports[0])
    }

    pub fn ca_file(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    pub fn get(&self, path: &str) -> Option<Vec<u8>> {
        self.curl(path, &[])
    }

    pub fn put(&self, path: &str, bytes: &[u8]) -> Option<()> {
        let file = self.folder.path().join("upload");
        fs::write(&file, bytes).unwrap();
        self.curl(path, &["--upload-file", file.to_str().unwrap()]).map(drop)
    }

    fn curl(&self, path: &str, more: &[&str]) -> Option<Vec<u8>> {
        let mut curl = Command::new("curl");
        curl.args([
            "--fail",
            "--no-progress-meter",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
        ]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--user", &format!("{ID}:{SECRET}")]);
        curl.arg("--cacert").arg(self.ca_file()).args(more).arg(format!("{}/backups{path}", self.endpoint()));
        let output = curl.output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        output.status.success().then_some(output.stdout)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.stop();
        // No flag moves these.
        for (server, ports) in SERVERS.iter().zip(self.ports.chunks(2)) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{server}-grpc-{}.sock", ports[1]));
        }
    }
}
