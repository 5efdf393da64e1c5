use std::{
    io,
    io::{BufRead, Write},
    os::unix::fs::FileExt,
    sync::Arc,
    time::Duration,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use volume_protocol::*;
use volume_replica::*;
struct H(String);
async fn ask(s: String) -> io::Result<String> {
    let mut c = tokio::net::TcpStream::connect("10.0.2.2:17979").await?;
    c.write_all((s + "\n").as_bytes()).await?;
    let mut l = String::new();
    tokio::io::BufReader::new(c).read_line(&mut l).await?;
    if l.is_empty() {
        return Err(io::Error::other("store down"));
    }
    Ok(l)
}
async fn sh(s: &str) -> io::Result<String> {
    let o = tokio::process::Command::new("sh").args(["-c", &format!(". /f; {s}")]).output().await?;
    if o.status.success() {
        Ok(String::from_utf8_lossy(&o.stdout).trim().into())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&o.stderr).to_string()))
    }
}
#[async_trait::async_trait]
impl Host for H {
    async fn read_record(&self) -> io::Result<Record> {
        Ok(serde_json::from_str(&ask(format!("get {}", self.0)).await?)?)
    }
    async fn swap_record(&self, c: &Record, n: &Record) -> io::Result<bool> {
        c.permits(Writer::Node(&self.0), n).unwrap();
        Ok(ask(format!("cas {} {}", self.0, serde_json::to_string(&(c, n))?)).await?.trim() == "1")
    }
    async fn open_image(&self) -> io::Result<Option<Backing>> {
        Ok(sh("opn")
            .await?
            .parse::<u64>()
            .ok()
            .map(|b| Backing { device: "/dev/dm-0".into(), capacity_bytes: b - (1 << 20) }))
    }
    async fn create_image(&self, b: u64) -> io::Result<()> {
        sh(&format!("create {b}")).await.map(drop)
    }
    async fn grow_image(&self, b: u64) -> io::Result<()> {
        sh(&format!("grow {b}")).await.map(drop)
    }
    async fn link(&self, n: &str) -> io::Result<Link> {
        let a = |n: &str| format!("fd00::{n}").parse().unwrap();
        Ok(Link { local: a(&self.0), remote: a(n) })
    }
    async fn kill_users(&self) -> io::Result<()> {
        sh("stopw").await.map(drop)
    }
    async fn unmount(&self) -> io::Result<bool> {
        Ok(sh("! grep -q /vol /proc/mounts || umount /vol").await.is_ok())
    }
}
struct L;
impl tracing::Subscriber for L {
    fn enabled(&self, _: &tracing::Metadata) -> bool {
        true
    }
    fn new_span(&self, _: &tracing::span::Attributes) -> tracing::Id {
        tracing::Id::from_u64(1)
    }
    fn record(&self, _: &tracing::Id, _: &tracing::span::Record) {}
    fn record_follows_from(&self, _: &tracing::Id, _: &tracing::Id) {}
    fn enter(&self, _: &tracing::Id) {}
    fn exit(&self, _: &tracing::Id) {}
    fn event(&self, e: &tracing::Event) {
        let mut s = String::new();
        e.record(&mut |f: &tracing::field::Field, v: &dyn std::fmt::Debug| {
            if f.name() != "message" {
                s += &format!("{f}={v:?} ")
            }
        });
        println!("@ {s}")
    }
}
#[tokio::main(flavor = "current_thread")]
async fn main() {
    let a: Vec<String> = std::env::args().collect();
    let me = a[2].clone();
    if a[1] == "w" {
        let f = std::fs::File::options().create(true).write(true).open("/vol/log").unwrap();
        f.sync_all().unwrap();
        let mut n = std::fs::read("/vol/log")
            .unwrap()
            .chunks(8)
            .zip(0u64..)
            .take_while(|(c, i)| *c == (i + 1).to_le_bytes())
            .count() as u64;
        let mut c = std::net::TcpStream::connect("10.0.2.2:17979").unwrap();
        let mut r = io::BufReader::new(c.try_clone().unwrap());
        loop {
            f.write_all_at(&(n + 1).to_le_bytes(), n * 8).unwrap();
            f.sync_all().unwrap();
            n += 1;
            c.write_all(format!("ack {me} {n}\n").as_bytes()).unwrap();
            r.read_line(&mut String::new()).unwrap();
            std::thread::sleep(Duration::from_millis(100))
        }
    }
    if a[1] == "all" {
        println!("{:?}", remove_all().await);
        return;
    }
    tracing::subscriber::set_global_default(L).unwrap();
    let d =
        Drbd::open("/d/drbd".as_ref(), Timeouts { retry: Duration::from_secs(8), ..Default::default() }).await.unwrap();
    if a[1] == "rm" {
        println!("{:?} {:?}", d.volumes().await, d.remove("pvc-1", &H(me)).await);
        return;
    }
    let r = Arc::new(d.start("pvc-1", &me, Arc::new(H(me.clone()))));
    let r2 = r.clone();
    tokio::spawn(async move {
        let mut l = String::new();
        loop {
            if let Ok(n) = ask(format!("watch {me}")).await
                && n != l
            {
                l = n;
                r2.wake()
            }
            tokio::time::sleep(Duration::from_millis(300)).await
        }
    });
    let mut w = r.watch();
    let mut m = false;
    while w.changed().await.is_ok() {
        let s = r.status();
        println!("% {}", serde_json::to_string(&s).unwrap());
        if s.mountable && !m {
            tokio::spawn(async {
                if let Err(e) = sh("startw").await {
                    println!("@ start {e}")
                }
            });
        }
        m = s.mountable
    }
}
