//! The specs that cannot run or are known to fail, each with its reason: `known.tsv`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It needs what the cluster of a run does not have, and is left out.
    CannotRun,
    /// It runs, and counts as failed.
    Fails,
}

pub struct Known {
    pub kind: Kind,
    /// The row is about each spec that has this in its name.
    pub text: &'static str,
    pub reason: &'static str,
}

pub fn all() -> Vec<Known> {
    let read = |line: &'static str| match line.split('\t').collect::<Vec<_>>()[..] {
        [kind @ ("cannot-run" | "fails"), text, reason] if !text.is_empty() && !reason.is_empty() => {
            Known { kind: if kind == "fails" { Kind::Fails } else { Kind::CannotRun }, text, reason }
        }
        _ => panic!(
            "known.tsv: {line:?} is not `cannot-run` or `fails`, a part of a name and a reason, with tabs between"
        ),
    };
    include_str!("known.tsv").lines().skip(1).map(read).collect()
}

/// Why the spec of this name is listed, if it is.
pub fn reason(known: &[Known], name: &str) -> Option<&'static str> {
    known.iter().find(|known| name.contains(known.text)).map(|known| known.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_conformance_spec_is_listed() {
        let known = all();
        let specs = include_str!("results.tsv").lines().filter(|line| line.contains("[Conformance]"));
        assert_eq!(specs.filter(|spec| reason(&known, spec).is_some()).collect::<Vec<_>>(), [""; 0]);
    }
}
