//! What is told about a request besides its answer: warnings for the user, and annotations for the audit log.
//!
//! The middleware adds them to the answer, also to a refusal.

use parking_lot::Mutex;

/// Characters of all warnings of a request: clients limit the size of headers.
const WARNING_CHARS_MAX: usize = 4 << 10;
/// Characters of each warning, if all together have more.
const SHORT_WARNING_CHARS: usize = 256;

/// The notes of one request. Webhooks that run at the same time share them.
#[derive(Debug, Default)]
pub struct Notes {
    warnings: Mutex<Vec<String>>,
    annotations: Mutex<Vec<Annotation>>,
    part: Mutex<usize>,
}

/// An annotation of the audit event.
#[derive(Debug, PartialEq)]
pub struct Annotation {
    /// Which write of a transaction it is about; 0 in other requests.
    pub part: usize,
    pub key: String,
    pub value: String,
    /// It shows parts of the object: the audit log has it at the level Request and above.
    pub shows_object: bool,
}

impl Notes {
    /// Warns the user. Equal warnings are shown once.
    pub fn warn(&self, text: impl Into<String>) {
        let (text, mut warnings) = (text.into(), self.warnings.lock());
        if !text.is_empty() && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    pub fn warn_all(&self, texts: Vec<String>) {
        texts.into_iter().for_each(|text| self.warn(text));
    }

    pub fn has_warnings_of(&self, other: &Self) -> bool {
        let expected = other.warnings.lock().clone();
        expected.iter().all(|text| self.warnings.lock().contains(text))
    }

    /// Adds an annotation to the audit event of the request. The first value of a key stays.
    pub fn annotate(&self, key: impl Into<String>, value: impl Into<String>) {
        self.push(Annotation { part: *self.part.lock(), key: key.into(), value: value.into(), shows_object: false });
    }

    /// As [`Self::annotate`], for a value that shows parts of the object.
    pub fn annotate_object(&self, key: impl Into<String>, value: impl Into<String>) {
        self.push(Annotation { part: *self.part.lock(), key: key.into(), value: value.into(), shows_object: true });
    }

    /// The following annotations are about this write of a transaction.
    pub fn turn_to(&self, part: usize) {
        *self.part.lock() = part;
    }

    fn push(&self, annotation: Annotation) {
        let mut annotations = self.annotations.lock();
        if annotations.iter().all(|known| (known.part, &known.key) != (annotation.part, &annotation.key)) {
            annotations.push(annotation);
        }
    }

    pub fn take_annotations(&self) -> Vec<Annotation> {
        std::mem::take(&mut *self.annotations.lock())
    }

    /// The warnings as they are sent: cut, if they are too long for headers.
    pub fn take_warnings(&self) -> Vec<String> {
        let warnings = std::mem::take(&mut *self.warnings.lock());
        let size = |text: &String| text.chars().count();
        if warnings.iter().map(size).sum::<usize>() <= WARNING_CHARS_MAX {
            return warnings;
        }
        let short = |text: &String| text.chars().take(SHORT_WARNING_CHARS).collect::<String>();
        warnings.iter().take(WARNING_CHARS_MAX / SHORT_WARNING_CHARS).map(short).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_kept_once() {
        let notes = Notes::default();
        notes.warn("a");
        notes.warn("a");
        notes.warn("");
        notes.annotate("k", "first");
        notes.annotate_object("k", "second");
        assert_eq!(notes.take_warnings(), ["a"]);
        assert_eq!(
            notes.take_annotations(),
            [Annotation { part: 0, key: "k".into(), value: "first".into(), shows_object: false }]
        );
    }

    #[test]
    fn long_warnings_are_cut_if_together_they_are_too_long_for_headers() {
        let sizes = |warnings: Vec<String>| {
            let notes = Notes::default();
            notes.warn_all(warnings);
            notes.take_warnings().iter().map(String::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(vec!["a".repeat(4000), "b".repeat(96)]), [4000, 96]);
        assert_eq!(sizes(vec!["a".repeat(4000), "b".repeat(97)]), [256, 97]);
        assert_eq!(sizes((0..40).map(|at| format!("{at:0300}")).collect()), [256; 16]);
    }
}
