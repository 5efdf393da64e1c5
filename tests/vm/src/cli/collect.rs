//! Saves the logs of a cluster that may be partly or completely down.

use std::{fs, io::Write, path::Path, process::Stdio, time::Duration};

use anyhow::Context as _;
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use serde_json::Value;
use tokio::{process::Command, time::timeout};

use super::client::{Client, Format, items, text};
use crate::cluster::{Admin, binary};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POD_LOGS_TIMEOUT: Duration = Duration::from_secs(120);
const PARALLEL_REQUESTS: usize = 8;

pub async fn consoles(client: &Client, to: &Path) -> anyhow::Result<()> {
    for machine in items(&client.status().await?["machines"]) {
        let name = text(&machine["name"]);
        let log = client.console_log(name)?;
        create(&to.join(format!("{name}.log")))?.write_all(&log)?;
    }
    Ok(())
}

/// Saves the machines' states and what the API server knows. A failed request leaves its error in its file.
pub async fn cluster(client: &Client, to: &Path) -> anyhow::Result<()> {
    let status = client.status().await?;
    create(&to.join("status.json"))?.write_all(Format::Json.render(&status).as_bytes())?;
    let lists = ["nodes", "pods", "events"]
        .map(async |kind| save(client, &format!("get {kind} -A -o wide"), &to.join(format!("{kind}.txt"))).await);
    let admin = Admin { kubeconfig: client.kubeconfig() };
    let (saved, pods) = tokio::join!(try_join_all(lists), timeout(REQUEST_TIMEOUT, admin.get("pods -A")));
    saved?;
    let Ok(Ok(pods)) = pods else {
        eprintln!("warning: pod logs were not collected because no API server answers");
        return Ok(());
    };
    let logs = stream::iter(log_requests(&pods, &status))
        .map(async |(file, request)| save(client, &request, &to.join("pods").join(file)).await)
        .buffer_unordered(PARALLEL_REQUESTS);
    timeout(POD_LOGS_TIMEOUT, logs.try_collect()).await.unwrap_or_else(|_| {
        eprintln!("warning: some pod logs were not collected within {POD_LOGS_TIMEOUT:?}");
        Ok(())
    })
}

/// File names and `stay` arguments for the containers on running machines.
fn log_requests(pods: &Value, status: &Value) -> Vec<(String, String)> {
    let is_running = |node: &Value| items(&status["machines"]).any(|m| m["name"] == *node && m["state"] == "running");
    let mut requests = Vec::new();
    for pod in items(&pods["items"]).filter(|pod| is_running(&pod["spec"]["nodeName"])) {
        let [namespace, name] = ["namespace", "name"].map(|key| text(&pod["metadata"][key]));
        for state in ["initContainerStatuses", "containerStatuses"].iter().flat_map(|key| items(&pod["status"][key])) {
            let container = text(&state["name"]);
            let file = format!("{namespace}_{name}_{container}");
            let request = format!("logs --timestamps -n {namespace} {name} -c {container}");
            if state["restartCount"].as_u64() > Some(0) {
                requests.push((format!("{file}.previous.log"), format!("{request} --previous")));
            }
            requests.push((format!("{file}.log"), request));
        }
    }
    requests
}

async fn save(client: &Client, arguments: &str, path: &Path) -> anyhow::Result<()> {
    let mut file = create(path)?;
    let mut stay = Command::new(binary("stay")?);
    stay.args(arguments.split(' ')).env("KUBECONFIG", client.kubeconfig()).kill_on_drop(true);
    stay.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    match timeout(REQUEST_TIMEOUT, stay.status()).await {
        Ok(status) => status.map(drop).context("run stay"),
        Err(_) => Ok(writeln!(file, "error: `stay {arguments}` timed out after {REQUEST_TIMEOUT:?}")?),
    }
}

fn create(path: &Path) -> anyhow::Result<fs::File> {
    let file = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::File::create(path));
    file.with_context(|| format!("create {}", path.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn logs_include_previous_containers_and_skip_stopped_machines() {
        let pod = |node| {
            json!({
                "metadata": {"namespace": "n", "name": "p"},
                "spec": {"nodeName": node},
                "status": {"initContainerStatuses": [{"name": "i"}], "containerStatuses": [{"name": "c", "restartCount": 1}]},
            })
        };
        let status = json!({"machines": [{"name": "w1", "state": "running"}, {"name": "w2", "state": "off"}]});
        let requests = log_requests(&json!({"items": [pod("w1"), pod("w2")]}), &status);
        let files: Vec<_> = requests.iter().map(|(file, _)| file).collect();
        assert_eq!(files, ["n_p_i.log", "n_p_c.previous.log", "n_p_c.log"]);
    }
}
