//! What keys do. Pure.

use objects::pod;
use proto::{
    forestay::node::v1::Container,
    k8s::core::v1::{ContainerStatus, Pod},
};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::{
    chooser::{Choice, Chooser, Typed},
    document::{Document, DocumentKind},
    item::{Item, Subject, Tab},
    state::{Command, State},
    table::{Order, Subset},
};

/// Containers whose logs are followed together.
const LOGS_MAX: usize = 50;
/// How far "to the end" is.
const FAR: isize = isize::MAX;

const HELP: &str = "\
Tables
  1 2 3 4, Tab    switch between nodes, workloads, pods and events
  Up, Down        select a row (also j, k, PageUp, PageDown, Home and End)
  Enter, w        show problems, suggested fixes and events
  l               follow the logs of a pod or of all pods in a workload
  s               open a shell in a container
  y               show the object as YAML
  p               show the pods on a node or in a workload
  r               scale a workload
  d               delete a pod or a workload, after confirmation
  :               list any other kind, such as configmaps, ing or pvc
  o               sort by name, CPU or memory
  n               choose a namespace
  /               filter as you type; Esc clears the filter
  !               show only failing objects; press ! or Esc to show all
  q               quit

Text views
  /               filter lines
  p               in the log view, show the log from before the last restart
  Esc, q          return to the table

Red means failing, and yellow means changing. The number after ! is the failure count.";

impl State {
    pub(super) fn press(&mut self, key: KeyEvent) -> Vec<Command> {
        if key.kind == KeyEventKind::Release {
            return Vec::new();
        }
        if key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT) {
            return if key.code == KeyCode::Char('c') { vec![Command::Quit] } else { Vec::new() };
        }
        if self.chooser.is_some() {
            return self.choose(key.code);
        }
        if self.is_filtering {
            self.type_filter(key.code);
            return Vec::new();
        }
        match key.code {
            KeyCode::Char('/') => self.is_filtering = true,
            KeyCode::Char('?') => {
                let help = self.open(DocumentKind::Help, "Keys".to_owned(), None);
                help.add(HELP.lines().map(str::to_owned).collect());
                return vec![Command::StopRequests];
            }
            KeyCode::Esc => return self.go_back(),
            KeyCode::Char('q') if self.document.is_some() => return self.close(),
            KeyCode::Char('q') => return vec![Command::Quit],
            KeyCode::Char('l') => return self.open_logs(false),
            KeyCode::Char('y') => return self.open_yaml(),
            KeyCode::Char('s') => return self.open_shell(),
            KeyCode::Char('p') => return self.show_pods_or_previous(),
            KeyCode::Char('w') => return self.open_details(),
            KeyCode::Enter if self.document.is_none() => return self.open_details(),
            KeyCode::Char('d') => self.ask_to_delete(),
            KeyCode::Char('r') => self.ask_for_replicas(),
            KeyCode::Char(':') => self.chooser = Some(Chooser::new("Kind to list", Vec::new(), Typed::Kind)),
            KeyCode::Char('n') => self.choose_namespace(),
            code if self.document.is_some() => self.scroll(code),
            code => self.move_in_table(code),
        }
        Vec::new()
    }

    fn type_filter(&mut self, code: KeyCode) {
        let filter = match &mut self.document {
            Some(document) => &mut document.filter,
            None => &mut self.table_mut().filter,
        };
        match code {
            KeyCode::Char(letter) => filter.push(letter),
            KeyCode::Backspace => _ = filter.pop(),
            KeyCode::Esc => {
                filter.clear();
                self.is_filtering = false;
            }
            KeyCode::Enter => self.is_filtering = false,
            code if self.document.is_some() => self.scroll(code),
            code => self.move_in_table(code),
        }
    }

    /// Undoes the last restriction, or closes the document.
    fn go_back(&mut self) -> Vec<Command> {
        match &mut self.document {
            Some(Document { filter, .. }) if !filter.is_empty() => filter.clear(),
            Some(_) => return self.close(),
            None => {
                let table = self.table_mut();
                if table.filter.is_empty() {
                    (table.subset, table.is_failing_only) = (None, false);
                }
                table.filter.clear();
            }
        }
        Vec::new()
    }

    fn close(&mut self) -> Vec<Command> {
        self.document = None;
        vec![Command::StopRequests]
    }

    fn scroll(&mut self, code: KeyCode) {
        let (width, height) = (self.width.into(), self.document_height());
        let page = height.max(1).cast_signed();
        let rows = match code {
            KeyCode::Up | KeyCode::Char('k') => -1,
            KeyCode::Down | KeyCode::Char('j') => 1,
            KeyCode::PageUp => -page,
            KeyCode::PageDown | KeyCode::Char(' ') => page,
            KeyCode::Home | KeyCode::Char('g') => -FAR,
            KeyCode::End | KeyCode::Char('G') => FAR,
            _ => return,
        };
        if let Some(document) = &mut self.document {
            document.move_by(rows, width, height);
        }
    }

    fn move_in_table(&mut self, code: KeyCode) {
        let height = self.table_height();
        let page = height.max(1).cast_signed();
        let tabs = Tab::ALL.len();
        match code {
            KeyCode::Up | KeyCode::Char('k') => self.table_mut().move_by(-1, height),
            KeyCode::Down | KeyCode::Char('j') => self.table_mut().move_by(1, height),
            KeyCode::PageUp => self.table_mut().move_by(-page, height),
            KeyCode::PageDown | KeyCode::Char(' ') => self.table_mut().move_by(page, height),
            KeyCode::Home | KeyCode::Char('g') => self.table_mut().select(0, height),
            KeyCode::End | KeyCode::Char('G') => self.table_mut().select(usize::MAX, height),
            KeyCode::Tab | KeyCode::Right => self.tab = Tab::ALL[(self.tab as usize + 1) % tabs],
            KeyCode::BackTab | KeyCode::Left => self.tab = Tab::ALL[(self.tab as usize + tabs - 1) % tabs],
            KeyCode::Char(digit @ '1'..='4') => self.tab = Tab::ALL[digit as usize - '1' as usize],
            KeyCode::Char('!') => {
                let table = self.table_mut();
                table.is_failing_only = !table.is_failing_only;
            }
            KeyCode::Char('o') if matches!(self.tab, Tab::Nodes | Tab::Pods) => {
                let table = self.table_mut();
                table.order = table.order.next();
                table.select(0, height);
                self.message = match self.table().order {
                    Order::Name => "Sorted by name".to_owned(),
                    Order::Cpu => "Sorted by CPU, highest first".to_owned(),
                    Order::Memory => "Sorted by memory, highest first".to_owned(),
                };
            }
            _ => {}
        }
    }

    /// What the document is about, or the selected row.
    fn subject(&self) -> Option<Subject> {
        match &self.document {
            Some(document) => document.subject.clone(),
            None => self.table().selected()?.item.subject(),
        }
    }

    fn open_details(&mut self) -> Vec<Command> {
        let Some(subject) = self.subject() else { return Vec::new() };
        let (now, target) = (self.now, subject.target.clone());
        let document = self.open(DocumentKind::Details, subject.title(), Some(subject));
        (document.diagnosis.is_running, document.diagnosis.asked_at) = (true, now);
        vec![Command::Diagnose { document: document.id, target }]
    }

    fn open_yaml(&mut self) -> Vec<Command> {
        let Some(subject) = self.subject() else { return Vec::new() };
        let target = subject.target.clone();
        let document = self.open(DocumentKind::Yaml, format!("YAML of {}", subject.title()), Some(subject));
        vec![Command::ReadYaml { document: document.id, target }]
    }

    /// The pod itself, or all pods of a workload.
    fn pods_of(&self, subject: &Subject) -> Vec<&Pod> {
        let Some(row) = self.row(&subject.key) else { return Vec::new() };
        if let Item::Pod(pod) = &row.item {
            return vec![pod];
        }
        let Some(subset) = subset_of(&row.item) else { return Vec::new() };
        let pods = self.table_of(Tab::Pods).rows().filter(|row| subset.has(&row.item));
        pods.filter_map(|row| if let Item::Pod(pod) = &row.item { Some(&**pod) } else { None }).collect()
    }

    fn open_logs(&mut self, is_previous: bool) -> Vec<Command> {
        let Some(subject) = self.subject() else { return Vec::new() };
        let pods = if subject.key.kind == "Node" { Vec::new() } else { self.pods_of(&subject) };
        let mut containers: Vec<Container> =
            pods.into_iter().flat_map(|pod| containers(pod, |status| has_log(status, is_previous))).collect();
        containers.truncate(LOGS_MAX);
        if containers.is_empty() {
            self.message = match is_previous {
                true => format!("No container in {} has restarted", subject.title()),
                false => format!("No logs are available for {}", subject.title()),
            };
            return Vec::new();
        }
        let title =
            format!("{} of {}", if is_previous { "Log from before the last restart" } else { "Log" }, subject.title());
        let document = self.open(DocumentKind::Logs { is_previous }, title, Some(subject));
        vec![Command::ReadLogs { document: document.id, containers, is_previous }]
    }

    fn open_shell(&mut self) -> Vec<Command> {
        let Some(subject) = self.subject() else { return Vec::new() };
        let pods = if subject.key.kind == "Node" { Vec::new() } else { self.pods_of(&subject) };
        let is_running = |status: &ContainerStatus| status.state.as_ref().is_some_and(|state| state.running.is_some());
        let mut running: Vec<Container> = pods.into_iter().flat_map(|pod| containers(pod, is_running)).collect();
        match running.len() {
            0 => self.message = format!("No container in {} is running", subject.title()),
            1 => return vec![Command::RunShell(running.remove(0))],
            _ => {
                let name = |one: &Container| format!("{}/{}", one.pod, one.container);
                let options = running.into_iter().map(|one| (name(&one), Choice::Container(one))).collect();
                self.chooser = Some(Chooser::new("Open a shell in", options, Typed::Nothing));
            }
        }
        Vec::new()
    }

    fn show_pods_or_previous(&mut self) -> Vec<Command> {
        if let Some(Document { kind: DocumentKind::Logs { is_previous }, .. }) = self.document {
            return self.open_logs(!is_previous);
        }
        let item = self.subject().and_then(|subject| Some(self.row(&subject.key)?.item.clone()));
        match item.as_ref().and_then(subset_of) {
            Some(subset) => {
                self.show_pods(subset);
                vec![Command::StopRequests]
            }
            None => Vec::new(),
        }
    }

    fn choose_namespace(&mut self) {
        let all = ("all namespaces".to_owned(), Choice::Namespace(String::new()));
        let all = Some(all).filter(|_| self.is_watched(""));
        let named = self.namespaces.iter().map(|name| (name.clone(), Choice::Namespace(name.clone())));
        let other = if self.is_watched("") { Typed::Nothing } else { Typed::Namespace };
        self.chooser = Some(Chooser::new("Namespace", all.into_iter().chain(named).collect(), other));
    }

    fn ask_to_delete(&mut self) {
        let Some(subject) = self.subject() else { return };
        // An Event is about another object, which its reader hardly means.
        let row = self.row(&subject.key).filter(|_| matches!(self.tab, Tab::Pods | Tab::Workloads));
        let Some(uid) = row.map(|row| row.item.meta().uid.clone()) else {
            self.message = "Only pods and workloads can be deleted, and only from their own tabs".to_owned();
            return;
        };
        let title = format!("Delete {}? Type yes to confirm", subject.title());
        self.chooser = Some(Chooser::new(title, Vec::new(), Typed::Deletion(Box::new(subject), uid)));
    }

    fn ask_for_replicas(&mut self) {
        let Some(subject) = self.subject() else { return };
        match self.row(&subject.key).map(|row| &row.item) {
            Some(Item::Deployment(_) | Item::StatefulSet(_) | Item::ReplicaSet(_) | Item::ReplicationController(_)) => {
                let title = format!("Replica count for {}", subject.title());
                self.chooser = Some(Chooser::new(title, Vec::new(), Typed::Replicas(Box::new(subject))));
            }
            _ => self.message = format!("{} cannot be scaled", subject.title()),
        }
    }

    fn open_list(&mut self, kind: String) -> Vec<Command> {
        let (title, namespace) = (format!("{kind} in {}", self.namespace_title()), self.namespace.clone());
        vec![Command::List { document: self.open(DocumentKind::List, title, None).id, kind, namespace }]
    }

    fn choose(&mut self, code: KeyCode) -> Vec<Command> {
        let Some(chooser) = &mut self.chooser else { return Vec::new() };
        match code {
            KeyCode::Esc => self.chooser = None,
            KeyCode::Up => chooser.move_by(-1),
            KeyCode::Down => chooser.move_by(1),
            KeyCode::Backspace => chooser.type_text(|typed| _ = typed.pop()),
            KeyCode::Char(letter) => chooser.type_text(|typed| typed.push(letter)),
            KeyCode::Enter => {
                let choice = chooser.chosen();
                self.chooser = None;
                match choice {
                    Some(Choice::Container(container)) => return vec![Command::RunShell(container)],
                    Some(Choice::Namespace(name)) if self.is_watched(&name) => self.namespace = name,
                    Some(Choice::Namespace(name)) => return vec![Command::Watch(name)],
                    Some(Choice::Deletion(subject, uid)) => return vec![Command::Delete(subject, uid)],
                    Some(Choice::Replicas(subject, count)) => return vec![Command::Scale(subject, count)],
                    Some(Choice::Kind(kind)) => return self.open_list(kind),
                    None => self.message = "Nothing was changed".to_owned(),
                }
            }
            _ => {}
        }
        Vec::new()
    }
}

fn subset_of(item: &Item) -> Option<Subset> {
    if let Item::Node(_) = item {
        return Some(Subset::OnNode(item.meta().name.clone()));
    }
    let labels = item.selector()?;
    let title = item.subject()?.title();
    Some(Subset::OfWorkload { title, namespace: item.meta().namespace.clone(), labels })
}

fn has_log(status: &ContainerStatus, is_previous: bool) -> bool {
    let has_begun = status.state.as_ref().is_some_and(|state| state.running.is_some() || state.terminated.is_some());
    status.restart_count > 0 || (has_begun && !is_previous)
}

/// The containers of a pod whose status meets a condition.
fn containers(pod: &Pod, is_wanted: impl Fn(&ContainerStatus) -> bool) -> Vec<Container> {
    let (meta, status) = (pod.metadata.clone().unwrap_or_default(), pod::status(pod));
    let statuses = status.init_container_statuses.iter().chain(&status.container_statuses);
    let address = |status: &ContainerStatus| Container {
        namespace: meta.namespace.clone(),
        pod: meta.name.clone(),
        uid: meta.uid.clone(),
        container: status.name.clone(),
    };
    statuses.filter(|status| is_wanted(status)).map(address).collect()
}
