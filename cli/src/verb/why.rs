//! `stay why`: why objects do not work, and what helps.

use diagnosis::{
    Diagnosis, ObjectRef, Remedy, Step, Verdict, diagnose, diagnose_address, diagnose_from, diagnose_namespace,
    diagnose_release, route::Address,
};
use health::{Cluster, Severity};

use crate::{
    failure::Failures,
    output::{self, Format, Streams},
    selection::Selection,
    session::Session,
};

/// Explain why objects are failing and how to fix them. Exits with code 1 if problems are found. Example:
/// `stay why pod/web`
#[derive(Debug, clap::Args)]
pub struct Why {
    /// Objects to diagnose, as TYPE NAME... or TYPE/NAME..., helm/RELEASE, or one URL; defaults to all failing objects in the namespace
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    /// Explain all failing objects in the namespace; this is the default if no object is specified
    #[arg(long, conflicts_with = "words", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Explain all failing objects in the cluster, including nodes
    #[arg(short = 'A', long, conflicts_with = "words", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// Pod to test Services from, as POD or NAMESPACE/POD
    #[arg(long, value_name = "POD", requires = "words")]
    pub from: Option<String>,
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

/// Namespace and name of a pod: `web`, `pod/web` or `shop/web`.
fn pod_of<'a>(text: &'a str, own: &'a str) -> (&'a str, &'a str) {
    match text.split_once('/') {
        Some(("pod" | "pods" | "po", name)) => (own, name),
        Some((namespace, name)) => (namespace, name),
        None => (own, text),
    }
}

fn address_of(url: &str) -> anyhow::Result<Address> {
    let parsed = url.parse::<http::Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    match parsed.as_ref().and_then(|uri| Some((uri.host()?, uri.path()))) {
        Some((host, path)) => Ok(Address { host: host.trim_end_matches('.').to_lowercase(), path: path.to_owned() }),
        None => anyhow::bail!("invalid URL {url:?}: use the form https://shop.example.com/path"),
    }
}

/// The first error of the masters, which no object shows. `None` too if the user may not ask them.
async fn of_masters(session: &Session) -> Option<Diagnosis> {
    let cluster =
        Some(Cluster::observe(&session.health_source().ok()?).await).filter(|cluster| !cluster.servers.is_empty())?;
    // The survey has the nodes.
    let problems = Cluster { nodes: Vec::new(), ..cluster }.problems(jiff::Timestamp::now());
    let what = problems.into_iter().find(|problem| problem.severity == Severity::Error)?.what;
    let object = ObjectRef { kind: "Cluster".to_owned(), name: "masters".to_owned(), ..ObjectRef::default() };
    Some(Diagnosis {
        object: object.clone(),
        verdict: Verdict::Failing,
        cause: format!("The control plane is reporting an error: {what}."),
        steps: vec![Step { object, finding: what, is_problem: true, ..Step::default() }],
        remedies: vec![Remedy::new("See all errors and suggested fixes", "stay doctor")],
        ..Diagnosis::default()
    })
}

impl Why {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let source = session.diagnosis_source()?;
        let release = crate::past::helm_release(&self.words)?;
        if self.words.is_empty() || release.is_some() {
            anyhow::ensure!(self.from.is_none(), "--from cannot be used with a release: specify a Service instead");
            let namespace = if self.all_namespaces { String::new() } else { session.namespace() };
            let mut survey = match release {
                Some(name) => Box::pin(diagnose_release(source, &namespace, name)).await?.ok_or_else(|| {
                    anyhow::anyhow!(
                        "found no objects of the Helm release {name:?} in {namespace}: check `helm list -A`"
                    )
                })?,
                None => diagnose_namespace(source, &namespace).await?,
            };
            if self.all_namespaces
                && let Some(problem) = Box::pin(of_masters(session)).await
            {
                survey.problems.insert(0, problem);
            }
            Box::pin(survey.add_changes(&session.client()?)).await;
            let recoverable = Box::pin(diagnosis::recoverable::in_namespace(&session.client()?, &namespace)).await;
            recoverable.into_iter().for_each(|warning| session.warn(warning));
            output::print_result(streams.out, self.output.as_ref(), &survey)?;
            return Ok(u8::from(survey.is_problem()));
        }
        if let [url] = &self.words[..]
            && url.contains("://")
        {
            anyhow::ensure!(self.from.is_none(), "--from cannot be used with a URL: specify a Service instead");
            let mut found = Box::pin(diagnose_address(source, &session.namespace(), &address_of(url)?)).await?;
            Box::pin(diagnosis::add_changes(&session.client()?, &mut found)).await;
            output::print_result(streams.out, self.output.as_ref(), &found)?;
            return Ok(u8::from(found.is_problem()));
        }
        let selection = Selection { words: self.words, ..Selection::default() };
        let (mut failures, mut found) = (Failures::default(), Vec::new());
        for object in selection.references(session, streams).await? {
            let diagnosis = match &self.from {
                Some(from) => diagnose_from(source.clone(), &object.target, pod_of(from, &session.namespace())).await,
                None => diagnose(source.clone(), &object.target).await,
            };
            match diagnosis {
                Ok(mut diagnosis) => {
                    Box::pin(diagnosis::add_changes(&session.client()?, &mut diagnosis)).await;
                    found.push(diagnosis);
                }
                Err(error) => failures.report(streams, &error.into())?,
            }
        }
        match (&found[..], &self.output) {
            ([], _) => {}
            ([only], format) => output::print_result(streams.out, format.as_ref(), only)?,
            (several, Some(format)) => output::print_value(streams.out, format, &serde_json::to_value(several)?)?,
            (several, None) => {
                for (at, diagnosis) in several.iter().enumerate() {
                    write!(streams.out, "{}{diagnosis}", if at > 0 { "\n" } else { "" })?;
                }
            }
        }
        failures.into_result()?;
        Ok(u8::from(found.iter().any(Diagnosis::is_problem)))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const POD: &str = "
apiVersion: v1
kind: Node
metadata: {name: n1}
status: {conditions: [{type: Ready, status: 'True'}], allocatable: {cpu: '2', memory: 4Gi, pods: '110'}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: n1, containers: [{name: web, image: web:1, resources: {limits: {memory: 64Mi}}}]}
status:
  phase: Running
  conditions: [{type: Ready, status: 'False'}]
  containerStatuses:
  - name: web
    restartCount: 4
    state: {waiting: {reason: CrashLoopBackOff, message: back-off 40s restarting failed container=web}}
    lastState: {terminated: {exitCode: 137, reason: OOMKilled}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, clusterIP: 10.96.0.9, ports: [{port: 80}]}
";

    #[tokio::test]
    async fn a_pod_is_followed_to_the_cause_and_the_remedy() {
        let fixture = Fixture::new().await;
        fixture.create(POD).await;
        fixture
            .check(
                "why pod/web",
                expect![[r#"
                    Container "web" of pod/web was killed because it exceeded its memory limit of 64Mi.

                    ! pod/web  container "web" terminated: OOMKilled, exit code 137, 4 restarts

                    Remedies:
                    - Raise the limit in the manifest of pod/web, and recreate it: stay replace --force -f FILE
                    - Or reduce the application's memory use: many runtimes have a heap size setting
                    exit code 1
                "#]],
            )
            .await;
        fixture
            .check(
                "why pod/web -o jsonpath={.cause}",
                expect![[r#"
                    Container "web" of pod/web was killed because it exceeded its memory limit of 64Mi.exit code 1
                "#]],
            )
            .await;
        fixture
            .check(
                "why pod/none",
                expect![[r#"
                    stderr: Error from server (NotFound): pods "none" not found
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn without_an_object_each_cause_of_the_namespace_is_shown_once() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "why",
                expect![[r#"
                    No problems found.
                "#]],
            )
            .await;
        fixture.create(POD).await;
        fixture
            .check(
                "why --all",
                expect![[r#"
                    pod/web -n default
                      Container "web" of pod/web was killed because it exceeded its memory limit of 64Mi.
                      Raise the limit in the manifest of pod/web, and recreate it: stay replace --force -f FILE
                    exit code 1
                "#]],
            )
            .await;
    }

    /// The fixture's node accepts every connection.
    #[tokio::test]
    async fn the_path_of_a_request_to_a_service_is_tried() {
        let fixture = Fixture::new().await;
        fixture.create(POD).await;
        fixture.fake.edit::<proto::k8s::core::v1::Pod>("default", "web", |pod| {
            let status = pod.status.get_or_insert_default();
            status.conditions[0].status = "True".into();
            status.container_statuses.clear();
        });
        let slice = "
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web-1, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
endpoints: [{addresses: [10.1.0.7], conditions: {ready: true}}]
ports: [{port: 80}]
";
        fixture.create(slice).await;
        fixture
            .check(
                "why svc web",
                expect![[r#"
                    Nothing is wrong with service/web.

                      service/web          name web.default, address 10.96.0.9
                      endpointslice/web-1  nodes forward to 10.1.0.7
                      pod/web              accepts connections on port 80
                      pod/web              can resolve the name and connect to port 80 of 10.96.0.9
                "#]],
            )
            .await;
        let from = "kind: Pod\napiVersion: v1\nmetadata: {name: client}\nspec: {nodeName: n1, containers: [{name: a, image: b}]}\n";
        fixture.create(from).await;
        let tried = fixture.run("why svc web --from=pod/client").await;
        assert!(tried.contains("pod/client           can resolve the name"), "{tried}");
        assert!(fixture.run("why svc web --from=other/client").await.contains("pods \"client\" not found"));
    }

    /// Remedies are for people who type them as they stand.
    #[test]
    fn all_commands_of_remedies_are_understood() {
        let tables = [
            include_str!("../../../services/diagnosis/src/tests/cluster.txt"),
            include_str!("../../../services/diagnosis/src/tests/network.txt"),
            include_str!("../../../services/diagnosis/src/tests/pods.txt"),
            include_str!("../../../services/diagnosis/src/tests/reworded.txt"),
            include_str!("../../../services/diagnosis/src/tests/scheduling.txt"),
            include_str!("../../../services/diagnosis/src/tests/storage.txt"),
            include_str!("../../../services/diagnosis/src/tests/workloads.txt"),
        ];
        let lines = tables.iter().flat_map(|table| table.lines()).filter(|line| line.starts_with("- "));
        let commands: Vec<&str> = lines.filter_map(|line| Some(&line[line.find(": stay ")? + 2..])).collect();
        assert!(commands.len() > 50, "{}", commands.len());
        for command in commands {
            // Words in capitals are to be replaced; this flag takes only numbers.
            let command = command.replace("--port=PORT", "--port=80");
            let words = command.split_whitespace().map(|word| word.trim_matches('\''));
            if let Err(error) = crate::args::parse(words) {
                panic!("{command}: {error}");
            }
        }
    }
}
