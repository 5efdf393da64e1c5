//! Users of pods that end.

use anyhow::Result;
use proto::k8s::{
    batch::v1::{CronJob, Job},
    core::v1::Pod,
};
use serde_json::{Value, json};

use super::{manifests::pod, user::User};
use crate::history::{FAILURE_PERCENT, RUN_SECONDS};

pub(super) async fn job(user: &mut User) -> Result<()> {
    let mut template = ending_pod(user.number(1..=8));
    template["metadata"]["annotations"][FAILURE_PERCENT] = user.pick(&["0", "20"]).into();
    let manifest = json!({"spec": {
        "completionMode": user.pick(&["Indexed", "Indexed", "NonIndexed"]),
        "podReplacementPolicy": user.pick(&["Failed", "TerminatingOrFailed"]),
        "completions": 6,
        "parallelism": user.number(1..=3),
        "backoffLimit": 3,
        "template": template,
    }});
    user.create::<Job>("app", &manifest).await?;
    while user.next_step(3).await {
        match user.number(0..=4) {
            0 | 1 => user.try_evict(1).await?,
            2 | 3 => {
                user.update_spec::<Job>("app", json!({"suspend": true})).await?;
                user.next_step(20).await;
                user.update_spec::<Job>("app", json!({"suspend": false})).await?;
            }
            _ => {
                let propagation = user.pick(&["Background", "Foreground", "Orphan"]);
                user.try_delete::<Job>("app", propagation).await?;
                user.create::<Job>("app", &manifest).await?;
            }
        }
    }
    Ok(())
}

pub(super) async fn cron_job(user: &mut User) -> Result<()> {
    let template = ending_pod(user.pick(&[1, 1, 25]));
    let manifest = json!({"spec": {
        "schedule": "* * * * *",
        "timeZone": "UTC",
        "concurrencyPolicy": user.pick(&["Allow", "Forbid", "Replace"]),
        "successfulJobsHistoryLimit": user.number(0..=1),
        "jobTemplate": {"spec": {"template": template}},
    }});
    user.create::<CronJob>("app", &manifest).await?;
    while user.next_step(1).await {}
    user.wait_until::<CronJob>("app", |cron| cron.status.iter().any(|status| status.last_schedule_time.is_some()))
        .await?;
    user.update_spec::<CronJob>("app", json!({"suspend": true})).await
}

/// Pods of which a node has room for one.
pub(super) async fn capacity(user: &mut User) -> Result<()> {
    for number in 0..8 {
        let mut manifest = ending_pod(user.number(3..=12));
        manifest["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "3"}});
        user.try_create::<Pod>(&format!("large-{number}"), &manifest).await?;
        user.next_step(20).await;
    }
    Ok(())
}

fn ending_pod(seconds: u32) -> Value {
    let mut pod = pod();
    pod["metadata"]["annotations"][RUN_SECONDS] = seconds.to_string().into();
    pod["spec"]["restartPolicy"] = "Never".into();
    pod
}
