//! Connections to pods in network namespaces, with a thousand other services.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    thread,
    time::{Duration, Instant},
};

use eventually::blocking::eventually;

use crate::{
    ProxyMode, Scale, percentile_ms,
    testbed::{Pod, Testbed, ask, in_namespace},
};

const SERVICE: &str = "10.96.0.10:80";
const OTHERS: usize = 1_000;

async fn set_up(testbed: &mut Testbed, mode: ProxyMode, scale: Scale) {
    testbed.pods(&["a", "b"]);
    for nth in 0..scale.count(OTHERS) {
        let address = format!("10.96.{}.{}", 1 + nth / 250, 1 + nth % 250);
        testbed.service(&format!("other-{nth}"), &address, &["a"], |_| ());
    }
    testbed.service("web", "10.96.0.10", &["a"], |_| ());
    testbed.start_as(mode.to_mode()).await;
    eventually("the service answers", || ask(SERVICE).is_ok());
}

/// Replaces the service's endpoint repeatedly.
pub fn changes(mode: ProxyMode, scale: Scale) {
    in_namespace(async move |testbed| {
        set_up(testbed, mode, scale).await;
        let mut times = Vec::new();
        for pod in ["b", "a"].into_iter().cycle().take(scale.count(200)) {
            let began = Instant::now();
            testbed.endpoints("web", &[pod]);
            while !ask(SERVICE).is_ok_and(|answer| answer.pod == pod) {}
            times.push(began.elapsed());
        }
        println!(
            "{mode:?}, a change of endpoints to the first connection that follows it: p50 {:.1} ms, p99 {:.1} ms",
            percentile_ms(&mut times, 500),
            percentile_ms(&mut times, 990)
        );
    });
}

pub fn paths(mode: ProxyMode, scale: Scale) {
    in_namespace(async move |testbed| {
        set_up(testbed, mode, scale).await;
        for (way, address) in [("straight to the pod", "10.244.0.1:8080"), ("through its service", SERVICE)] {
            path(testbed.pod("b"), &format!("{mode:?}, {way}"), address, scale);
        }
    });
}

/// Measures connections from a pod to an address.
pub fn path(client: &Pod, described: &str, address: &'static str, scale: Scale) {
    let (connections, duration) = (scale.count(5_000), scale.duration(Duration::from_secs(5)));
    let mut times = client.run(move || (0..connections).map(|_| connect_time(address)).collect::<Vec<_>>());
    let throughput = client.run(move || echo_throughput(address, duration));
    println!(
        "{described}: connected after p50 {:.3} ms, p99 {:.3} ms; {throughput:.0} MiB/s there and back",
        percentile_ms(&mut times, 500),
        percentile_ms(&mut times, 990)
    );
}

/// The time of a TCP handshake.
fn connect_time(address: &str) -> Duration {
    let began = Instant::now();
    let stream = TcpStream::connect(address).unwrap();
    let took = began.elapsed();
    drop(stream);
    took
}

/// MiB per second that a pod echoes.
fn echo_throughput(address: &str, duration: Duration) -> f64 {
    const MIB: f64 = 1_048_576.0;
    let mut stream = TcpStream::connect(address).unwrap();
    let mut writing = stream.try_clone().unwrap();
    let began = Instant::now();
    let writer = thread::spawn(move || {
        let block = [0; 65536];
        while began.elapsed() < duration {
            writing.write_all(&block).unwrap();
        }
        writing.shutdown(Shutdown::Write).unwrap();
    });
    let (mut bytes, mut block) = (0, vec![0; 65536]);
    while let Ok(length @ 1..) = stream.read(&mut block) {
        bytes += length;
    }
    writer.join().unwrap();
    bytes as f64 / MIB / began.elapsed().as_secs_f64()
}
