//! What admission tells about a request besides its answer: warnings for the user, and annotations for the audit log.
//!
//! The middleware gives every request a place for them, and adds them to the answer, also to a refusal.

use std::cell::RefCell;

tokio::task_local! {
    static NOTES: RefCell<Notes>;
}

/// Characters of all warnings of a request: clients limit the size of headers.
const WARNING_CHARS_MAX: usize = 4 << 10;
/// Characters of each warning, if all together have more.
const SHORT_WARNING_CHARS: usize = 256;

/// The notes of one request.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Notes {
    pub warnings: Vec<String>,
    pub annotations: Vec<Annotation>,
}

/// An annotation of the audit event.
#[derive(Debug, PartialEq)]
pub(crate) struct Annotation {
    pub key: String,
    pub value: String,
    /// It shows parts of the object: the audit log has it at the level Request and above.
    pub shows_object: bool,
}

/// Runs a request, and returns its notes beside its result.
pub(crate) async fn collect<T>(request: impl Future<Output = T>) -> (T, Notes) {
    NOTES
        .scope(RefCell::default(), async {
            let result = request.await;
            (result, NOTES.with(RefCell::take))
        })
        .await
}

/// Warns the user. Equal warnings are shown once.
pub(crate) fn warn(text: impl Into<String>) {
    let text = text.into();
    // Requests of the server itself have no user.
    let _ = NOTES.try_with(|notes| {
        let warnings = &mut notes.borrow_mut().warnings;
        if !text.is_empty() && !warnings.contains(&text) {
            warnings.push(text);
        }
    });
}

/// Adds an annotation to the audit event of the request. The first value of a key stays.
pub(crate) fn annotate(key: impl Into<String>, value: impl Into<String>) {
    push(Annotation { key: key.into(), value: value.into(), shows_object: false });
}

/// As [`annotate`], for a value that shows parts of the object.
pub(crate) fn annotate_object(key: impl Into<String>, value: impl Into<String>) {
    push(Annotation { key: key.into(), value: value.into(), shows_object: true });
}

fn push(annotation: Annotation) {
    let _ = NOTES.try_with(|notes| {
        let annotations = &mut notes.borrow_mut().annotations;
        if annotations.iter().all(|known| known.key != annotation.key) {
            annotations.push(annotation);
        }
    });
}

impl Notes {
    /// The warnings as they are sent: cut, if they are too long for headers.
    pub fn sent_warnings(self) -> Vec<String> {
        let size = |text: &String| text.chars().count();
        if self.warnings.iter().map(size).sum::<usize>() <= WARNING_CHARS_MAX {
            return self.warnings;
        }
        let short = |text: &String| text.chars().take(SHORT_WARNING_CHARS).collect::<String>();
        self.warnings.iter().take(WARNING_CHARS_MAX / SHORT_WARNING_CHARS).map(short).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_collects_its_own_notes() {
        warn("outside of a request");
        let ((), notes) = collect(async {
            warn("a");
            warn("a");
            warn("");
            annotate("k", "first");
            annotate_object("k", "second");
        })
        .await;
        let annotation = Annotation { key: "k".into(), value: "first".into(), shows_object: false };
        assert_eq!(notes, Notes { warnings: vec!["a".into()], annotations: vec![annotation] });
    }

    #[test]
    fn long_warnings_are_cut_if_together_they_are_too_long_for_headers() {
        let sizes = |warnings: Vec<String>| {
            let notes = Notes { warnings, ..Notes::default() };
            notes.sent_warnings().iter().map(String::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(vec!["a".repeat(4000), "b".repeat(96)]), [4000, 96]);
        assert_eq!(sizes(vec!["a".repeat(4000), "b".repeat(97)]), [256, 97]);
        assert_eq!(sizes((0..40).map(|at| format!("{at:0300}")).collect()), [256; 16]);
    }
}
