//! Deployments, Jobs and CronJobs.

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use crate::{
    output::ResourceObject,
    resource::{self, qualified_kind},
    session::Session,
};

/// Create a Deployment. Example: `stay create deployment web --image=nginx --replicas=3`
#[derive(Debug, clap::Args)]
pub struct Deployment {
    /// Name of the Deployment
    pub name: String,
    /// Image to run; repeat for multiple containers
    #[arg(long, required = true, value_delimiter = ',')]
    pub image: Vec<String>,
    /// Number of replicas
    #[arg(short, long, default_value_t = 1)]
    pub replicas: u32,
    /// Port that the first container exposes
    #[arg(long)]
    pub port: Option<u16>,
    /// Container command and arguments, specified after --
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Create a Job from an image or a CronJob. Example: `stay create job now --from=cronjob/nightly`
#[derive(Debug, clap::Args)]
pub struct Job {
    /// Name of the Job
    pub name: String,
    /// Image to run
    #[arg(long, required_unless_present = "from", conflicts_with = "from")]
    pub image: Option<String>,
    /// CronJob to create the Job from, as cronjob/NAME
    #[arg(long, value_name = "CRONJOB", conflicts_with = "command")]
    pub from: Option<String>,
    /// Container command and arguments, specified after --
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Create a CronJob. Example: `stay create cronjob nightly --image=backup --schedule='0 3 * * *'`
#[derive(Debug, clap::Args)]
pub struct CronJob {
    /// Name of the CronJob
    pub name: String,
    /// Image to run
    #[arg(long, required = true)]
    pub image: String,
    /// Schedule in cron format: minute, hour, day of month, month, day of week
    #[arg(long, required = true)]
    pub schedule: String,
    /// Restart policy for the pods
    #[arg(long, default_value = "OnFailure", value_parser = ["OnFailure", "Never"])]
    pub restart: String,
    /// Container command and arguments, specified after --
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

impl Deployment {
    pub fn object(&self) -> anyhow::Result<Value> {
        if self.image.len() > 1 && !self.command.is_empty() {
            bail!("cannot specify multiple --image options and command");
        }
        let mut containers: Vec<Value> = Vec::new();
        for image in &self.image {
            let name = container_name(image);
            let others = containers
                .iter()
                .filter(|container| container["name"].as_str().is_some_and(|it| it.starts_with(&name)));
            let name = match others.count() {
                0 => name,
                others => format!("{name}-{}", others + 1),
            };
            containers.push(container(&name, image, &self.command));
        }
        if let Some(port) = self.port {
            containers[0]["ports"] = json!([{"containerPort": port}]);
        }
        let labels = json!({"app": self.name});
        Ok(json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": self.name, "labels": labels},
            "spec": {
                "replicas": self.replicas,
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}},
            },
        }))
    }
}

/// The last part of an image's name, as a DNS label: `nginx` of `docker.io/library/nginx:1.29`.
fn container_name(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or_default();
    let name = name.split([':', '@']).next().unwrap_or_default();
    name.replace(['_', '.'], "-")
}

fn container(name: &str, image: &str, command: &[String]) -> Value {
    let mut container = json!({"name": name, "image": image});
    if !command.is_empty() {
        container["command"] = command.into();
    }
    container
}

impl Job {
    pub async fn object(&self, session: &Session) -> anyhow::Result<Value> {
        if let Some(image) = &self.image {
            let pod = json!({"containers": [container(&self.name, image, &self.command)], "restartPolicy": "Never"});
            return Ok(json!({
                "apiVersion": "batch/v1",
                "kind": "Job",
                "metadata": {"name": self.name},
                "spec": {"template": {"spec": pod}},
            }));
        }
        let from = self.from.as_deref().unwrap_or_default();
        let (kind, name) = from.split_once('/').context("--from must be in the form cronjob/NAME")?;
        let info = resource::lookup(kind)?;
        if qualified_kind(info) != "CronJob.batch" {
            bail!("unknown object type {}: a Job can only be created from a CronJob", info.resource.kind);
        }
        let object = session.get(session.target(info, name)).await?;
        self.of_cron_job(&ResourceObject { info, object }.value()?)
    }

    fn of_cron_job(&self, cron_job: &Value) -> anyhow::Result<Value> {
        let template = &cron_job["spec"]["jobTemplate"];
        let mut metadata = json!({
            "name": self.name,
            "annotations": {"cronjob.kubernetes.io/instantiate": "manual"},
            "ownerReferences": [{
                "apiVersion": "batch/v1",
                "kind": "CronJob",
                "name": cron_job["metadata"]["name"],
                "uid": cron_job["metadata"]["uid"],
                "controller": true,
            }],
        });
        for (key, value) in template["metadata"]["annotations"].as_object().into_iter().flatten() {
            metadata["annotations"][key] = value.clone();
        }
        if let Some(labels) = template["metadata"].get("labels") {
            metadata["labels"] = labels.clone();
        }
        let spec = template.get("spec").context("the CronJob has no jobTemplate")?;
        Ok(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec}))
    }
}

impl CronJob {
    pub fn object(&self) -> Value {
        let containers = [container(&self.name, &self.image, &self.command)];
        let pod = json!({"containers": containers, "restartPolicy": self.restart});
        json!({
            "apiVersion": "batch/v1",
            "kind": "CronJob",
            "metadata": {"name": self.name},
            "spec": {
                "schedule": self.schedule,
                "jobTemplate": {"metadata": {"name": self.name}, "spec": {"template": {"spec": pod}}},
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_deployment_is_declared_by_its_images() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "create --dry-run=client deployment web --image=docker.io/library/nginx:1.29 --port=80 -r 3 -o yaml",
                expect![[r#"
                    apiVersion: apps/v1
                    kind: Deployment
                    metadata:
                      labels:
                        app: web
                      name: web
                      namespace: default
                    spec:
                      replicas: 3
                      selector:
                        matchLabels:
                          app: web
                      template:
                        metadata:
                          labels:
                            app: web
                        spec:
                          containers:
                          - image: docker.io/library/nginx:1.29
                            name: nginx
                            ports:
                            - containerPort: 80
                "#]],
            )
            .await;
        fixture.check("create deploy web --image=a --image=b", expect!["deployment.apps/web created\n"]).await;
        let names = "get deploy web -o jsonpath={.spec.template.spec.containers[*].name}";
        assert_eq!(fixture.run(names).await, "a b");
    }

    #[tokio::test]
    async fn a_job_is_created_from_a_cron_job() {
        let fixture = Fixture::new().await;
        let schedule = "create cronjob nightly --image=backup --schedule=@daily -- backup --all";
        assert_eq!(fixture.run(schedule).await, "cronjob.batch/nightly created\n");
        fixture.check("create job now --from=cronjob/nightly", expect!["job.batch/now created\n"]).await;
        let owner =
            "get job now -o jsonpath={.metadata.ownerReferences[*].name},{.spec.template.spec.containers[*].command}";
        assert_eq!(fixture.run(owner).await, r#"nightly,["backup","--all"]"#);
        fixture
            .check(
                "create job now --from=deployment/nightly",
                expect![[r#"
                    stderr: error: unknown object type Deployment: a Job can only be created from a CronJob
                    exit code 1
                "#]],
            )
            .await;
    }
}
