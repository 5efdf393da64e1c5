//! Workloads from well-known tutorials on several machines, with `kubectl` if it is installed, and with `stay`.

use std::{path::Path, time::Duration};

use process_runtime::ports_and_paths::DATA_DIR;
use tests::{
    cluster::binary,
    cluster_summary, eventually,
    machines::{cluster::Cluster, in_testbed},
    package, poll,
};

const NODES: [&str; 3] = ["w1", "w2", "w3"];
/// CronJobs start at the next minute, and an autoscaler looks every 15 seconds.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Runs command line tools on the master.
struct User<'a, 'testbed> {
    cluster: &'a Cluster<'testbed>,
}

impl User<'_, '_> {
    /// What a program says to a line, and whether it succeeds.
    fn tries(&self, program: &Path, line: &str) -> (bool, String) {
        let kubeconfig = Path::new(DATA_DIR).join("admin.kubeconfig").display().to_string();
        let words: Vec<&str> = ["--kubeconfig", &kubeconfig].into_iter().chain(line.split(' ')).collect();
        let output = self.cluster.testbed.machine("m1").command(program, &words).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&text).into_owned())
    }

    fn runs(&self, program: &Path, line: &str) -> String {
        let (is_done, said) = self.tries(program, line);
        assert!(is_done, "{} {line}: {said}", program.display());
        said
    }

    fn stay(&self, line: &str) -> String {
        self.runs(&binary("stay"), line)
    }

    /// With kubectl; with `stay` where there is none.
    fn kubectl(&self, line: &str) -> String {
        let path = std::env::var("PATH").unwrap_or_default();
        let found = path.split(':').map(|folder| Path::new(folder).join("kubectl")).find(|program| program.exists());
        self.runs(&found.unwrap_or_else(|| binary("stay")), line)
    }

    fn apply(&self, name: &str) {
        let file = package().join("tests/data/workloads").join(name);
        self.kubectl(&format!("apply -f {}", file.display()));
    }

    async fn until(&self, what: &str, line: &str, is_so: impl Fn(&str) -> bool) -> String {
        let said = poll(TIMEOUT, || async { Some(self.tries(&binary("stay"), line).1).filter(|said| is_so(said)) });
        match said.await {
            Ok(said) => said,
            Err(_) => panic!(
                "{what}: {line} says\n{}\n{}",
                self.tries(&binary("stay"), line).1,
                cluster_summary(&self.cluster.client).await
            ),
        }
    }

    /// What a Service answers a node: it asks again while nobody does.
    async fn asks(&self, service: &str, path: &str) -> String {
        let line = format!("get service {service} -o jsonpath={{.spec.clusterIP}}:{{.spec.ports[0].port}}");
        let url = format!("http://{}{path}", self.stay(&line));
        let ask = ["-c", &format!("timeout 5 busybox wget -q -O - '{url}' 2>&1 || true")];
        eventually(&format!("{url} responds"), || async {
            let said = self.cluster.testbed.machine("w1").run("sh", &ask);
            Some(said.trim().to_owned()).filter(|said| !said.is_empty() && !said.starts_with("wget:"))
        })
        .await
    }
}

#[test]
#[ignore = "takes minutes: tests/run long"]
fn published_workloads_run() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0), ("w3", 0)]);
        let cluster = Cluster::start(testbed, &["m1"], &NODES, &[]).await;
        for node in NODES {
            cluster.testbed.machine(node).run("docker", &["tag", "machines/web:1", "machines/web:2"]);
        }
        let user = User { cluster: &cluster };
        jobs(&user).await;
        user.apply("autoscaler.yaml");
        guestbook(&user).await;
        rollouts(&user).await;
        replicated_database(&user).await;
        budget(&user).await;
        autoscaler(&user).await;
        cron_job(&user).await;
    });
}

/// Both pods are deleted, then the processes of every node start anew.
#[test]
fn data_survives_its_pods_and_nodes() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0)]);
        let mut cluster = Cluster::start(testbed, &["m1"], &["w1", "w2"], &[]).await;
        let user = User { cluster: &cluster };
        user.apply("wordpress.yaml");
        for name in ["wordpress-mysql", "wordpress"] {
            user.kubectl(&format!("rollout status deployment/{name} --timeout=60s"));
        }
        user.asks("wordpress", "/cgi-bin/store?post=first").await;
        user.kubectl("delete pods -l app=wordpress");
        assert_eq!(user.asks("wordpress", "/cgi-bin/store?post").await, "first");
        for node in ["w1", "w2"] {
            cluster.testbed.machine_mut(node).stop("forestay");
            cluster.start_node(node);
            cluster.until_node(node, true).await;
        }
        let user = User { cluster: &cluster };
        user.stay("delete pods -l app=wordpress");
        assert_eq!(user.asks("wordpress", "/cgi-bin/store?post").await, "first");
    });
}

#[test]
fn a_deleted_namespace_comes_back_with_its_data() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0)]);
        let cluster =
            Cluster::start(testbed, &["m1"], &["w1", "w2"], &["--secrets-encryption", "--history-secret-values"]).await;
        let user = User { cluster: &cluster };
        user.kubectl("create namespace shop");
        user.stay("config set-context --current --namespace shop");
        user.apply("wordpress.yaml");
        user.until("both run", "get deployments", |said| said.matches("1/1").count() == 2).await;
        user.asks("wordpress", "/cgi-bin/store?post=first").await;
        user.kubectl("delete namespace shop");
        user.until("the volumes are gone", "get pv", |said| said.contains("No resources found")).await;
        let said = user.stay("undo namespace/shop --yes");
        assert!(said.contains("gets its files back"), "{said}");
        user.until("both run", "get deployments", |said| said.matches("1/1").count() == 2).await;
        assert_eq!(user.asks("wordpress", "/cgi-bin/store?post").await, "first");
    });
}

async fn guestbook(user: &User<'_, '_>) {
    user.apply("guestbook.yaml");
    for name in ["redis-leader", "redis-follower", "frontend"] {
        user.kubectl(&format!("rollout status deployment/{name} --timeout=60s"));
    }
    user.asks("frontend", "/cgi-bin/store?greeting=hello").await;
    assert_eq!(user.asks("redis-leader", "/cgi-bin/store?greeting").await, "hello");
    assert_eq!(user.asks("frontend", "/cgi-bin/store?greeting").await, "hello");
}

async fn rollouts(user: &User<'_, '_>) {
    let image = "get deployment frontend -o jsonpath={.spec.template.spec.containers[0].image}";
    user.kubectl("set image deployment/frontend php-redis=machines/web:2");
    user.stay("rollout status deployment/frontend --timeout=60s");
    let history = user.kubectl("rollout history deployment/frontend");
    assert!(history.contains("\n1 ") && history.contains("\n2 "), "{history}");
    user.stay("rollout undo deployment/frontend");
    user.kubectl("rollout status deployment/frontend --timeout=60s");
    assert_eq!(user.stay(image), "machines/web:1");
    user.kubectl("rollout pause deployment/frontend");
    user.stay("rollout resume deployment/frontend");
    user.kubectl("rollout restart deployment/frontend");
    user.kubectl("rollout status deployment/frontend --timeout=60s");
    user.stay("scale deployment/frontend --replicas=1");
    user.until("one pod is left", "get deployment frontend", |said| said.contains(" 1/1 ")).await;
}

async fn replicated_database(user: &User<'_, '_>) {
    user.apply("mysql.yaml");
    user.kubectl("rollout status statefulset/mysql --timeout=60s");
    user.kubectl("scale statefulset/mysql --replicas=3");
    user.until("a third follows", "get statefulset mysql", |said| said.contains(" 3/3 ")).await;
    user.asks("mysql-read", "/cgi-bin/store?row=kept").await;
    assert_eq!(user.asks("mysql-read", "/cgi-bin/store?row").await, "kept");
    user.stay("delete statefulset mysql");
    let claims = user.stay("get persistentvolumeclaims -o name");
    assert_eq!(claims.matches("data-mysql-").count(), 3, "claims stay: {claims}");
}

/// One node is drained; the next has to wait until the first pod is back.
async fn budget(user: &User<'_, '_>) {
    user.apply("zookeeper.yaml");
    user.kubectl("rollout status statefulset/zk --timeout=90s");
    let flags = "--ignore-daemonsets --force --delete-emptydir-data";
    user.kubectl(&format!("drain w1 {flags} --timeout=60s"));
    user.until("the budget is used up", "get poddisruptionbudget zk-pdb", |said| said.contains(" 0 ")).await;
    let (is_done, said) = user.tries(&binary("stay"), &format!("drain w2 {flags} --timeout=3s"));
    assert!(!is_done && said.contains("disruption budget"), "{said}");
    for node in ["w1", "w2"] {
        user.kubectl(&format!("uncordon {node}"));
    }
    user.until("all three are back", "get statefulset zk", |said| said.contains(" 3/3 ")).await;
}

async fn autoscaler(user: &User<'_, '_>) {
    let pod = user.cluster.ready("php-apache", 1).await.remove(0);
    user.until("usage is measured", "top pods", |said| said.contains("php-apache-")).await;
    user.cluster.run_in_pod(&pod, "timeout 90 sh -c 'while :; do :; done' >/dev/null 2>&1 &").await;
    let size = "get deployment php-apache -o jsonpath={.spec.replicas}";
    user.until("it grows under load", size, |said| said == "3").await;
    user.cluster.run_in_pod(&pod, "pkill timeout; pkill -f while; true").await;
    user.until("it shrinks after it", size, |said| said == "1").await;
}

async fn jobs(user: &User<'_, '_>) {
    user.apply("jobs.yaml");
    user.kubectl("wait --for=condition=Complete job/indexed-job --timeout=60s");
    let logs = user.kubectl("logs -l job-name=indexed-job --tail=-1");
    for index in 0..3 {
        assert!(logs.contains(&format!("item {index} of indexed-job-{index}")), "{logs}");
    }
}

/// It was created minutes ago.
async fn cron_job(user: &User<'_, '_>) {
    user.until("a CronJob ran", "get jobs", |said| {
        said.lines().any(|job| job.starts_with("hello-") && job.contains(" 1/1 "))
    })
    .await;
}
