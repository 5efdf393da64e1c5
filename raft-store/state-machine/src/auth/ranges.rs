//! Sets of keys, as permissions name them.

/// The keys from `from` on and before `to`, or without an end.
#[derive(Debug)]
struct Interval {
    from: Vec<u8>,
    to: Option<Vec<u8>>,
}

impl Interval {
    /// As in etcd's API: an empty end means one key, and a zero byte means no end.
    fn of(key: &[u8], range_end: &[u8]) -> Interval {
        let to = match range_end {
            [] => Some([key, &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        };
        Interval { from: key.to_vec(), to }
    }
}

/// Intervals in order, of which none touches another.
#[derive(Debug)]
pub(super) struct KeySet(Vec<Interval>);

impl KeySet {
    pub(super) fn of<'a>(ranges: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> KeySet {
        let mut intervals: Vec<Interval> = ranges.map(|(key, range_end)| Interval::of(key, range_end)).collect();
        intervals.sort_by(|one, other| one.from.cmp(&other.from));
        let mut merged: Vec<Interval> = Vec::new();
        for next in intervals {
            match merged.last_mut().filter(|last| last.to.as_ref().is_none_or(|to| *to >= next.from)) {
                Some(last) => last.to = last.to.take().zip(next.to).map(|(one, other)| one.max(other)),
                None => merged.push(next),
            }
        }
        KeySet(merged)
    }

    /// Whether it has the first key of a range, and all up to its end.
    pub(super) fn covers(&self, key: &[u8], range_end: &[u8]) -> bool {
        let wanted = Interval::of(key, range_end);
        let begun = &self.0[..self.0.partition_point(|own| own.from <= wanted.from)];
        begun.last().is_some_and(|own| match &own.to {
            None => true,
            Some(to) => wanted.from < *to && wanted.to.is_some_and(|wanted| wanted <= *to),
        })
    }
}

/// Whether a permission may have this range.
pub(super) fn is_valid(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (matches!(range_end, [] | [0]) || key < range_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covers(own: &[(&str, &str)], key: &str, range_end: &str) -> bool {
        let own = KeySet::of(own.iter().map(|(key, end)| (key.as_bytes(), end.as_bytes())));
        own.covers(key.as_bytes(), range_end.as_bytes())
    }

    #[test]
    fn a_range_is_covered_by_permissions_without_a_gap() {
        assert!(covers(&[("c", "e"), ("a", "c")], "b", "e"));
        assert!(covers(&[("a", "z"), ("b", "c")], "d", "y"));
        assert!(!covers(&[("a", "c"), ("c\0", "e")], "b", "e"));
        assert!(covers(&[("a", "c"), ("c\0", "e"), ("c", "")], "b", "e"));
        assert!(!covers(&[("a", "c")], "c", "") && !covers(&[("b", "c")], "a", "c") && !covers(&[], "a", ""));
    }

    #[test]
    fn only_a_permission_without_end_covers_a_range_without_end() {
        assert!(!covers(&[("a", "")], "a", "\0") && !covers(&[("a", "z")], "a", "\0"));
        assert!(covers(&[("a", "c"), ("b", "\0"), ("d", "e")], "a", "\0"));
    }
}
