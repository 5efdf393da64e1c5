//! Query parameters of requests: options of lists, watches and writes.

use apiserver_request::{
    Causes, FieldValidation, ListOptions, Selection, WriteOptions,
    options::{dry_run_causes, invalid_options},
    status_error::{Result, StatusError},
};
use axum::extract;
use http::Uri;
use proto::k8s::meta::v1::{DeleteOptions, Preconditions};

const MATCH: &str = "resourceVersionMatch";

/// The parameters in their order; some may be repeated.
#[derive(Debug, Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// # Errors
    /// 400 for a malformed query string.
    pub fn of(uri: &Uri) -> Result<Self> {
        let pairs = extract::Query::<Vec<(String, String)>>::try_from_uri(uri);
        pairs
            .map(|extract::Query(pairs)| Self(pairs))
            .map_err(|error| StatusError::bad_request(format!("cannot parse the query string: {error}")))
    }

    /// The first value of a parameter; `None` if it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.first(name).filter(|value| !value.is_empty())
    }

    fn first(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn text(&self, name: &str) -> String {
        self.get(name).unwrap_or_default().to_owned()
    }

    /// A boolean parameter: true unless its value is 0 or false. Follows `Convert_Slice_string_To_bool`.
    pub fn boolean(&self, name: &str) -> Option<bool> {
        self.first(name).map(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
    }

    /// # Errors
    /// 400 unless the value is an integer.
    pub fn number(&self, name: &str) -> Result<Option<i64>> {
        self.first(name).map(|value| value.parse().map_err(|_| unparsable(name, value, "a whole number"))).transpose()
    }

    /// # Errors
    /// 400 unless `resourceVersion` is a revision.
    pub fn revision(&self) -> Result<Option<u64>> {
        let name = "resourceVersion";
        let parse = |text: &str| text.parse().map_err(|_| unparsable(name, text, "a revision issued by this cluster"));
        self.get(name).map(parse).transpose()
    }

    pub fn selection(&self) -> Selection {
        Selection { labels: self.text("labelSelector"), fields: self.text("fieldSelector") }
    }

    /// `dryRun`, `fieldManager` and `fieldValidation` of a write. `kind` is that of its options, and `causes` has what else is
    /// wrong with them. Follows `ValidateCreateOptions`.
    ///
    /// # Errors
    /// 422.
    pub fn write_options(&self, kind: &str, mut causes: Causes) -> Result<WriteOptions> {
        let stages = self.dry_run();
        let mut options = WriteOptions {
            dry_run: !stages.is_empty(),
            field_manager: self.text("fieldManager"),
            is_rest: true,
            ..WriteOptions::default()
        };
        options.field_manager_causes(&mut causes);
        dry_run_causes(&stages, &mut causes);
        match self.get("fieldValidation") {
            None | Some("Warn") => {}
            Some("Ignore") => options.field_validation = FieldValidation::Ignore,
            Some("Strict") => options.field_validation = FieldValidation::Strict,
            Some(other) => causes.not_supported("fieldValidation", other, &["", "Ignore", "Strict", "Warn"]),
        }
        if causes.is_empty() { Ok(options) } else { Err(invalid_options(kind, causes)) }
    }

    /// The options of a delete request without a body.
    ///
    /// # Errors
    /// 400 for an invalid value.
    pub fn delete_options(&self, is_collection: bool) -> Result<DeleteOptions> {
        let owned = |name: &str| self.get(name).map(str::to_owned);
        // For a collection, `resourceVersion` is an option of its list.
        let precondition = |name: &str| {
            owned(&format!("preconditions.{name}")).or_else(|| owned(name).filter(|_| !is_collection || name == "uid"))
        };
        let (uid, resource_version) = (precondition("uid"), precondition("resourceVersion"));
        let has_preconditions = uid.is_some() || resource_version.is_some();
        Ok(DeleteOptions {
            grace_period_seconds: self.number("gracePeriodSeconds")?,
            orphan_dependents: self.boolean("orphanDependents"),
            propagation_policy: self.first("propagationPolicy").map(str::to_owned),
            dry_run: self.dry_run(),
            preconditions: has_preconditions.then_some(Preconditions { uid, resource_version }),
            ignore_store_read_error_with_cluster_breaking_potential: self
                .boolean("ignoreStoreReadErrorWithClusterBreakingPotential"),
        })
    }

    pub fn dry_run(&self) -> Vec<String> {
        self.all("dryRun").map(str::to_owned).collect()
    }
}

fn unparsable(name: &str, value: &str, expected: &str) -> StatusError {
    StatusError::bad_request(format!("invalid value {value:?} for query parameter {name}: must be {expected}"))
}

/// The options of a GET request for a collection.
#[derive(Debug)]
pub enum ListOrWatch {
    List(ListOptions),
    Watch(Watch),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    pub selection: Selection,
    /// The revision after which the watch starts; 0 starts with the current objects.
    pub from: u64,
    pub initial: InitialEvents,
    pub bookmarks: bool,
    pub timeout_seconds: Option<u64>,
}

/// What a watch from revision 0 does with the current objects (KEP-3157).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialEvents {
    /// Sends each as ADDED.
    Sent,
    /// Sends each as ADDED, then an annotated bookmark (`sendInitialEvents=true`).
    SentWithBookmark,
    Skipped,
}

/// Reads the options of a list or watch.
///
/// # Errors
/// 400 for an invalid value; 422 for conflicting options.
pub fn list_or_watch(query: &Query, is_watch: bool) -> Result<ListOrWatch> {
    if !is_watch && query.boolean("watch") != Some(true) {
        return list(query).map(ListOrWatch::List);
    }
    query.number("limit")?;
    let timeout_seconds = query.number("timeoutSeconds")?;
    check_list_options(query, true)?;
    let bookmarks = query.boolean("allowWatchBookmarks").unwrap_or_default();
    // Follows `SetListOptionsDefaults`: a watch without a revision asks for the initial events.
    let revision = query.revision()?.unwrap_or_default();
    let (from, initial) = match query.boolean("sendInitialEvents").unwrap_or(revision == 0) {
        // The current objects are read from the store, so they are not older than any revision that a client knows.
        true if bookmarks => (0, InitialEvents::SentWithBookmark),
        true => (0, InitialEvents::Sent),
        false if revision == 0 => (0, InitialEvents::Skipped),
        false => (revision, InitialEvents::Sent),
    };
    let timeout_seconds = timeout_seconds.filter(|seconds| *seconds != 0).map(|seconds| seconds.max(0).unsigned_abs());
    Ok(ListOrWatch::Watch(Watch { selection: query.selection(), from, initial, bookmarks, timeout_seconds }))
}

/// Reads the options of a list, or of the deletion of a collection.
///
/// # Errors
/// As [`list_or_watch`].
pub fn list(query: &Query) -> Result<ListOptions> {
    let limit = query.number("limit")?.unwrap_or_default().max(0);
    query.number("timeoutSeconds")?;
    check_list_options(query, false)?;
    let (revision, continue_) = (query.revision()?.unwrap_or_default(), query.text("continue"));
    if !continue_.is_empty() && revision != 0 {
        return Err(StatusError::bad_request("specifying resource version is not allowed when using continue"));
    }
    // With a limit, the default of resourceVersionMatch is Exact.
    let exact = query.get(MATCH).map_or(limit > 0 && revision > 0, |matching| matching == "Exact");
    Ok(ListOptions { selection: query.selection(), limit, continue_, revision, exact })
}

/// Follows `ValidateListOptions`.
fn check_list_options(query: &Query, is_watch: bool) -> Result<()> {
    if let Some(selector) = query.get("labelSelector").filter(|selector| has_empty_requirement(selector)) {
        return Err(unparsable("labelSelector", selector, "a comma-separated list of requirements"));
    }
    let (matching, revision) = (query.get(MATCH), query.get("resourceVersion"));
    let names_initial_events = query.boolean("sendInitialEvents").is_some();
    let mut causes = Causes::default();
    if is_watch && names_initial_events && matching != Some("NotOlderThan") {
        causes.forbidden(MATCH, "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
    }
    if let Some(matching) = matching {
        if is_watch && !names_initial_events {
            causes.forbidden(MATCH, "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided");
        }
        if !is_watch && revision.is_none() {
            causes.forbidden(MATCH, "resourceVersionMatch is forbidden unless resourceVersion is provided");
        }
        if query.get("continue").is_some() {
            causes.forbidden(MATCH, "resourceVersionMatch is forbidden when continue is provided");
        }
        causes.one_of(MATCH, matching, if is_watch { &["NotOlderThan"] } else { &["Exact", "NotOlderThan", ""] });
        if !is_watch && (matching, revision) == ("Exact", Some("0")) {
            causes.forbidden(MATCH, r#"resourceVersionMatch "exact" is forbidden for resourceVersion "0""#);
        }
    }
    if !is_watch && names_initial_events {
        causes.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list");
    }
    if causes.is_empty() { Ok(()) } else { Err(invalid_options("ListOptions", causes)) }
}

/// Whether a comma has no requirement before or behind it, as after a variable that is not set. Values in parentheses may be
/// empty.
fn has_empty_requirement(selector: &str) -> bool {
    let mut is_in_values = false;
    let requirements = selector.split(|c| {
        is_in_values = c == '(' || (is_in_values && c != ')');
        c == ',' && !is_in_values
    });
    let blanks: Vec<bool> = requirements.map(|requirement| requirement.trim().is_empty()).collect();
    blanks.len() > 1 && blanks.contains(&true)
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn query(text: &str) -> Query {
        Query::of(&format!("/api/v1/pods?{text}").parse().unwrap()).unwrap()
    }

    fn check(text: &str, expected: Expect) {
        let shown = match list_or_watch(&query(text), false) {
            Ok(ListOrWatch::List(list)) => {
                format!(
                    "list limit {} revision {} exact {} continue {:?}",
                    list.limit, list.revision, list.exact, list.continue_
                )
            }
            Ok(ListOrWatch::Watch(watch)) => {
                let Watch { from, initial, bookmarks, timeout_seconds, .. } = watch;
                format!("watch from {from} initial {initial:?} bookmarks {bookmarks} timeout {timeout_seconds:?}")
            }
            Err(error) => format!("{} {}", error.code(), error.message()),
        };
        expected.assert_eq(&shown);
    }

    #[test]
    fn lists_have_a_revision_and_a_match() {
        check("", expect![[r#"list limit 0 revision 0 exact false continue """#]]);
        check("limit=500", expect![[r#"list limit 500 revision 0 exact false continue """#]]);
        check("resourceVersion=7", expect![[r#"list limit 0 revision 7 exact false continue """#]]);
        check("resourceVersion=7&limit=2", expect![[r#"list limit 2 revision 7 exact true continue """#]]);
        check(
            "resourceVersion=7&limit=2&resourceVersionMatch=NotOlderThan",
            expect![[r#"list limit 2 revision 7 exact false continue """#]],
        );
        check("limit=2&continue=abc%3D", expect![[r#"list limit 2 revision 0 exact false continue "abc=""#]]);
    }

    #[test]
    fn a_watch_starts_with_the_current_objects_or_after_a_revision() {
        check("watch=true", expect!["watch from 0 initial Sent bookmarks false timeout None"]);
        check(
            "watch=1&resourceVersion=9&allowWatchBookmarks=true&timeoutSeconds=300",
            expect!["watch from 9 initial Sent bookmarks true timeout Some(300)"],
        );
        check(
            "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&resourceVersion=9&allowWatchBookmarks=true",
            expect!["watch from 0 initial SentWithBookmark bookmarks true timeout None"],
        );
        check(
            "watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan",
            expect!["watch from 0 initial Skipped bookmarks false timeout None"],
        );
    }

    #[test]
    fn errors_name_the_invalid_value() {
        check("limit=many", expect![[r#"400 invalid value "many" for query parameter limit: must be a whole number"#]]);
        check(
            "resourceVersion=x",
            expect![[
                r#"400 invalid value "x" for query parameter resourceVersion: must be a revision issued by this cluster"#
            ]],
        );
    }
}
