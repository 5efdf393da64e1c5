//! Real members under strace: the order of their system calls, and crashes in the middle of one.

use std::{collections::BTreeMap, fs, os::unix::process::ExitStatusExt, path::PathBuf};

use crate::test_cluster::TestCluster;
use eventually::eventually;
use proto::etcdserverpb::{PutRequest, kv_client::KvClient};

/// A child of the tracer would not get its signals, so the member is a child of this test.
const STRACE: [&str; 4] = ["/usr/bin/strace", "-D", "-f", "-q"];

fn mark(number: usize) -> String {
    format!("mark-{number:04}-")
}

/// Starts `members` under strace and writes values to one key; each response has the previous value. Returns the
/// traces, that of the leader first.
async fn traced_puts(members: usize, count: usize) -> Vec<String> {
    // Long, so that no other leader is elected meanwhile.
    let mut cluster = TestCluster::with(&["--election-timeout=5000"]);
    let trace = |dir: &std::path::Path, number: usize| dir.join(format!("trace{number}"));
    for number in 1..=members {
        let output = trace(cluster.dir.path(), number).display().to_string();
        let calls = "trace=write,pwrite64,writev,sendto,sendmsg,fdatasync,fsync";
        let flags = ["-y", "-ttt", "-T", "-s", "1024", "-e", calls, "-o", &output];
        let mut command = cluster.command_under(number, &[&STRACE[..], &flags].concat());
        if members == 1 {
            command.arg(format!("--initial-cluster=n1={}", cluster.peer_url(1)));
        }
        cluster.start_command(number, command);
    }
    let leader = cluster.leader().await;
    let mut kv = KvClient::new(cluster.channel(leader));
    let request =
        |value: String| PutRequest { key: "k".into(), value: value.into(), prev_kv: true, ..Default::default() };
    eventually("it writes", async || kv.put(request(mark(0))).await.is_ok()).await;
    for number in 1..=count {
        let answer = kv.put(request(mark(number))).await.unwrap().into_inner();
        assert_eq!(answer.prev_kv.unwrap().value, mark(number - 1));
    }
    if members == 3 {
        cluster.wait_until_consistent().await;
    }
    let mut numbers: Vec<usize> = (1..=members).collect();
    numbers.sort_by_key(|number| *number != leader);
    let mut traces = Vec::new();
    for number in numbers {
        let ended = format!("{} ", cluster.process_id(number));
        cluster.stop(number).await;
        let path = trace(cluster.dir.path(), number);
        let is_last = |line: &str| line.starts_with(&ended) && line.contains("+++ exited with");
        eventually("the trace is whole", async || fs::read_to_string(&path).unwrap().lines().any(is_last)).await;
        traces.push(fs::read_to_string(path).unwrap());
    }
    traces
}

/// A system call: start and end by the common clock, and its arguments.
struct Call {
    begun: u64,
    ended: u64,
    name: String,
    /// The file's path, or `socket:[...]`.
    file: String,
    text: String,
}

/// Microseconds, from a decimal number of seconds.
fn microseconds(seconds: &str) -> Option<u64> {
    seconds.replace('.', "").parse().ok()
}

/// Parses a trace. A call that is interrupted by others has two lines.
fn calls(trace: &str) -> Vec<Call> {
    let mut unfinished: BTreeMap<&str, Call> = BTreeMap::new();
    let mut calls = Vec::new();
    for line in trace.lines() {
        let Some((thread, rest)) = line.split_once(' ') else { continue };
        let Some((now, rest)) = rest.trim_start().split_once(' ') else { continue };
        let now = microseconds(now).unwrap();
        if rest.starts_with("<... ") {
            calls.extend(unfinished.remove(thread).map(|call| Call { ended: now, ..call }));
            continue;
        }
        let Some((name, arguments)) = rest.split_once('(') else { continue };
        let file = arguments.split_once('<').and_then(|(_, file)| file.split_once('>')).map_or("", |(file, _)| file);
        let took = rest.rsplit_once('<').and_then(|(_, took)| microseconds(took.strip_suffix('>')?));
        let ended = now + took.unwrap_or_default();
        let call = Call { begun: now, ended, name: name.into(), file: file.into(), text: arguments.into() };
        if rest.ends_with("<unfinished ...>") {
            unfinished.insert(thread, call);
        } else {
            calls.push(call);
        }
    }
    calls
}

/// When a member had synced a put; `None` if it never did.
fn synced(calls: &[Call], number: usize) -> u64 {
    let is_log = |call: &&Call| call.file.contains("/log/") && call.file.ends_with(".log");
    let logged = calls.iter().filter(is_log).find(|call| call.text.contains(&mark(number)));
    let logged = logged.unwrap_or_else(|| panic!("put {number} was never written to the log"));
    let syncs = calls.iter().filter(|call| call.name == "fdatasync" && call.file == logged.file);
    syncs.filter(|sync| sync.begun >= logged.ended).map(|sync| sync.ended).min().unwrap_or(u64::MAX)
}

/// Puts that were answered before a quorum had synced them. The traces must contain all three steps.
fn answered_too_early(traces: &[String], count: usize) -> Vec<usize> {
    let members: Vec<Vec<Call>> = traces.iter().map(|trace| calls(trace)).collect();
    let is_early = |number: &usize| {
        // Earlier messages go to the other members.
        let answer =
            members[0].iter().rfind(|call| call.file.starts_with("socket:") && call.text.contains(&mark(number - 1)));
        let answer = answer.unwrap_or_else(|| panic!("put {number} was never answered"));
        members.iter().filter(|calls| synced(calls, *number) <= answer.begun).count() <= members.len() / 2
    };
    (1..=count).filter(is_early).collect()
}

/// The same trace without the syncs of one member.
fn forgetful(trace: &str) -> String {
    trace.lines().filter(|line| !line.contains("fdatasync")).collect::<Vec<_>>().join("\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_written_and_synced_before_each_answer() {
    let traces = traced_puts(1, 20).await;
    assert_eq!(answered_too_early(&traces, 20), Vec::<usize>::new());
    assert_eq!(answered_too_early(&[forgetful(&traces[0])], 20), (1..=20).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_has_synced_before_each_answer() {
    let mut traces = traced_puts(3, 20).await;
    assert_eq!(answered_too_early(&traces, 20), Vec::<usize>::new());
    // Without the syncs of two members there is no quorum.
    traces[1] = forgetful(&traces[1]);
    traces[2] = forgetful(&traces[2]);
    assert_eq!(answered_too_early(&traces, 20), (1..=20).collect::<Vec<_>>());
}

/// The current state.
fn state(cluster: &TestCluster, number: usize) -> PathBuf {
    cluster.data(number).join(fs::read_link(cluster.data(number).join("CURRENT-STATE")).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_killed_at_any_step_of_an_install_has_one_whole_state() {
    let mut cluster = TestCluster::started_with(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]).await;
    let number = cluster.followers().await[0];
    let link = cluster.data(number).join("CURRENT-STATE.new").display().to_string();
    // The system call to crash in, and the path that distinguishes it.
    let steps = [
        ("the copy is made", "copy_file_range:signal=KILL:when=2", None),
        ("the copy is complete", "symlink:signal=KILL", None),
        ("the link to it is made", "rename:signal=KILL", Some(link)),
        ("the state before is removed", "unlinkat:signal=KILL:when=3", Some(String::new())),
    ];
    for (round, (step, call, path)) in steps.into_iter().enumerate() {
        cluster.stop(number).await;
        let leader = cluster.leader().await;
        cluster.purge_log().await;
        eventually("it is written", async || cluster.put(leader, "k", &round.to_string()).await.is_ok()).await;
        let traced = format!("trace={}", call.split(':').next().unwrap());
        let inject = format!("inject={call}");
        let mut flags = vec!["-o", "/dev/null", "-e", &traced, "-e", &inject];
        let path = path.map(|path| if path.is_empty() { state(&cluster, number).display().to_string() } else { path });
        flags.extend(path.iter().flat_map(|path| ["-P", path]));
        cluster.start_command(number, cluster.command_under(number, &[&STRACE[..], &flags].concat()));
        let ended = cluster.ended(number).await;
        assert_eq!(ended.status.signal(), Some(9), "{step}: {}", ended.log);
        cluster.start(number);
        cluster.wait_until_consistent().await;
        assert_eq!(cluster.get(number, "k").await.unwrap(), Some(round.to_string()), "{step}");
    }
}

/// The command of a cluster's only member.
fn sole_member(cluster: &TestCluster, runner: &[&str]) -> std::process::Command {
    let mut command = cluster.command_under(1, runner);
    command.arg(format!("--initial-cluster=n1={}", cluster.peer_url(1)));
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_while_the_first_state_is_created_loses_no_write() {
    // Each file is first used at another step of the creation.
    for file in
        ["CURRENT-STATE.new", "state-1/LOCK", "state-1/MANIFEST-000001", "state-1/000001.dbtmp", "state-1/000004.log"]
    {
        let mut cluster = TestCluster::new();
        cluster.start_command(1, sole_member(&cluster, &[]));
        eventually("a put succeeds", async || cluster.put(1, "small", "kept").await.is_ok()).await;
        cluster.kill(1);
        // Only the journal remains, as after a crash of a new member of 0.4.
        fs::remove_dir_all(state(&cluster, 1)).unwrap();
        fs::remove_file(cluster.data(1).join("CURRENT-STATE")).unwrap();
        let path = cluster.data(1).join(file).display().to_string();
        let flags = ["-o", "/dev/null", "-e", "inject=openat,rename,renameat:signal=KILL", "-P", &path];
        cluster.start_command(1, sole_member(&cluster, &[&STRACE[..], &flags].concat()));
        assert_eq!(cluster.ended(1).await.status.signal(), Some(9), "{file}");
        cluster.start_command(1, sole_member(&cluster, &[]));
        let found = eventually("a get succeeds", async || cluster.get(1, "small").await.ok()).await;
        assert_eq!(found.as_deref(), Some("kept"), "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn syncs_of_the_first_start_and_of_a_put_stay_within_their_budgets() {
    let calls = calls(&traced_puts(1, 10).await[0]);
    let syncs_until = |put| {
        let end = synced(&calls, put);
        calls.iter().filter(|call| call.name.ends_with("sync") && call.ended < end).count() as u64
    };
    budgets::check(&[
        ("store.first_start.syncs", syncs_until(0)),
        ("store.10_puts.syncs", syncs_until(10) - syncs_until(0)),
    ]);
}
