//! Defaults and validation of the options of writes.

use std::borrow::Cow;

use objects::unicode::is_printable;

use crate::{
    Causes, WriteOptions,
    status_error::{Result, StatusError},
};

/// The longest name of a field manager, in bytes.
const MANAGER_BYTES_MAX: usize = 128;

impl WriteOptions {
    /// The name that managedFields records: `fieldManager` or, without one, the client program's.
    pub fn manager(&self) -> Cow<'_, str> {
        if !self.field_manager.is_empty() {
            return Cow::Borrowed(&self.field_manager);
        }
        let program = self.user_agent.split('/').next().unwrap_or_default();
        if (1..=MANAGER_BYTES_MAX).contains(&program.len()) && program.chars().all(is_printable) {
            return Cow::Borrowed(program);
        }
        let mut name = String::new();
        for c in program.chars().filter(|c| is_printable(*c)) {
            if name.len() + c.len_utf8() > MANAGER_BYTES_MAX {
                break;
            }
            name.push(c);
        }
        if name.is_empty() { Cow::Borrowed("unknown") } else { Cow::Owned(name) }
    }

    /// Checks `fieldManager`; `kind` is that of the request's options.
    ///
    /// # Errors
    /// 422.
    pub fn check_field_manager(&self, kind: &str) -> Result<()> {
        let mut causes = Causes::default();
        self.field_manager_causes(&mut causes);
        if causes.is_empty() { Ok(()) } else { Err(invalid_options(kind, causes)) }
    }

    pub fn field_manager_causes(&self, causes: &mut Causes) {
        let name = &self.field_manager;
        if name.len() > MANAGER_BYTES_MAX {
            causes.too_long("fieldManager", MANAGER_BYTES_MAX);
        }
        if let Some((at, c)) = name.char_indices().find(|(_, c)| !is_printable(*c)) {
            let detail = format!("invalid character U+{:04X} (at position {at})", u32::from(c));
            causes.invalid("fieldManager", name, detail);
        }
    }
}

/// Follows `ValidateDryRun`.
pub fn dry_run_causes(stages: &[String], causes: &mut Causes) {
    if stages.iter().any(|stage| stage != "All") {
        causes.not_supported_json("dryRun", serde_json::json!(stages), &["All"]);
    }
}

pub fn invalid_options(kind: &str, causes: Causes) -> StatusError {
    StatusError::invalid_kind("meta.k8s.io", kind, "", causes.into_causes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kubernetes applies Go's `unicode.IsPrint` to both.
    #[test]
    fn unprintable_characters_are_rejected_in_managers_and_dropped_from_user_agents() {
        for character in ['\t', '\u{61c}', '\u{e000}', '\u{e0001}'] {
            let name = format!("u\u{308}{character}x");
            let from_agent = WriteOptions { user_agent: format!("{name}/1.0"), ..WriteOptions::default() };
            assert_eq!(from_agent.manager(), "u\u{308}x");
            let named = WriteOptions { field_manager: name, ..WriteOptions::default() };
            assert!(named.check_field_manager("CreateOptions").is_err(), "{character:?}");
        }
    }
}
