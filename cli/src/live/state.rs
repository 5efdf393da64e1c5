//! [`State`]: all that the live view shows. `update` changes it by keys and by news of the cluster, and returns what is to
//! be done. Pure.

use std::collections::{BTreeSet, HashMap};

use api_client::Target;
use objects::pod;
use proto::forestay::node::v1::Container;
use ratatui::crossterm::event::KeyEvent;

use super::{
    chooser::Chooser,
    document::{Document, DocumentKind},
    item::{Item, Key, Measured, Subject, Tab},
    table::{Row, Subset, Table, Usage},
    text,
};

/// Lines around a table: the title, the tabs, its header and the keys.
const LINES_AROUND_TABLE: u16 = 4;
/// Lines around a document.
const LINES_AROUND_DOCUMENT: u16 = 3;
/// How soon a changed object is diagnosed again, in seconds.
const DIAGNOSIS_INTERVAL: i64 = 3;
/// Events in the details of an object.
const EVENTS_MAX: usize = 20;

/// What happens to the live view.
#[derive(Debug)]
pub enum Input {
    Key(KeyEvent),
    /// The terminal has this width and height.
    Size(u16, u16),
    /// In seconds since 1970.
    Time(i64),
    /// A watch begins, of one namespace or, for "", of all. The user may not watch some kinds.
    Watching {
        namespace: String,
        unreadable: Vec<&'static str>,
    },
    Changes(Vec<Change>),
    Connection(Connection),
    Usage(Usage),
    /// An answer for a document.
    Response {
        document: u64,
        answer: Response,
    },
    Message(String),
}

/// An object was added, changed or, without an item, deleted.
#[derive(Debug)]
pub struct Change {
    pub key: Key,
    pub item: Option<Item>,
}

#[derive(Debug)]
pub enum Response {
    Diagnosis(String),
    /// More lines of a text.
    Lines(Vec<String>),
}

/// What is to be done.
#[derive(Debug, PartialEq)]
pub enum Command {
    Diagnose {
        document: u64,
        target: Target,
    },
    ReadYaml {
        document: u64,
        target: Target,
    },
    ReadLogs {
        document: u64,
        containers: Vec<Container>,
        is_previous: bool,
    },
    /// Lists the objects of a type in a namespace; "" for all.
    List {
        document: u64,
        kind: String,
        namespace: String,
    },
    /// Deletes the object, unless it has another uid by now.
    Delete(Subject, String),
    Scale(Subject, u32),
    /// Nobody waits for answers any more.
    StopRequests,
    RunShell(Container),
    Watch(String),
    Quit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connection {
    /// The first lists are being read.
    Reading,
    Live,
    /// Shown is what was known then, in seconds since 1970.
    LostAt(i64),
}

#[derive(Debug)]
pub struct State {
    /// The address of the cluster.
    pub cluster: String,
    pub now: i64,
    pub width: u16,
    height: u16,
    pub tab: Tab,
    tables: [Table; 4],
    /// Which namespace is shown; "" for all.
    pub namespace: String,
    /// Which namespace is watched; "" for all.
    pub watched: String,
    pub namespaces: BTreeSet<String>,
    pub connection: Connection,
    usage: Usage,
    /// Running pods by node.
    pods_on: HashMap<String, usize>,
    pub document: Option<Document>,
    pub chooser: Option<Chooser>,
    /// Keys are typed into the filter.
    pub is_filtering: bool,
    pub message: String,
    /// How many documents were opened.
    documents: u64,
    is_changed: bool,
}

impl State {
    pub fn new(cluster: &str, namespace: &str, (width, height): (u16, u16), now: i64) -> Self {
        Self {
            cluster: cluster.to_owned(),
            now,
            width,
            height,
            tab: Tab::Pods,
            tables: Default::default(),
            namespace: namespace.to_owned(),
            watched: String::new(),
            namespaces: BTreeSet::new(),
            connection: Connection::Reading,
            usage: Usage::new(),
            pods_on: HashMap::new(),
            document: None,
            chooser: None,
            is_filtering: false,
            message: String::new(),
            documents: 0,
            is_changed: true,
        }
    }

    pub fn update(&mut self, input: Input) -> Vec<Command> {
        let mut commands = Vec::new();
        match input {
            Input::Time(now) => return self.tick(now),
            Input::Connection(connection) if connection == self.connection => return commands,
            Input::Connection(connection) => self.connection = connection,
            Input::Key(key) => {
                self.arrange();
                self.message.clear();
                commands = self.press(key);
            }
            Input::Size(width, height) => (self.width, self.height) = (width, height),
            Input::Watching { namespace, unreadable } => {
                self.tables = Default::default();
                self.pods_on.clear();
                self.connection = Connection::Reading;
                if !namespace.is_empty() {
                    self.namespace.clone_from(&namespace);
                }
                self.watched = namespace;
                if !unreadable.is_empty() {
                    self.message = format!("You do not have permission to watch {}", unreadable.join(", "));
                }
            }
            Input::Changes(changes) => changes.into_iter().for_each(|change| self.change(change)),
            Input::Usage(usage) => self.usage = usage,
            Input::Response { document, answer } => self.answer(document, answer),
            Input::Message(message) => self.message = message,
        }
        self.is_changed = true;
        commands
    }

    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// To be called before the view is drawn.
    pub fn prepare(&mut self) {
        self.arrange();
        self.is_changed = false;
    }

    /// Ages grow. That is a change only if it can be seen.
    fn tick(&mut self, now: i64) -> Vec<Command> {
        let before = (!self.is_changed).then(|| self.visible_text());
        self.now = now;
        self.describe();
        self.is_changed = before.is_none_or(|before| before != self.visible_text());
        let Some(document) = &mut self.document else { return Vec::new() };
        let diagnosis = &mut document.diagnosis;
        let is_due = diagnosis.is_outdated && !diagnosis.is_running && now >= diagnosis.asked_at + DIAGNOSIS_INTERVAL;
        match &document.subject {
            Some(subject) if is_due => {
                (diagnosis.is_running, diagnosis.is_outdated, diagnosis.asked_at) = (true, false, now);
                vec![Command::Diagnose { document: document.id, target: subject.target.clone() }]
            }
            _ => Vec::new(),
        }
    }

    fn visible_text(&self) -> Vec<String> {
        let lost = if let Connection::LostAt(_) = self.connection { self.now.to_string() } else { String::new() };
        let shown: Vec<String> = match &self.document {
            Some(document) => document.lines.clone(),
            None => self.visible().flat_map(|(_, row, _)| self.cells(row)).collect(),
        };
        [lost].into_iter().chain(shown).collect()
    }

    fn change(&mut self, Change { key, item }: Change) {
        let is_present = item.is_some();
        let Some(tab) = Tab::of(key.kind) else {
            if is_present {
                self.namespaces.insert(key.name)
            } else {
                self.namespaces.remove(&key.name)
            };
            return;
        };
        if let Some(document) = &mut self.document
            && document.subject.as_ref().is_some_and(|subject| subject.key == key)
        {
            document.diagnosis.is_outdated = true;
        }
        let now = self.now;
        if let Some(node) = item.as_ref().and_then(node_of) {
            *self.pods_on.entry(node.to_owned()).or_default() += 1;
        }
        let table = &mut self.tables[tab as usize];
        let before = match item {
            Some(item) => table.insert(key, Row::new(item, now)),
            None => table.remove(&key),
        };
        if let Some(count) =
            before.as_ref().and_then(|row| node_of(&row.item)).and_then(|node| self.pods_on.get_mut(node))
        {
            *count = count.saturating_sub(1);
        }
    }

    fn answer(&mut self, id: u64, answer: Response) {
        let Some(document) = self.document.as_mut().filter(|document| document.id == id) else { return };
        match answer {
            Response::Lines(lines) => document.add(lines),
            Response::Diagnosis(found) => {
                document.diagnosis.lines = text::lines(&found);
                document.diagnosis.is_running = false;
            }
        }
    }

    fn arrange(&mut self) {
        let height = self.table_height();
        let failing = self.tables[Tab::Pods as usize].failing_pods();
        self.tables[Tab::Workloads as usize].judge_by_pods(&failing);
        for table in &mut self.tables {
            table.arrange(&self.namespace, &self.usage, height);
        }
        self.describe();
    }

    /// Writes the details of an object anew: why it does not work, its events, and its row.
    fn describe(&mut self) {
        let Some(Document { kind: DocumentKind::Details, subject: Some(subject), diagnosis, .. }) = &self.document
        else {
            return;
        };
        let mut lines = Vec::new();
        match diagnosis.lines.as_slice() {
            [] => lines.push("Looking for problems".to_owned()),
            found => lines.extend_from_slice(found),
        }
        let events: Vec<Vec<String>> = self.tables[Tab::Events as usize]
            .latest()
            .filter(|row| row.item.subject().is_some_and(|about| about.key == subject.key))
            .take(EVENTS_MAX)
            .map(|row| self.cells(row))
            .collect();
        if !events.is_empty() {
            lines.extend([String::new(), "Events:".to_owned()]);
        }
        for event in events {
            let [seen, _, reason, _, message] = &event[..] else { continue };
            lines.push(format!("  {seen:<12}{reason}: {message}"));
        }
        let tab = Tab::of(subject.key.kind);
        if let Some((tab, row)) = tab.and_then(|tab| Some((tab, self.row(&subject.key)?))) {
            let cells = self.cells(row);
            let filled = tab.columns().iter().zip(cells).filter(|(_, cell)| !cell.is_empty());
            lines.extend([String::new(), "State:".to_owned()]);
            lines.extend(filled.map(|(column, cell)| format!("  {:<10}{cell}", column.title)));
        }
        if let Some(document) = &mut self.document {
            document.lines = lines.iter().map(|line| text::line(line)).collect();
        }
    }

    pub fn table(&self) -> &Table {
        &self.tables[self.tab as usize]
    }

    pub(super) fn table_mut(&mut self) -> &mut Table {
        &mut self.tables[self.tab as usize]
    }

    pub fn table_of(&self, tab: Tab) -> &Table {
        &self.tables[tab as usize]
    }

    /// The row of an object, on any tab.
    pub fn row(&self, key: &Key) -> Option<&Row> {
        self.tables[Tab::of(key.kind)? as usize].get(key)
    }

    /// The rows on the screen, and whether each is selected.
    pub fn visible(&self) -> impl Iterator<Item = (&Key, &Row, bool)> {
        self.table().visible(self.table_height())
    }

    pub fn cells(&self, row: &Row) -> Vec<String> {
        let key = row.item.key();
        let pods = self.pods_on.get(&key.name).copied().unwrap_or_default();
        let usage = self.usage.get(&(key.namespace, key.name)).cloned();
        row.item.cells(self.now, &Measured { usage, pods, trouble: row.trouble.clone() })
    }

    pub fn table_height(&self) -> usize {
        self.height.saturating_sub(LINES_AROUND_TABLE).into()
    }

    pub fn document_height(&self) -> usize {
        self.height.saturating_sub(LINES_AROUND_DOCUMENT).into()
    }

    /// Opens a document in place of the present one.
    pub(super) fn open(&mut self, kind: DocumentKind, title: String, subject: Option<Subject>) -> &mut Document {
        self.documents += 1;
        self.is_filtering = false;
        self.document.insert(Document::new(self.documents, kind, title, subject))
    }

    /// Shows the pods of one node or workload.
    pub(super) fn show_pods(&mut self, subset: Subset) {
        self.tab = Tab::Pods;
        let table = self.table_mut();
        (table.subset, table.filter) = (Some(subset), String::new());
        self.document = None;
    }

    /// Whether the objects of a namespace, or for "" of all, are here without a new watch.
    pub(super) fn is_watched(&self, namespace: &str) -> bool {
        self.watched.is_empty() || self.watched == namespace
    }

    pub fn namespace_title(&self) -> String {
        if self.namespace.is_empty() { "all namespaces".to_owned() } else { format!("namespace {}", self.namespace) }
    }
}

/// The node on which a pod runs.
fn node_of(item: &Item) -> Option<&str> {
    let Item::Pod(pod) = item else { return None };
    (pod::is_scheduled(pod) && !pod::is_terminal(pod)).then(|| pod::spec(pod).node_name.as_str())
}
