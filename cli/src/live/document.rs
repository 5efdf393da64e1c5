//! [`Document`]: text that fills the screen: details, logs, YAML, help. Pure.

use super::{item::Subject, text::wrap};

/// Lines of a log that are kept.
const LINES_MAX: usize = 10_000;
/// How many are dropped at a time.
const LINES_DROPPED: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentKind {
    Details,
    Yaml,
    Logs {
        is_previous: bool,
    },
    /// The objects of any kind, as they were when it was opened.
    List,
    Help,
}

#[derive(Debug)]
pub struct Document {
    /// Answers to requests of an earlier document have another one.
    pub id: u64,
    pub kind: DocumentKind,
    pub title: String,
    pub subject: Option<Subject>,
    pub lines: Vec<String>,
    pub filter: String,
    /// The first line on the screen, of those that match the filter.
    top: usize,
    /// The last lines are shown, as they come.
    pub is_following: bool,
    pub diagnosis: Diagnosis,
}

/// Why the subject does not work, asked again when it has changed.
#[derive(Debug, Default)]
pub struct Diagnosis {
    pub lines: Vec<String>,
    pub asked_at: i64,
    pub is_running: bool,
    pub is_outdated: bool,
}

impl Document {
    pub fn new(id: u64, kind: DocumentKind, title: String, subject: Option<Subject>) -> Self {
        let is_following = matches!(kind, DocumentKind::Logs { .. });
        let (lines, filter, diagnosis) = Default::default();
        Self { id, kind, title, subject, lines, filter, top: 0, is_following, diagnosis }
    }

    pub fn add(&mut self, lines: Vec<String>) {
        self.lines.extend(lines);
        if self.lines.len() > LINES_MAX {
            let dropped = self.lines.len() - LINES_MAX + LINES_DROPPED;
            self.lines.drain(..dropped);
            self.top = self.top.saturating_sub(dropped);
        }
    }

    fn matching(&self) -> Vec<&str> {
        let filter = self.filter.to_lowercase();
        let lines = self.lines.iter().map(String::as_str);
        lines.filter(|line| filter.is_empty() || line.to_lowercase().contains(&filter)).collect()
    }

    /// The first of the last lines that fill the screen.
    fn last_top(lines: &[&str], width: usize, height: usize) -> usize {
        let mut used = 0;
        let fitting = lines.iter().rev().take_while(|line| {
            used += wrap(line, width).len();
            used <= height
        });
        // A line that is higher than the screen is shown from its start.
        lines.len() - fitting.count().max(usize::from(!lines.is_empty()))
    }

    /// What is on the screen: parts of lines, each with its whole line.
    pub fn visible(&self, width: usize, height: usize) -> Vec<(&str, &str)> {
        let lines = self.matching();
        let top = if self.is_following { usize::MAX } else { self.top };
        let top = top.min(Self::last_top(&lines, width, height));
        let parts =
            lines.into_iter().skip(top).flat_map(|line| wrap(line, width).into_iter().map(move |part| (line, part)));
        parts.take(height).collect()
    }

    /// Scrolls. At the end of a log, new lines are followed.
    pub fn move_by(&mut self, rows: isize, width: usize, height: usize) {
        let lines = self.matching();
        let last = Self::last_top(&lines, width, height);
        let top = if self.is_following { last } else { self.top.min(last) };
        let top = top.saturating_add_signed(rows).min(last);
        self.is_following = top == last && matches!(self.kind, DocumentKind::Logs { .. }) && rows > 0;
        self.top = top;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_followed_until_somebody_scrolls_up() {
        let mut log = Document::new(1, DocumentKind::Logs { is_previous: false }, String::new(), None);
        let numbered = |numbers: std::ops::Range<usize>| numbers.map(|number| format!("line {number}")).collect();
        let first = |log: &Document| log.visible(20, 3)[0].0.to_owned();
        log.add(numbered(0..10));
        assert_eq!(first(&log), "line 7");
        log.move_by(-2, 20, 3);
        log.add(numbered(10..20));
        assert_eq!(first(&log), "line 5");
        log.move_by(isize::MAX, 20, 3);
        log.add(numbered(20..30));
        assert_eq!(first(&log), "line 27");
        log.filter = "LINE 1".into();
        assert_eq!(first(&log), "line 17");
    }

    #[test]
    fn a_long_log_keeps_its_end() {
        let mut log = Document::new(1, DocumentKind::Logs { is_previous: false }, String::new(), None);
        for number in 0..=LINES_MAX {
            log.add(vec![format!("line {number}")]);
        }
        assert_eq!(log.lines.len(), LINES_MAX - LINES_DROPPED);
        assert_eq!(log.lines.last().unwrap(), &format!("line {LINES_MAX}"));
    }

    #[test]
    fn a_line_that_is_higher_than_the_screen_is_shown_from_its_start() {
        let mut text = Document::new(1, DocumentKind::Yaml, String::new(), None);
        text.add(vec!["abcdefghij".into()]);
        assert_eq!(text.visible(2, 3), [("abcdefghij", "ab"), ("abcdefghij", "cd"), ("abcdefghij", "ef")]);
    }
}
