//! Groups tagged records into Helm operations, and selects those that an undo reverts. Pure. See docs/design/0067.

use std::collections::BTreeMap;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::history::Row;
use proto::forestay::api::v1::HelmOperation;

use super::helm_tag::{Role, Tag, release_record};

/// How long before its beginning and after its end a write can belong to an operation.
const MARGIN_MILLIS: i64 = 10 * 60 * 1000;

/// One install, upgrade, rollback or uninstall.
pub struct Operation {
    /// The write to the release record that began it.
    pub begin: Row,
    /// Oldest first.
    pub rows: Vec<Row>,
    pub is_in_effect: bool,
    tag: Tag,
    /// The outcome and its time.
    end: Option<(Role, i64)>,
}

impl Operation {
    pub fn describe(&self) -> HelmOperation {
        let (release, release_revision) = release_record(&self.begin.object).unwrap_or_default();
        HelmOperation {
            namespace: self.begin.object.namespace.clone(),
            release: release.to_owned(),
            action: if self.is_uninstall() { Role::Uninstall } else { self.tag.role }.name().to_owned(),
            release_revision,
            outcome: self.end.map_or("unfinished", |(role, _)| role.name()).to_owned(),
            change: self.begin.revision.unsigned_abs(),
        }
    }

    /// "helm upgrade of release shop (revision 2)"
    pub fn title(&self) -> String {
        let HelmOperation { action, release, release_revision, .. } = self.describe();
        format!("helm {action} of release {release} (revision {release_revision})")
    }

    fn is_uninstall(&self) -> bool {
        matches!(self.tag.role, Role::Uninstall | Role::Purge)
    }

    fn accepts(&self, row: &Row, tag: Tag) -> bool {
        self.tag.user == tag.user && self.end.is_none_or(|(_, time)| row.time - time <= MARGIN_MILLIS)
    }
}

#[derive(Default)]
struct Grouping {
    operations: Vec<Operation>,
    /// The operations that are in effect, oldest first.
    by_release: BTreeMap<u64, Vec<usize>>,
    /// The operations whose release records another client deleted.
    removed: BTreeMap<u64, Vec<usize>>,
    /// The operation that each connection, and each user, last wrote to.
    by_writer: BTreeMap<u64, usize>,
    /// By connection: writes that belong to its next operation.
    waiting: BTreeMap<u64, Vec<Row>>,
    /// By release: the revision that last undid an uninstall. It restores several release records.
    reinstalled: BTreeMap<u64, i64>,
}

impl Grouping {
    fn add(&mut self, row: Row, tag: Tag) {
        let accepting =
            |index: Option<&usize>| index.copied().filter(|index| self.operations[*index].accepts(&row, tag));
        let current = accepting(self.by_release.get(&tag.release).and_then(|all| all.last()));
        // Helm updates the release record just before it creates each hook.
        let of_hook = accepting(self.by_writer.get(&tag.connection))
            .or(accepting(self.by_writer.get(&tag.user)).filter(|index| self.operations[*index].end.is_none()));
        let index = match tag.role {
            Role::Install | Role::Upgrade | Role::Rollback | Role::Uninstall | Role::Purge => {
                Some(self.begin(&row, tag))
            }
            Role::Succeeded | Role::Failed | Role::Member => current,
            Role::Pruned => {
                current.filter(|index| self.operations[*index].is_uninstall() && self.operations[*index].end.is_none())
            }
            Role::Hook => of_hook,
            Role::Unmarked => of_hook.filter(|index| self.operations[*index].end.is_none()),
            Role::Preparation => None,
            Role::Removed | Role::Restored => return self.follow_undo(&row, tag),
        };
        let Some(index) = index else {
            if matches!(tag.role, Role::Pruned | Role::Hook | Role::Preparation) {
                self.waiting.entry(tag.connection).or_default().push(row);
            }
            return;
        };
        self.by_writer.extend([(tag.connection, index), (tag.user, index)]);
        let operation = &mut self.operations[index];
        if matches!(tag.role, Role::Succeeded | Role::Failed) && row.object == operation.begin.object {
            operation.end = Some((tag.role, row.time));
        }
        operation.rows.push(row);
    }

    fn begin(&mut self, row: &Row, tag: Tag) -> usize {
        let waiting = self.waiting.entry(tag.connection).or_default();
        waiting.retain(|early| row.time - early.time <= MARGIN_MILLIS);
        let is_own =
            |early: &mut Row| Tag::parse(&early.tag).is_some_and(|own| [0, tag.release].contains(&own.release));
        let (index, rows) = (self.operations.len(), waiting.extract_if(.., is_own).collect());
        let end = (tag.role == Role::Purge).then_some((Role::Succeeded, row.time));
        self.operations.push(Operation { begin: row.clone(), rows, is_in_effect: false, tag, end });
        self.by_release.entry(tag.release).or_default().push(index);
        index
    }

    /// Deleting a release record undoes the operation that created it. Restoring one undoes that deletion, or an uninstall.
    fn follow_undo(&mut self, row: &Row, tag: Tag) {
        if self.reinstalled.get(&tag.release) == Some(&row.revision) {
            return;
        }
        let (in_effect, removed) =
            (self.by_release.entry(tag.release).or_default(), self.removed.entry(tag.release).or_default());
        let operations = &self.operations;
        // After `--keep-history`, a record with a higher revision belongs to a later operation.
        let removed_it = |last: &mut usize| {
            operations[*last].is_uninstall()
                && release_record(&row.object) <= release_record(&operations[*last].begin.object)
        };
        if tag.role == Role::Restored && in_effect.pop_if(removed_it).is_some() {
            removed.clear();
            self.reinstalled.insert(tag.release, row.revision);
            return;
        }
        let (from, to) = if tag.role == Role::Removed { (in_effect, removed) } else { (removed, in_effect) };
        if let Some(place) = from.iter().rposition(|index| operations[*index].begin.object == row.object) {
            to.push(from.remove(place));
            to.sort_unstable();
        }
    }
}

/// The operations among these rows, oldest first.
pub fn operations(mut rows: Vec<Row>) -> Vec<Operation> {
    rows.sort_by_key(|row| row.revision);
    let mut grouping = Grouping::default();
    for row in rows {
        if let Some(tag) = Tag::parse(&row.tag) {
            grouping.add(row, tag);
        }
    }
    for index in grouping.by_release.values().flatten() {
        grouping.operations[*index].is_in_effect = true;
    }
    grouping.operations
}

/// The rows to revert for an operation and for the later ones that build on it, and warnings for the plan.
///
/// # Errors
/// 409 if the release was uninstalled or installed again since.
pub fn undo(all: &[Operation], wanted: &Operation) -> Result<(Vec<Row>, Vec<String>)> {
    let related = || {
        all.iter().filter(|other| wanted.is_in_effect && other.is_in_effect && other.tag.release == wanted.tag.release)
    };
    let later = Vec::from_iter(related().filter(|other| other.begin.revision > wanted.begin.revision));
    if let Some(obstacle) = later.iter().find(|other| wanted.is_uninstall() || other.is_uninstall()) {
        let message =
            format!("a {} followed this change: undo change {} first", obstacle.title(), obstacle.begin.revision);
        return Err(StatusError::new(409, "Conflict", message));
    }
    let mut warnings =
        Vec::from_iter(later.iter().map(|other| format!("this also undoes the later {}", other.title())));
    if wanted.tag.role == Role::Install {
        warnings.push(format!("this uninstalls release {}", wanted.describe().release));
    }
    let last = later.last().copied().unwrap_or(wanted);
    if last.end.is_none() {
        warnings.push(format!("the {} has not finished: if Helm is still running, stop it first", last.title()));
    }
    let previous = related().rfind(|other| other.begin.revision < wanted.begin.revision);
    if let Some(failed) = previous.filter(|other| matches!(other.end, Some((Role::Failed, _)))) {
        warnings.push(format!(
            "this rolls back to the {}, which failed: to revert that operation too, undo change {}",
            failed.title(),
            failed.begin.revision
        ));
    }
    let is_hook_run = |row: &Row| {
        (row.object.is("batch", "jobs") || row.object.is("", "pods"))
            && Tag::parse(&row.tag).is_some_and(|tag| tag.role == Role::Hook)
    };
    let (hooks, rows): (Vec<Row>, Vec<Row>) =
        [wanted].into_iter().chain(later).flat_map(|operation| operation.rows.iter().cloned()).partition(is_hook_run);
    if !hooks.is_empty() {
        warnings.push(
            "the effects of Helm hooks, such as database migrations, are not reverted, and no hooks will run"
                .to_owned(),
        );
    }
    Ok((rows, warnings))
}

#[cfg(test)]
mod tests {
    use apiserver_storage::history::ObjectKey;

    use super::*;

    /// Each word is `ROLE.RELEASE.USER.CONNECTION:REVISION_OF_THE_RELEASE`.
    fn grouped(writes: &str) -> Vec<Operation> {
        let rows = writes.split_whitespace().zip(1..).map(|(write, revision)| {
            let (tag, version) = write.split_once(':').unwrap_or((write, "0"));
            let object = ObjectKey::new("shop", "", "secrets", &format!("sh.helm.release.v1.web.v{version}"));
            Row { object, revision, tag: format!("helm.{tag}"), ..Row::default() }
        });
        operations(rows.collect())
    }

    fn members(writes: &str) -> Vec<Vec<i64>> {
        grouped(writes).iter().map(|operation| operation.rows.iter().map(|row| row.revision).collect()).collect()
    }

    #[test]
    fn concurrent_releases_keep_their_own_hooks() {
        let writes = "preparation.0.f.1 pruned.b.f.2 upgrade.b.f.2 install.a.f.1 hook.0.f.2 hook.0.f.1 member.b.f.2";
        assert_eq!(members(writes), [vec![2, 3, 5, 7], vec![1, 4, 6]]);
    }

    #[test]
    fn unmarked_deletion_belongs_only_to_a_running_operation_of_its_user() {
        let during = "uninstall.a.f.1 unmarked.0.f.1 unmarked.0.e.2 succeeded.a.f.1";
        assert_eq!(members(&format!("{during} unmarked.0.f.1 install.a.f.1")), [vec![1, 2, 4], vec![6]]);
    }

    #[test]
    fn operation_survives_a_reconnect_and_excludes_other_users() {
        assert_eq!(members("upgrade.a.f.1 member.a.e.2 hook.0.e.2 hook.0.f.3 succeeded.a.f.3"), [[1, 4, 5]]);
    }

    #[test]
    fn restoring_a_reinstall_leaves_the_uninstall_in_effect() {
        let writes = "install.a.f.1:1 uninstall.a.f.2:1 install.a.f.3:2 removed.a.f.4:2 restored.a.f.4:2";
        assert_eq!(Vec::from_iter(grouped(writes).iter().map(|one| one.is_in_effect)), [true; 3]);
    }

    #[test]
    fn undone_operations_are_not_in_effect() {
        let mut writes = "install.a.f.1:1 upgrade.a.f.2:2".to_owned();
        for (next, expected) in [
            ("removed.a.f.3:2", &[true, false][..]),
            ("restored.a.f.3:2", &[true, true]),
            ("uninstall.a.f.4:2 install.a.f.5:1 removed.a.f.3:1", &[true, true, true, false]),
            ("restored.a.f.3:1 restored.a.f.3:2", &[true, true, false, false]),
        ] {
            writes = format!("{writes} {next}");
            assert_eq!(Vec::from_iter(grouped(&writes).iter().map(|one| one.is_in_effect)), expected, "{next}");
        }
    }
}
