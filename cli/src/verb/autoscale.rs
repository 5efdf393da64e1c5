//! `stay autoscale`: creates a HorizontalPodAutoscaler for a workload.

use anyhow::{Context as _, bail};
use proto::{codec::ResourceInfo, quantity};
use serde_json::{Value, json};

use super::create::CreateFlags;
use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, Validate, WriteFlags},
    manifest::{self, Manifest},
    output::{PrintFlags, Streams},
    resource,
    session::Session,
};

/// Scale a workload based on its resource usage. Example: `stay autoscale deployment/web --max=10 --cpu=70%`
#[derive(Debug, clap::Args)]
pub struct Autoscale {
    /// Workloads to autoscale, as TYPE NAME... or TYPE/NAME...
    pub words: Vec<String>,
    /// Minimum number of replicas [default: 1]
    #[arg(long, allow_negative_numbers = true)]
    pub min: Option<i32>,
    /// Maximum number of replicas
    #[arg(long, required = true, allow_negative_numbers = true)]
    pub max: i32,
    /// Target average CPU usage, as a percentage of requests (70%) or a quantity (500m)
    #[arg(long)]
    pub cpu: Option<String>,
    /// Same as --cpu, but specified as a percentage
    #[arg(long, conflicts_with = "cpu", hide = true)]
    pub cpu_percent: Option<i32>,
    /// Target average memory usage, as a percentage of requests (70%) or a quantity (200Mi)
    #[arg(long)]
    pub memory: Option<String>,
    /// Name of the autoscaler; defaults to the workload's name
    #[arg(long)]
    pub name: Option<String>,
    #[command(flatten)]
    pub files: Filenames,
    /// Preview the changes; "client" sends no request, and "server" runs all checks without saving anything
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Name of the field manager
    #[arg(long, default_value = "stay")]
    pub field_manager: String,
    /// Save the configuration in an annotation for later use by `stay apply`
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub save_config: bool,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Autoscale {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if self.max < 1 {
            bail!("--max=MAXPODS is required and must be at least 1, max: {}", self.max);
        }
        if let Some(min) = self.min.filter(|min| *min > self.max) {
            bail!("--max=MAXPODS must be larger or equal to --min=MINPODS, max: {}, min: {min}", self.max);
        }
        let metrics = self.metrics()?;
        let (dry_run, field_manager) = (self.dry_run, self.field_manager.clone());
        let write_flags = WriteFlags { dry_run, field_manager, validate: Validate::Strict };
        let flags = CreateFlags { write_flags, print_flags: self.print_flags.clone(), save_config: self.save_config };
        let done = if dry_run == DryRun::Client { "created" } else { "autoscaled" };
        let (mut failures, mut is_first) = (Failures::default(), true);
        for (info, namespace, name) in self.targets(session, streams).await? {
            let manifest = self.manifest(session, info, &namespace, &name, &metrics).await;
            let created = async { flags.create(session, &manifest?).await };
            match created.await {
                Ok(created) => flags.print(&created, done, std::mem::take(&mut is_first), streams)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    /// Resource, namespace and name of each workload.
    async fn targets(
        &self,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Vec<(&'static ResourceInfo, String, String)>> {
        if !self.files.is_empty() {
            let manifests = manifest::read(&self.files, session, Validate::Ignore, streams.err).await?;
            return Ok(manifests.into_iter().map(|found| (found.info, found.namespace, found.name)).collect());
        }
        let arguments = session.resource_query(&self.words).await?.arguments.into_iter();
        let named = arguments.map(|argument| match argument.name {
            Some(name) => Ok((argument.info, session.namespace(), name)),
            None => bail!("resource(s) were provided, but no name was specified"),
        });
        named.collect()
    }

    fn metrics(&self) -> anyhow::Result<Vec<Value>> {
        let cpu = self.cpu.clone().or_else(|| self.cpu_percent.map(|percent| format!("{percent}%")));
        let given = [("cpu", cpu, "m"), ("memory", self.memory.clone(), "Mi")];
        let metric = |(name, input, unit): (&str, Option<String>, &str)| {
            let target = target(name, input?.trim(), unit);
            Some(target.map(|target| json!({"type": "Resource", "resource": {"name": name, "target": target}})))
        };
        given.into_iter().filter_map(metric).collect()
    }

    /// The autoscaler for a workload.
    async fn manifest(
        &self,
        session: &Session,
        info: &'static ResourceInfo,
        namespace: &str,
        workload: &str,
        metrics: &[Value],
    ) -> anyhow::Result<Manifest> {
        let kind = &info.resource.kind;
        if !info.resource.subresources.iter().any(|part| part.name == "scale") {
            bail!("cannot autoscale a {kind}: it has no scale subresource");
        }
        session.get(crate::session::target(info, namespace, workload)).await?;
        let name = self.name.clone().unwrap_or_else(|| workload.to_owned());
        let reference = json!({"apiVersion": info.api_version(), "kind": kind, "name": workload});
        let mut spec = json!({"maxReplicas": self.max, "scaleTargetRef": reference});
        if let Some(min) = self.min.filter(|min| *min > 0) {
            spec["minReplicas"] = min.into();
        }
        if !metrics.is_empty() {
            spec["metrics"] = metrics.into();
        }
        let (api_version, kind) = ("autoscaling/v2", "HorizontalPodAutoscaler");
        let metadata = json!({"name": name, "namespace": namespace});
        let value = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec});
        let info =
            resource::of_kind(api_version, kind).context("cannot find the HorizontalPodAutoscaler resource type")?;
        Ok(Manifest { source: String::new(), info, value, namespace: namespace.to_owned(), name })
    }
}

/// `70%` is a utilization, `500m` an amount; a plain number has the unit.
fn target(resource: &str, input: &str, unit: &str) -> anyhow::Result<Value> {
    if let Some(percent) = input.strip_suffix('%') {
        let parsed = percent.parse().ok().filter(|percent: &i32| *percent >= 0);
        let percent = parsed.with_context(|| format!("invalid percentage value: {percent}"))?;
        return Ok(json!({"type": "Utilization", "averageUtilization": percent}));
    }
    let text = if input.parse::<f64>().is_ok() { format!("{input}{unit}") } else { input.to_owned() };
    let amount =
        quantity::canonical(&text).ok().with_context(|| format!("invalid resource {resource} value: {input}"))?;
    Ok(json!({"type": "AverageValue", "averageValue": amount}))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const WEB: &str = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec: {replicas: 1}\n";

    #[tokio::test]
    async fn a_workload_gets_an_autoscaler_of_its_name() {
        let fixture = Fixture::new().await;
        fixture.create(WEB).await;
        fixture
            .check(
                "autoscale deployment web --min=2 --max=5 --cpu=70% --memory=200",
                expect![[r#"
            horizontalpodautoscaler.autoscaling/web autoscaled
        "#]],
            )
            .await;
        fixture.check("get hpa web -o jsonpath={.spec}", expect![[r#"{"maxReplicas":5,"metrics":[{"resource":{"name":"cpu","target":{"averageUtilization":70,"type":"Utilization"}},"type":"Resource"},{"resource":{"name":"memory","target":{"averageValue":"200Mi","type":"AverageValue"}},"type":"Resource"}],"minReplicas":2,"scaleTargetRef":{"apiVersion":"apps/v1","kind":"Deployment","name":"web"}}"#]]).await;
        fixture
            .check(
                "autoscale deploy/web --max=3 --cpu-percent=50 --name=b --dry-run=client -o yaml",
                expect![[r#"
            apiVersion: autoscaling/v2
            kind: HorizontalPodAutoscaler
            metadata:
              name: b
              namespace: default
            spec:
              maxReplicas: 3
              metrics:
              - resource:
                  name: cpu
                  target:
                    averageUtilization: 50
                    type: Utilization
                type: Resource
              scaleTargetRef:
                apiVersion: apps/v1
                kind: Deployment
                name: web
        "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn bounds_and_targets_are_checked_before_anything_is_sent() {
        let fixture = Fixture::new().await;
        for line in
            ["deploy/web --max=0", "deploy/web --min=3 --max=2", "deploy/web --max=2 --cpu=much", "deploy --max=2"]
        {
            assert!(fixture.run(&format!("autoscale {line}")).await.ends_with("exit code 1\n"), "{line}");
        }
        fixture
            .check(
                "autoscale deploy/web --max=2",
                expect![[r#"
            stderr: Error from server (NotFound): deployments.apps "web" not found
            exit code 1
        "#]],
            )
            .await;
        fixture
            .check(
                "autoscale ds/web --max=2",
                expect![[r#"
            stderr: error: cannot autoscale a DaemonSet: it has no scale subresource
            exit code 1
        "#]],
            )
            .await;
    }
}
