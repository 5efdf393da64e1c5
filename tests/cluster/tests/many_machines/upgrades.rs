//! What a pod notices of `stay upgrade`.

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::{TcpStream, UdpSocket},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use nix::sched::{CloneFlags, setns};
use process_runtime::{ports_and_paths::DATA_DIR, shutdown::Shutdown};
use proto::k8s::core::v1::Pod;
use tests::{
    TIMEOUT,
    builds::Build,
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, web_on},
        in_testbed,
    },
};

/// Between two requests of a kind.
const PACE: Duration = Duration::from_millis(20);

/// One request, without a retry. It gets the Service's address.
type Request = fn(&str) -> Result<()>;

fn get_page(service: &str) -> Result<()> {
    let (mut stream, mut page) = (TcpStream::connect((service, 80))?, String::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    ensure!(page.ends_with("ready\n"), "{page}");
    Ok(())
}

fn resolve(_: &str) -> Result<()> {
    let (socket, mut answer) = (UdpSocket::bind("0.0.0.0:0")?, [0; 512]);
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.connect("10.96.0.10:53")?;
    socket.send(b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x03web\x07default\x03svc\x07cluster\x05local\0\0\x01\0\x01")?;
    socket.recv(&mut answer)?;
    ensure!(answer[7] == 1, "no record, and response code {}", answer[3] & 15);
    Ok(())
}

fn connect_to_api(_: &str) -> Result<()> {
    Ok(TcpStream::connect("10.96.0.1:443").map(drop)?)
}

/// Sends requests from `network` until `stop`. Returns how many, and how long the slowest took.
fn repeat(network: File, request: Request, service: &str, stop: &Shutdown) -> Result<(usize, Duration)> {
    setns(network, CloneFlags::CLONE_NEWNET)?;
    let (mut count, mut slowest) = (0, Duration::ZERO);
    while !stop.is_triggered() {
        let began = Instant::now();
        request(service)?;
        (count, slowest) = (count + 1, slowest.max(began.elapsed()));
        thread::sleep(PACE);
    }
    Ok((count, slowest))
}

fn containers(pods: &[Pod]) -> Vec<&str> {
    pods.iter().map(|pod| pod.status.as_ref().unwrap().container_statuses[0].container_id.as_str()).collect()
}

#[test]
fn no_pod_restarts_and_no_request_fails_in_an_upgrade_or_on_its_way_back() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 1)]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1", "w2"], &[]).await;
        let (service, _) = super::service(&cluster.client).await;
        for node in ["w1", "w2"] {
            super::until_routes(cluster.testbed, node, 1).await;
            cluster.client.create(&web_on(node, node, "web")).await.unwrap();
        }
        let pods = cluster.ready("web", 2).await;
        eventually("both pods answer", || async {
            (super::names(&cluster.responses_to_pod(&pods[0], &service, 6).await).len() == 2).then_some(())
        })
        .await;

        let (master, node) = (cluster.testbed.machine("m1"), cluster.testbed.machine("w1"));
        let container = containers(&pods)[0].trim_start_matches("docker://");
        let process = node.run("docker", &["inspect", "--format={{.State.Pid}}", container]);
        let (network, stop) = (node.path(&format!("/proc/{}/ns/net", process.trim())), Shutdown::new());
        let requests: [(&str, Request); 3] = [("Service", get_page), ("DNS", resolve), ("API", connect_to_api)];
        let clients = requests.map(|(name, request)| {
            let (network, service, stop) = (File::open(&network).unwrap(), service.clone(), stop.clone());
            (name, thread::spawn(move || repeat(network, request, &service, &stop)))
        });

        fs::write(cluster.testbed.machine("w2").path("/run/unfit"), "").unwrap();
        let faulty = Build::faulty("node", r#"if (access("/run/unfit", F_OK) == 0) return 7"#);
        let kubeconfig = format!("--kubeconfig={DATA_DIR}/admin.kubeconfig");
        let said = [faulty, Build::sound("one")].map(|build| {
            let words = [kubeconfig.as_str(), "upgrade", &build.archive, "--min-ready=1s"];
            let output = master.command(&binary("stay"), &words).output().unwrap();
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        });
        stop.trigger();
        assert!(said[0].contains("node/w2: the new build exited") && said[1].contains("succeeded\n"), "{said:?}");
        for (name, client) in clients {
            let (count, slowest) = client.join().unwrap().expect(name);
            println!("{name}: {count} requests, the slowest took {slowest:?}");
        }
        assert_eq!(containers(&cluster.ready("web", 2).await), containers(&pods));
    });
}
