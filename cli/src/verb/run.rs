//! `stay run`: creates a single pod, and attaches to it if requested.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use model::patch;
use objects::pod::{self, phase};
use proto::k8s::core::v1::Pod;
use serde_json::{Value, json};

use super::{
    create::CreateFlags,
    logs::{address, print_present},
};
use crate::{
    duration::seconds,
    flags::DryRun,
    manifest::Manifest,
    output::Streams,
    pairs,
    remote_command::{StreamFlags, connect},
    session::{Session, is_not_found},
    watch::ObjectWatch,
};

/// Run a pod. Examples: `stay run web --image=nginx`, `stay run -it --rm shell --image=busybox -- sh`
#[derive(Debug, clap::Args)]
pub struct Run {
    /// Name of the pod
    pub name: String,
    /// Container arguments, preferably specified after --; with --command, they form the command to run
    #[arg(value_name = "ARGUMENT")]
    pub arguments: Vec<String>,
    /// Image to run
    #[arg(long, required = true)]
    pub image: String,
    /// Use the arguments as the command, instead of the image's entrypoint
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub command: bool,
    /// Environment variable to set in the container
    #[arg(long, value_name = "NAME=VALUE")]
    pub env: Vec<String>,
    /// Labels to set on the pod [default: run=NAME]
    #[arg(short, long, value_name = "KEY=VALUE", value_delimiter = ',')]
    pub labels: Vec<String>,
    /// Annotation to set on the pod
    #[arg(long, value_name = "KEY=VALUE")]
    pub annotations: Vec<String>,
    /// Port that the container exposes
    #[arg(long)]
    pub port: Option<u16>,
    /// Also create a Service for the port
    #[arg(long, requires = "port", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub expose: bool,
    /// Restart policy for the pod; defaults to OnFailure with -i
    #[arg(long, value_parser = ["Always", "OnFailure", "Never"])]
    pub restart: Option<String>,
    /// Image pull policy for the container
    #[arg(long, value_parser = ["Always", "IfNotPresent", "Never"])]
    pub image_pull_policy: Option<String>,
    /// Run the container in privileged mode
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub privileged: bool,
    /// JSON fields to merge into the pod
    #[arg(long, value_name = "JSON")]
    pub overrides: Option<String>,
    /// Patch type used to apply --overrides
    #[arg(long, value_name = "TYPE", default_value = "merge", value_parser = ["json", "merge", "strategic"])]
    pub override_type: String,
    /// Pass standard input to the container
    #[arg(short = 'i', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub stdin: bool,
    /// Treat standard input as a TTY
    #[arg(short, long, requires = "stdin", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub tty: bool,
    /// Attach to the container once it is running; enabled by default with -i
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub attach: Option<bool>,
    /// Keep the container's standard input open after the first client disconnects
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub leave_stdin_open: bool,
    /// Delete the pod after it exits
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub rm: bool,
    /// Print only the container's output
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
    /// Maximum time to wait for the pod to start, such as 30s or 5m
    #[arg(long, value_name = "SPAN", default_value = "1m", value_parser = seconds)]
    pub pod_running_timeout: i64,
    #[command(flatten)]
    pub flags: CreateFlags,
}

impl Run {
    /// Returns the exit code of the container, if it was attached to and does not restart.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let attaches = self.attach.unwrap_or(self.stdin);
        if self.rm && !attaches {
            bail!("--rm should only be used for attached containers");
        }
        if attaches && self.flags.write_flags.dry_run != DryRun::None {
            bail!("--dry-run can't be used with attached containers options (--attach, --stdin, or --tty)");
        }
        let manifest = Manifest::generated(self.pod()?, session)?;
        let created = self.flags.create(session, &manifest).await?;
        if !attaches {
            self.flags.print(&created, "created", true, streams)?;
        }
        if self.expose {
            let service = self.flags.create(session, &Manifest::generated(self.service()?, session)?).await?;
            self.flags.print(&service, "created", attaches, streams)?;
        }
        if !attaches {
            return Ok(0);
        }
        let code = self.attach(session, &manifest, streams).await;
        if self.rm {
            match session.delete(manifest.target(), Default::default()).await {
                Err(error) if !is_not_found(&error) => return Err(error),
                _ if self.quiet => {}
                _ => writeln!(streams.out, "pod {:?} deleted from {} namespace", self.name, manifest.namespace)?,
            }
        }
        code
    }

    fn labels(&self) -> anyhow::Result<Value> {
        if self.labels.is_empty() {
            return Ok(json!({"run": self.name}));
        }
        let pairs = pairs::parse(&self.labels, "label")?.set;
        Ok(Value::Object(pairs.into_iter().map(|(key, value)| (key, value.into())).collect()))
    }

    fn restart_policy(&self) -> &str {
        self.restart.as_deref().unwrap_or(if self.stdin { "OnFailure" } else { "Always" })
    }

    fn pod(&self) -> anyhow::Result<Value> {
        let mut container = json!({"name": self.name, "image": self.image});
        if !self.arguments.is_empty() {
            container[if self.command { "command" } else { "args" }] = json!(self.arguments);
        }
        let variable = |variable: &String| {
            let pair = variable.split_once('=').filter(|(name, _)| objects::validate::env_name(name).is_empty());
            let (name, value) = pair.with_context(|| format!("invalid env: {variable}: expected NAME=VALUE"))?;
            Ok(json!({"name": name, "value": value}))
        };
        let variables = self.env.iter().map(variable).collect::<anyhow::Result<Vec<Value>>>()?;
        if !variables.is_empty() {
            container["env"] = variables.into();
        }
        if let Some(port) = self.port {
            container["ports"] = json!([{"containerPort": port}]);
        }
        if let Some(policy) = &self.image_pull_policy {
            container["imagePullPolicy"] = policy.as_str().into();
        }
        for (field, is_set) in
            [("stdin", self.stdin), ("stdinOnce", self.stdin && !self.leave_stdin_open), ("tty", self.tty)]
        {
            if is_set {
                container[field] = true.into();
            }
        }
        if self.privileged {
            container["securityContext"] = json!({"privileged": true});
        }
        let mut metadata = json!({"name": self.name, "labels": self.labels()?});
        for (key, value) in pairs::parse(&self.annotations, "annotation")?.set {
            metadata["annotations"][key] = value.into();
        }
        let spec = json!({"containers": [container], "restartPolicy": self.restart_policy()});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        let Some(overrides) = &self.overrides else { return Ok(pod) };
        let info = crate::resource::lookup("pods")?;
        let merged = match self.override_type.as_str() {
            "json" => patch::json(&pod, overrides.as_bytes()),
            "merge" => patch::merge(&pod, overrides.as_bytes()),
            _ => patch::strategic(info.message, &pod, overrides.as_bytes()),
        };
        merged.context("apply --overrides")
    }

    fn service(&self) -> anyhow::Result<Value> {
        let port = self.port.unwrap_or_default();
        let spec =
            json!({"selector": self.labels()?, "ports": [{"port": port, "protocol": "TCP", "targetPort": port}]});
        Ok(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": self.name}, "spec": spec}))
    }

    /// Connects to the pod once it runs. If it has ended already, prints its logs.
    async fn attach(&self, session: &Session, manifest: &Manifest, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let mut states = ObjectWatch::new(session, manifest.target());
        let running = until(&mut states, |pod| pod::is_terminal(pod) || pod::is_ready(pod));
        let timeout = Duration::from_secs(self.pod_running_timeout.unsigned_abs());
        let running = tokio::time::timeout(timeout, running).await;
        let running = running.map_err(|_| anyhow!("timed out waiting for the condition: the pod is not running"))??;
        let target = address(session, &self.name, "", &self.name);
        if pod::is_terminal(&running) {
            print_present(session, target, streams).await?;
        } else {
            if self.tty && !self.quiet {
                writeln!(streams.err, "If you don't see a command prompt, try pressing enter.")?;
            }
            // What was printed before the connection.
            print_present(session, target.clone(), streams).await?;
            let flags = StreamFlags { stdin: self.stdin, tty: self.tty, quiet: self.quiet };
            connect(session, target, None, flags, streams).await?;
        }
        let policy = self.restart_policy();
        if policy == "Always" || self.leave_stdin_open {
            return Ok(0);
        }
        let is_over =
            |pod: &Pod| pod::phase(pod) == phase::SUCCEEDED || (policy == "Never" && pod::phase(pod) == phase::FAILED);
        let ended = if is_over(&running) { running } else { until(&mut states, is_over).await? };
        exit_code(&ended)
    }
}

/// The first state of the pod for which a condition holds.
async fn until(states: &mut ObjectWatch<'_>, holds: impl Fn(&Pod) -> bool) -> anyhow::Result<Pod> {
    loop {
        let object = states.next().await?.context("the pod was deleted")?;
        let pod: Pod = object.decode_as()?;
        if holds(&pod) {
            return Ok(pod);
        }
    }
}

fn exit_code(pod: &Pod) -> anyhow::Result<u8> {
    if pod::phase(pod) == phase::SUCCEEDED {
        return Ok(0);
    }
    let status = pod::status(pod).container_statuses.first().and_then(|status| status.state.clone());
    let code = status.and_then(|state| state.terminated).map_or(0, |terminated| terminated.exit_code);
    if code == 0 {
        bail!("pod {} failed with unknown exit code", objects::meta::key(&pod.metadata.clone().unwrap_or_default()));
    }
    Ok(u8::try_from(code).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::{ContainerState, ContainerStateTerminated, ContainerStatus, Pod, PodCondition};

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_pod_is_declared_by_flags() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "run web --image=nginx --port=80 --env=A=1 --env=B=x=y --dry-run=client -o yaml -- -c fast",
                expect![[r#"
                    apiVersion: v1
                    kind: Pod
                    metadata:
                      labels:
                        run: web
                      name: web
                      namespace: default
                    spec:
                      containers:
                      - args:
                        - -c
                        - fast
                        env:
                        - name: A
                          value: "1"
                        - name: B
                          value: x=y
                        image: nginx
                        name: web
                        ports:
                        - containerPort: 80
                      restartPolicy: Always
                "#]],
            )
            .await;
        fixture
            .check("run web --image=nginx --port=80 --expose", expect!["pod/web created\nservice/web created\n"])
            .await;
        let overrides = r#"{"spec":{"nodeName":"n1"}}"#;
        let line = format!("run b --image=b --overrides={overrides} -o jsonpath={{.spec.nodeName}}");
        assert_eq!(fixture.run(&line).await, "n1");
    }

    #[tokio::test]
    async fn an_attached_pod_is_removed_and_its_exit_code_returned() {
        let fixture = Fixture::new().await;
        let node = async {
            let is_there = |fake: &client_testing::fake::FakeApi| fake.get::<Pod>("default", "job").is_some();
            fixture.fake.until("the pod is created", is_there).await;
            fixture.fake.edit::<Pod>("default", "job", |pod| {
                let terminated = ContainerStateTerminated { exit_code: 3, ..Default::default() };
                let state = ContainerState { terminated: Some(terminated), ..Default::default() };
                let status = pod.status.get_or_insert_default();
                status.phase = "Failed".into();
                status.container_statuses = vec![ContainerStatus { state: Some(state), ..Default::default() }];
            });
        };
        let (output, ()) = tokio::join!(fixture.run("run job --image=x --restart=Never --attach --rm"), node);
        expect![[r#"
            default/job/job follow=false tail=None since=None
            pod "job" deleted from default namespace
            exit code 3
        "#]]
        .assert_eq(&output);
        assert!(fixture.fake.get::<Pod>("default", "job").is_none());
    }

    #[tokio::test]
    async fn a_running_pod_is_attached_to() {
        let fixture = Fixture::new().await;
        let (output, running) = fixture.start("run shell --image=x --attach");
        let node = async {
            let is_there = |fake: &client_testing::fake::FakeApi| fake.get::<Pod>("default", "shell").is_some();
            fixture.fake.until("the pod is created", is_there).await;
            fixture.fake.edit::<Pod>("default", "shell", |pod| {
                let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
                let status = pod.status.get_or_insert_default();
                (status.phase, status.conditions) = ("Running".into(), vec![ready]);
            });
        };
        tokio::join!(running, node);
        assert!(output.text().ends_with("attached to shell\n"), "{}", output.text());
    }
}
