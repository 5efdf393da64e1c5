//! The specs that cannot run or are known to fail, each with its reason: `known.tsv`.

const GAP: &str = " ... ";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It needs what the cluster of a run does not have, and is left out.
    CannotRun,
    /// It needs something that not every machine has, and is left out if `--without` names that.
    Needs(&'static str),
    /// It runs, and counts as failed.
    Fails,
}

#[derive(Clone, Copy)]
pub struct Known {
    pub kind: Kind,
    /// The row is about each spec that has this in its name. [`GAP`] in it stands for any text.
    pub text: &'static str,
    pub reason: &'static str,
}

impl Known {
    fn is_about(&self, name: &str) -> bool {
        self.text.split(GAP).try_fold(name, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    }

    /// A regular expression of Go for the same names.
    pub fn expression(&self) -> String {
        format!(r"\Q{}\E", self.text.replace(GAP, r"\E.*\Q"))
    }

    fn of_line(line: &'static str) -> Option<Self> {
        let [kind, text, reason] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
        let kind = match kind {
            "cannot-run" => Kind::CannotRun,
            "fails" => Kind::Fails,
            _ => Kind::Needs(kind.strip_prefix("needs:")?),
        };
        (!text.is_empty() && !reason.is_empty()).then_some(Self { kind, text, reason })
    }
}

pub fn all() -> Vec<Known> {
    let form = "`cannot-run`, `needs:WORD` or `fails`, a part of a name and a reason, with tabs between";
    let read = |line| Known::of_line(line).unwrap_or_else(|| panic!("known.tsv: {line:?} is not {form}"));
    include_str!("known.tsv").lines().skip(1).map(read).collect()
}

/// The first row about the spec of this name.
pub fn find(known: &[Known], name: &str) -> Option<Known> {
    known.iter().find(|known| known.is_about(name)).copied()
}

/// Why the spec of this name is listed, if it is.
pub fn reason(known: &[Known], name: &str) -> Option<&'static str> {
    find(known, name).map(|known| known.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_stands_for_any_text() {
        let known = Known::of_line("needs:nfs\t[a] ... b\twhy").unwrap();
        assert_eq!((known.kind, known.expression().as_str()), (Kind::Needs("nfs"), r"\Q[a]\E.*\Qb\E"));
        assert!(known.is_about("x [a] y b z") && !known.is_about("b [a]"));
    }

    #[test]
    fn no_conformance_spec_is_listed() {
        let known = all();
        let specs = include_str!("results.tsv").lines().filter(|line| line.contains("[Conformance]"));
        assert_eq!(specs.filter(|spec| reason(&known, spec).is_some()).collect::<Vec<_>>(), [""; 0]);
    }
}
