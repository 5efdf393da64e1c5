//! Network namespaces that stand for nodes, pods and routers.

use std::{fs, time::Duration};

use eventually::blocking::eventually_within;
use nix::sched::{CloneFlags, unshare};
use tokio::runtime::{Builder, Handle};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A network namespace, with a thread in it that runs until the process ends.
pub struct Namespace {
    pub thread: u32,
    runtime: Handle,
}

impl Namespace {
    pub fn new() -> Self {
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let thread = nix::unistd::gettid().as_raw().unsigned_abs();
            sender.send(Self { thread, runtime: runtime.handle().clone() }).unwrap();
            runtime.block_on(std::future::pending::<()>());
        });
        receiver.recv().unwrap()
    }

    pub fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        futures::executor::block_on(self.runtime.spawn(work)).unwrap()
    }

    pub fn try_shell(&self, script: &str) -> Result<String, String> {
        let mut command = tokio::process::Command::new("sh");
        command.args(["-ec", script]);
        let output = self.run(async move { command.output().await.unwrap() });
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(format!("{script}: {text}")) }
    }

    pub fn shell(&self, script: &str) -> String {
        self.try_shell(script).unwrap()
    }

    pub fn until(&self, script: &str) {
        eventually_within(TIMEOUT, "the script succeeds", || self.try_shell(script));
    }

    /// A new namespace with the address NETWORK.2, and this one as its gateway.
    pub fn add_client(&self, network: &str) -> Self {
        let client = Self::new();
        let id = client.thread;
        self.shell(&format!(
            "ip link add to{id} up type veth peer name eth0 netns {id}; ip address add {network}.1/24 dev to{id}"
        ));
        client.shell(&format!(
            "ip link set lo up; ip link set eth0 up; ip address add {network}.2/24 dev eth0; ip route add default via {network}.1"
        ));
        client
    }
}
