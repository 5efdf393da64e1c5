//! A machine on loopback that backs up every second, and the commands that its administrator types.

use std::{fs, future::poll_fn, path::PathBuf, process::Command};

use api_client::{Client, Config};
use forestay_config::settings::Settings;
use http::Request;
use http_body_util::BodyExt;
use proto::k8s::core::v1::ConfigMap;
use tempfile::TempDir;
use tests::{
    cluster::{Process, admin_client, binary, fake_node_settings, role_arguments},
    eventually,
    load::config_map,
};
use tonic::codegen::Service;

/// Whatever the date is, and however full this machine's disk.
pub const OFTEN: &str = "--backup-interval=1s --backup-keep-daily=0 --backup-free-percent=0";

pub struct Machine {
    process: Option<Process>,
    pub settings: Settings,
    /// Of its commands.
    pub variables: Vec<(&'static str, String)>,
    folder: TempDir,
}

impl Machine {
    pub fn new(name: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings { node_name: Some(name.to_owned()), ..fake_node_settings(folder.path(), &[]) };
        Self { process: None, settings, variables: Vec::new(), folder }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file, and returns its path.
    pub fn file(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).unwrap();
        self.path(name).display().to_string()
    }

    fn arguments(&self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (command, flags) = words.split_at(words.iter().take_while(|word| !word.starts_with('-')).count());
        let flags = role_arguments("", &self.settings, flags).into_iter().skip(1);
        command.iter().map(|word| (*word).to_owned()).chain(flags).collect()
    }

    pub fn spawn(&mut self, line: &str) {
        self.process = Some(Process::forestay(&self.arguments(line), &self.path("log")));
    }

    pub async fn start(&mut self, line: &str) -> Client {
        self.spawn(line);
        let kubeconfig = self.settings.directories().admin_kubeconfig();
        eventually("the kubeconfig is written", || async { kubeconfig.exists().then_some(()) }).await;
        admin_client(&self.settings).await
    }

    pub fn stop(&mut self) {
        assert_eq!(self.process.take().unwrap().terminate(), Some(0));
    }

    /// Suspends the process, whose connections stay open.
    pub fn freeze(&self) {
        let pid = nix::unistd::Pid::from_raw(self.process.as_ref().unwrap().id().try_into().unwrap());
        nix::sys::signal::kill(pid, nix::sys::signal::SIGSTOP).unwrap();
    }

    /// Runs a command of `forestay`: its output, or its errors.
    pub fn run(&self, line: &str) -> Result<String, String> {
        let mut command = Command::new(binary("forestay"));
        command.env_remove("AWS_SESSION_TOKEN").envs(self.variables.clone());
        let output = command.args(self.arguments(line)).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    pub fn refuses(&self, line: &str, reason: &str) {
        let existed = self.settings.data_dir.exists();
        let said = self.run(line).unwrap_err();
        assert!(said.contains(reason) && !said.contains("X-Amz"), "{said}");
        assert_eq!(self.settings.data_dir.exists(), existed, "{line} left files");
    }

    pub fn stay(&self, line: &str) -> String {
        let mut stay = Command::new(binary("stay"));
        stay.arg("--kubeconfig").arg(self.settings.directories().admin_kubeconfig()).args(line.split(' '));
        let output = stay.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Time and place of each backup, the oldest first.
    pub fn backups(&self, flags: &str) -> Vec<(String, String)> {
        let table = self.run(&format!("backups {flags}")).unwrap();
        let ends = |row: &str| (row.split(' ').next().unwrap().to_owned(), row.rsplit(' ').next().unwrap().to_owned());
        table.lines().skip(1).take_while(|row| !row.is_empty()).map(ends).collect()
    }

    pub async fn metric(&self, name: &str) -> u64 {
        let kubeconfig = self.settings.directories().admin_kubeconfig();
        let mut channel = Config::from_kubeconfig(kubeconfig).unwrap().channel().unwrap();
        poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        let response = channel.call(Request::get("/metrics").body(tonic::body::Body::empty()).unwrap()).await.unwrap();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let value = std::str::from_utf8(&body).unwrap().lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().trim().parse().unwrap()
    }

    pub async fn runs(&self, result: &str) -> u64 {
        self.metric(&format!("forestay_backup_runs_total{{result=\"{result}\"}}")).await
    }

    /// Waits for a run with this result that began after this call.
    pub async fn until_run(&self, result: &str) {
        let before = self.runs(result).await;
        eventually(&format!("a run ends as {result}"), || async {
            (self.runs(result).await >= before + 2).then_some(())
        })
        .await;
    }

    /// Creates a ConfigMap, and returns the newest backup once that has it.
    pub async fn change(&self, name: &str) -> (String, String) {
        admin_client(&self.settings).await.create(&config_map(name)).await.unwrap();
        self.until_run("unchanged").await;
        self.backups("").pop().unwrap()
    }

    /// Waits until what a master has recorded of its schedule passes `is_expected`.
    pub async fn until_state(&self, master: &str, is_expected: impl Fn(&str) -> bool) {
        let client = admin_client(&self.settings).await;
        eventually(&format!("{master} records the state of its backups"), || async {
            let record = client.get::<ConfigMap>("kube-system", "last-backup").await.ok()?;
            is_expected(record.data.get(&format!("schedule.{master}"))?).then_some(())
        })
        .await;
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.path("log")).unwrap_or_default());
        }
    }
}
