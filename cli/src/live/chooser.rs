//! [`Chooser`]: a list from which one entry is taken, by typing a part of it. Pure.

use proto::forestay::node::v1::Container;

use super::item::Subject;

/// What is chosen.
#[derive(Clone, Debug, PartialEq)]
pub enum Choice {
    /// "" for all.
    Namespace(String),
    /// A container, for a shell.
    Container(Container),
    /// The object with this uid is deleted.
    Deletion(Subject, String),
    Replicas(Subject, u32),
    /// A type, as `stay get` takes it.
    Kind(String),
}

/// What a text means that matches no option.
#[derive(Debug)]
pub enum Typed {
    Nothing,
    /// Who may not list namespaces types the whole name.
    Namespace,
    Replicas(Box<Subject>),
    /// Only "yes" means it.
    Deletion(Box<Subject>, String),
    Kind,
}

#[derive(Debug)]
pub struct Chooser {
    pub title: String,
    /// Each with its text.
    options: Vec<(String, Choice)>,
    pub typed: String,
    position: usize,
    other: Typed,
}

impl Chooser {
    pub fn new(title: impl Into<String>, options: Vec<(String, Choice)>, other: Typed) -> Self {
        Self { title: title.into(), options, typed: String::new(), position: 0, other }
    }

    fn matching(&self) -> impl Iterator<Item = &(String, Choice)> {
        let typed = self.typed.to_lowercase();
        self.options.iter().filter(move |(text, _)| text.to_lowercase().contains(&typed))
    }

    pub fn type_text(&mut self, change: impl FnOnce(&mut String)) {
        change(&mut self.typed);
        self.position = 0;
    }

    pub fn move_by(&mut self, rows: isize) {
        self.position = self.position.saturating_add_signed(rows).min(self.matching().count().saturating_sub(1));
    }

    pub fn chosen(&self) -> Option<Choice> {
        let selected = self.matching().nth(self.position).map(|(_, choice)| choice.clone());
        selected.or_else(|| match &self.other {
            _ if self.typed.is_empty() => None,
            Typed::Nothing => None,
            Typed::Namespace => Some(Choice::Namespace(self.typed.clone())),
            Typed::Replicas(subject) => Some(Choice::Replicas(*subject.clone(), self.typed.parse().ok()?)),
            Typed::Deletion(subject, uid) => {
                (self.typed == "yes").then(|| Choice::Deletion(*subject.clone(), uid.clone()))
            }
            Typed::Kind => Some(Choice::Kind(self.typed.clone())),
        })
    }

    /// The options on the screen, and whether each is selected.
    pub fn visible(&self, height: usize) -> impl Iterator<Item = (&str, bool)> {
        let top = (self.position + 1).saturating_sub(height);
        let options = self.matching().enumerate().skip(top).take(height);
        options.map(|(at, (text, _))| (text.as_str(), at == self.position))
    }
}
