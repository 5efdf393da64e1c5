//! The limit of open files.

use std::{fs, io::Read, net::TcpStream};

use eventually::eventually;

use crate::test_cluster::{TIMEOUT, TestCluster};

/// Segment files of the log that a process has open.
fn open_segments(process_id: u32) -> usize {
    let open =
        fs::read_dir(format!("/proc/{process_id}/fd")).unwrap().filter_map(|entry| entry.ok()?.path().read_link().ok());
    open.filter(|path| path.to_string_lossy().contains("/segment-")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn more_clients_than_a_member_may_have_open_files_do_not_end_it() {
    process_runtime::file_descriptors::raise_open_files();
    let mut cluster = TestCluster::new();
    for number in 1..=3 {
        let command = cluster.command_under(number, &["/usr/bin/prlimit", "--nofile=512:512"]);
        cluster.start_command(number, command);
    }
    let leader = cluster.leader().await;
    let mut clients: Vec<TcpStream> = (0..600).map(|_| TcpStream::connect(cluster.endpoint(leader)).unwrap()).collect();
    // Until the last one is refused, connections wait in the listen backlog and would take the places freed below.
    let mut last = clients.pop().unwrap();
    last.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(last.read(&mut [0]).unwrap(), 0, "the last client is refused");
    assert!(cluster.log(leader).contains("LimitNOFILE="));
    // The first connections are accepted. When they close, new ones are.
    clients.drain(..50);
    eventually("a client is served", async || cluster.put(leader, "k", "v").await.is_ok()).await;
    let value = "x".repeat(1_000_000);
    for number in 0..20 {
        cluster.put(leader, &format!("k{number}"), &value).await.unwrap();
    }
    cluster.wait_until_consistent().await;
    assert!(fs::read_dir(cluster.data(leader).join("log")).unwrap().count() > 3);
    assert_eq!(open_segments(cluster.process_id(leader)), 1);
}
