//! What a person sees after keys and news of the cluster.

use std::sync::Arc;

use objects::resources::{Amount, Resources};
use proto::{Kind, k8s::core::v1::Pod};
use ratatui::{
    Terminal,
    backend::TestBackend,
    crossterm::event::{KeyCode, KeyEvent, KeyModifiers},
};

use super::{
    item::{Item, Key},
    state::{Change, Command, Connection, Input, Response, State},
    table::Usage,
    view,
};
use crate::resource;

const NOW: i64 = 1_767_225_600;

const CLUSTER: &str = "
kind: Node
metadata: {name: n1, labels: {node-role.kubernetes.io/worker: ''}, creationTimestamp: '2025-12-31T00:00:00Z'}
status:
  conditions: [{type: Ready, status: 'True'}]
  allocatable: {cpu: '2', memory: 1Gi}
  nodeInfo: {kubeletVersion: v1.36.0}
---
kind: Node
metadata: {name: n2, creationTimestamp: '2025-12-31T00:00:00Z'}
status: {conditions: [{type: Ready, status: Unknown}]}
---
kind: Deployment
metadata: {name: web, namespace: shop, generation: 1, creationTimestamp: '2025-12-31T23:00:00Z'}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template: {spec: {containers: [{name: web, image: 'web:2'}]}}
status: {observedGeneration: 1, replicas: 2, updatedReplicas: 2, readyReplicas: 1}
---
kind: Pod
metadata: {name: web-1, namespace: shop, uid: u1, labels: {app: web}, creationTimestamp: '2025-12-31T23:59:00Z'}
spec: {nodeName: n1, containers: [{name: web}]}
status: {phase: Running, containerStatuses: [{name: web, ready: true, state: {running: {}}}]}
---
kind: Pod
metadata: {name: web-2, namespace: shop, uid: u2, labels: {app: web}, creationTimestamp: '2025-12-31T23:59:00Z'}
spec: {nodeName: n1, containers: [{name: web}]}
status:
  phase: Running
  containerStatuses: [{name: web, restartCount: 4, state: {waiting: {reason: CrashLoopBackOff}}}]
---
kind: Pod
metadata: {name: dns, namespace: kube-system, uid: u3, creationTimestamp: '2025-12-31T00:00:00Z'}
spec: {nodeName: n2, containers: [{name: dns}, {name: metrics}]}
status:
  phase: Running
  containerStatuses:
  - {name: dns, ready: true, state: {running: {}}}
  - {name: metrics, ready: true, state: {running: {}}}
---
kind: Event
metadata: {name: web-2.1, namespace: shop}
involvedObject: {apiVersion: v1, kind: Pod, namespace: shop, name: web-2}
reason: BackOff
type: Warning
count: 7
lastTimestamp: '2025-12-31T23:59:30Z'
message: Back-off restarting failed container web
---
kind: Namespace
metadata: {name: shop}
---
kind: Namespace
metadata: {name: kube-system}
";

fn item(value: &serde_json::Value) -> Item {
    fn decode<K: Kind>(value: &serde_json::Value) -> Arc<K> {
        let mut value = value.clone();
        value.as_object_mut().unwrap().remove("kind");
        Arc::new(resource::decode_part(K::MESSAGE, &value).unwrap())
    }
    match value["kind"].as_str().unwrap() {
        "Node" => Item::Node(decode(value)),
        "Deployment" => Item::Deployment(decode(value)),
        "Pod" => Item::Pod(decode(value)),
        "Event" => Item::Event(decode(value)),
        "Namespace" => Item::Namespace(decode(value)),
        kind => panic!("{kind}"),
    }
}

struct Person {
    state: State,
    terminal: Terminal<TestBackend>,
    commands: Vec<Command>,
}

impl Person {
    fn new(width: u16, height: u16) -> Self {
        let state = State::new("https://10.0.0.1:6443", "", (width, height), NOW);
        let terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        let mut person = Self { state, terminal, commands: Vec::new() };
        person.put(CLUSTER);
        person.tell(Input::Connection(Connection::Live));
        person
    }

    fn tell(&mut self, input: Input) {
        self.commands.extend(self.state.update(input));
    }

    fn put(&mut self, manifest: &str) {
        let documents = objects::yaml::parse(manifest, "test").unwrap();
        let items = documents.iter().map(|document| item(&document.value));
        let changes = items.map(|item| Change { key: item.key(), item: Some(item) }).collect();
        self.tell(Input::Changes(changes));
    }

    fn delete_pod(&mut self, namespace: &str, name: &str) {
        let key = Key { namespace: namespace.into(), name: name.into(), kind: Pod::KIND };
        self.tell(Input::Changes(vec![Change { key, item: None }]));
    }

    fn press(&mut self, code: KeyCode) {
        self.tell(Input::Key(KeyEvent::new(code, KeyModifiers::NONE)));
    }

    fn type_text(&mut self, text: &str) {
        text.chars().for_each(|letter| self.press(KeyCode::Char(letter)));
    }

    fn screen(&mut self) -> String {
        self.state.prepare();
        self.terminal.draw(|frame| view::draw(frame, &self.state)).unwrap();
        let buffer = self.terminal.backend().buffer();
        let lines = buffer.content.chunks(buffer.area.width.into());
        let lines = lines.map(|cells| cells.iter().map(|cell| cell.symbol()).collect::<String>().trim_end().to_owned());
        lines.collect::<Vec<_>>().join("\n") + "\n"
    }

    /// Parts of lines, whatever the distance between words.
    fn sees(&mut self, parts: &[&str]) {
        let screen = self.screen();
        let text = screen.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in parts {
            assert!(text.contains(part), "{part:?} is missing:\n{screen}");
        }
    }

    fn selected(&self) -> String {
        self.state.table().selected().map(|row| row.item.meta().name.clone()).unwrap_or_default()
    }
}

#[test]
fn the_tables_show_the_cluster() {
    let mut person = Person::new(110, 10);
    person.sees(&[
        "live all namespaces https://10.0.0.1:6443",
        "1 Nodes 2 !1 2 Workloads 1 3 Pods 3 !1 4 Events 1 !1",
        "NAMESPACE NAME READY STATUS RESTARTS CPU MEMORY AGE NODE",
        "kube-system dns 2/2 Running 0 - - 24h n2 shop web-1 1/1 Running 0 - - 60s n1",
        "shop web-2 0/1 CrashLoopBackOff 4 - - 60s n1",
    ]);
    let used = |cpu: &str, memory: &str| {
        let mut used = Resources::default();
        used.set("cpu", Amount::parse(cpu).unwrap());
        used.set("memory", Amount::parse(memory).unwrap());
        used
    };
    let usage = [(("", "n1"), used("500m", "512Mi")), (("shop", "web-1"), used("100m", "300Ki"))];
    let owned = |((namespace, name), used): ((&str, &str), Resources)| ((namespace.into(), name.into()), used);
    person.tell(Input::Usage(usage.into_iter().map(owned).collect::<Usage>()));
    person.sees(&["web-1 1/1 Running 0 100m 300Ki"]);
    person.press(KeyCode::Char('1'));
    person.sees(&["n1 Ready worker 2 500m 25% 512Mi 50% 24h v1.36.0", "n2 NotReady <none> 1 - - 24h"]);
    person.press(KeyCode::Tab);
    person.sees(&["shop deployment/web 1/2 1 of 2 pods are not ready web:2 60m"]);
    person.press(KeyCode::Char('4'));
    person.sees(&["shop 30s (x7) Warning BackOff pod/web-2 Back-off restarting failed container web"]);
}

#[test]
fn a_narrow_terminal_keeps_what_matters() {
    let mut person = Person::new(46, 8);
    person.sees(&["shop web-2 0/1 CrashLoopBackOff"]);
    for (width, height) in [(1, 1), (10, 3), (200, 2)] {
        person.terminal.backend_mut().resize(width, height);
        person.tell(Input::Size(width, height));
        for key in ['1', '4', '?', 'q', 'n'] {
            person.press(KeyCode::Char(key));
            person.screen();
        }
        person.press(KeyCode::Esc);
    }
}

#[test]
fn a_pod_is_watched_until_it_is_gone() {
    let mut person = Person::new(80, 8);
    person.screen();
    person.press(KeyCode::End);
    assert_eq!(person.selected(), "web-2");
    // The selection stays with its pod.
    person.put("{kind: Pod, metadata: {name: new, namespace: shop}, status: {phase: Pending}}");
    person.screen();
    assert_eq!(person.selected(), "web-2");
    person.delete_pod("shop", "web-2");
    assert!(!person.screen().contains("web-2"));
    assert_eq!(person.selected(), "web-1");
}

#[test]
fn typing_filters() {
    let mut person = Person::new(80, 8);
    person.type_text("/crash");
    person.sees(&["shop web-2", "Filter: crash"]);
    person.press(KeyCode::Enter);
    person.press(KeyCode::Esc);
    assert!(person.screen().contains("web-1"));
    person.type_text("/none");
    assert!(person.screen().contains("Nothing matches the filter"));
    assert_eq!(person.commands, [], "typed letters are no commands");
}

#[test]
fn a_workload_fails_with_its_pods() {
    let mut person = Person::new(100, 8);
    person.put(
        "kind: Pod
metadata:
  name: web-6d4-x
  namespace: shop
  labels: {app: web, pod-template-hash: 6d4}
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-6d4, controller: true}]
status: {phase: Pending, containerStatuses: [{name: web, state: {waiting: {reason: ImagePullBackOff}}}]}
",
    );
    person.screen();
    person.type_text("2");
    person.sees(&["2 Workloads 1 !1", "shop deployment/web 1/2 ImagePullBackOff in 1 pod"]);
    person.delete_pod("shop", "web-6d4-x");
    person.sees(&["2 Workloads 1 3 Pods", "1 of 2 pods are not ready"]);
    person.type_text("3!");
    let screen = person.screen();
    assert!(screen.contains("only failing") && screen.contains("web-2") && !screen.contains("web-1"), "{screen}");
    person.press(KeyCode::Esc);
    assert!(person.screen().contains("web-1"));
}

#[test]
fn why_is_a_key_away_and_follows_the_object() {
    let mut person = Person::new(80, 26);
    person.screen();
    person.press(KeyCode::End);
    person.press(KeyCode::Enter);
    let [Command::Diagnose { document, target }] = &person.commands[..] else { panic!("{:?}", person.commands) };
    assert_eq!((target.resource.as_str(), target.namespace.as_str(), target.name.as_str()), ("pods", "shop", "web-2"));
    let document = *document;
    let found = "Container \"web\" was killed.\n\n! pod/web-2  exit code 137\n\nRemedies:\n- Raise the limit\n";
    person.tell(Input::Response { document, answer: Response::Diagnosis(found.into()) });
    person.sees(&[
        "pod/web-2 -n shop Container \"web\" was killed. ! pod/web-2 exit code 137 Remedies: - Raise the limit",
        "Events: 30s (x7) BackOff: Back-off restarting failed container web",
        "State: NAME web-2 READY 0/1 STATUS CrashLoopBackOff",
    ]);
    // It is asked again once the object has changed, though not at once.
    person.commands.clear();
    person.put("{kind: Pod, metadata: {name: web-2, namespace: shop}, status: {phase: Running}}");
    person.tell(Input::Time(NOW + 1));
    assert_eq!(person.commands, []);
    person.tell(Input::Time(NOW + 3));
    assert!(matches!(person.commands[..], [Command::Diagnose { .. }]), "{:?}", person.commands);
    // Answers for a document that was closed come too late.
    person.press(KeyCode::Esc);
    person.type_text("y");
    person.tell(Input::Response { document, answer: Response::Lines(vec!["late".into()]) });
    assert!(!person.screen().contains("late"));
}

#[test]
fn an_event_leads_to_its_object() {
    let mut person = Person::new(80, 12);
    person.type_text("4w");
    assert!(person.screen().contains("pod/web-2 -n shop"), "{}", person.screen());
}

#[test]
fn logs_are_those_of_all_pods_of_a_workload() {
    let mut person = Person::new(80, 10);
    person.type_text("2l");
    let Some(Command::ReadLogs { document, containers, is_previous: false }) = person.commands.pop() else {
        panic!("no logs are read")
    };
    assert_eq!(containers.iter().map(|one| one.pod.as_str()).collect::<Vec<_>>(), ["web-1", "web-2"]);
    let lines = vec!["web-1/web started".into(), "web-2/web failed".into()];
    person.tell(Input::Response { document, answer: Response::Lines(lines) });
    person.type_text("/fail");
    person.press(KeyCode::Enter);
    person.sees(&["Log of deployment/web -n shop web-2/web failed", "Filter: fail"]);
    // Only one of them was restarted.
    person.type_text("p");
    let Some(Command::ReadLogs { containers, is_previous: true, .. }) = person.commands.pop() else {
        panic!("no previous logs are read")
    };
    assert_eq!(containers.iter().map(|one| one.pod.as_str()).collect::<Vec<_>>(), ["web-2"]);
}

#[test]
fn a_shell_runs_in_the_chosen_container() {
    let mut person = Person::new(80, 8);
    person.type_text("s");
    person.sees(&["Open a shell in dns/dns dns/metrics"]);
    person.type_text("met");
    person.press(KeyCode::Enter);
    let [Command::RunShell(container)] = &person.commands[..] else { panic!("{:?}", person.commands) };
    assert_eq!((container.pod.as_str(), container.container.as_str()), ("dns", "metrics"));
    person.commands.clear();
    person.press(KeyCode::End);
    person.type_text("s");
    assert_eq!(person.commands, []);
    assert!(person.screen().contains("No container in pod/web-2 -n shop is running"));
}

#[test]
fn pods_of_a_node_are_shown_until_escape() {
    let mut person = Person::new(90, 8);
    person.type_text("1p");
    let screen = person.screen();
    assert!(screen.contains("on node/n1") && screen.contains("web-1") && !screen.contains("dns"), "{screen}");
    person.press(KeyCode::Esc);
    assert!(person.screen().contains("dns"));
}

#[test]
fn a_namespace_is_chosen_by_typing() {
    let mut person = Person::new(80, 8);
    person.type_text("nsho");
    person.press(KeyCode::Enter);
    let screen = person.screen();
    assert!(screen.contains("namespace shop") && !screen.contains("dns") && !screen.contains("NAMESPACE"), "{screen}");
    // Who may watch only one namespace names the other one.
    person.tell(Input::Watching { namespace: "shop".into(), unreadable: vec!["nodes"] });
    assert!(person.screen().contains("You do not have permission to watch nodes"));
    person.type_text("nteam-a");
    person.press(KeyCode::Enter);
    assert_eq!(person.commands, [Command::Watch("team-a".into())]);
}

#[test]
fn a_lost_connection_is_shown() {
    let mut person = Person::new(80, 6);
    person.tell(Input::Connection(Connection::LostAt(NOW)));
    person.tell(Input::Time(NOW + 12));
    let screen = person.screen();
    assert!(screen.contains("CONNECTION LOST 12s ago") && screen.contains("dns"), "{screen}");
    person.tell(Input::Connection(Connection::Live));
    assert!(!person.screen().contains("LOST"));
}

#[test]
fn time_alone_changes_the_screen_only_where_an_age_does() {
    let mut person = Person::new(80, 8);
    person.type_text("1");
    person.screen();
    person.tell(Input::Time(NOW + 1));
    assert!(!person.state.is_changed(), "nodes are a day old");
    person.type_text("3");
    person.screen();
    person.tell(Input::Time(NOW + 2));
    assert!(person.state.is_changed(), "pods are a minute old");
}

#[test]
fn text_of_users_stays_text() {
    let mut person = Person::new(100, 8);
    person.put(
        "kind: Event
metadata: {name: evil, namespace: shop}
involvedObject: {apiVersion: v1, kind: Pod, name: web-1}
reason: \"\\e[2J\\u202e\"
lastTimestamp: '2026-01-01T00:00:00Z'
message: \"a\\nb\\e]0;title\\a\\u009b31m\"
",
    );
    person.type_text("4");
    let screen = person.screen();
    assert!(screen.contains("a b]0;title31m"), "{screen}");
    assert!(!screen.chars().any(|letter| letter != '\n' && letter.is_control()) && !screen.contains('\u{202e}'));
}

#[test]
fn nothing_is_deleted_or_scaled_without_an_answer() {
    let mut person = Person::new(110, 10);
    person.type_text("d");
    person.sees(&["Delete pod/dns -n kube-system?"]);
    person.press(KeyCode::Down);
    person.press(KeyCode::Enter);
    person.type_text("dy");
    person.press(KeyCode::Enter);
    person.type_text("r");
    person.sees(&["pod/dns -n kube-system cannot be scaled"]);
    for tab in ["1", "4"] {
        person.type_text(&format!("{tab}d"));
        person.sees(&["Only pods and workloads can be deleted"]);
    }
    person.type_text("2r-1");
    person.press(KeyCode::Enter);
    person.sees(&["Nothing was changed"]);
    assert_eq!(person.commands, []);

    person.type_text("r12");
    person.press(KeyCode::Enter);
    person.type_text("3dyes");
    person.press(KeyCode::Enter);
    let [Command::Scale(scaled, 12), Command::Delete(deleted, uid)] = &person.commands[..] else {
        panic!("{:?}", person.commands)
    };
    assert_eq!(
        [scaled.title(), deleted.title(), uid.clone()],
        ["deployment/web -n shop", "pod/dns -n kube-system", "u3"]
    );
}
