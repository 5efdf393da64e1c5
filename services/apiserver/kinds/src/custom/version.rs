//! The order of API versions: `v2`, `v1`, `v1beta2`, `v1beta1`, `v1alpha1`, then all other names.

use std::cmp::Reverse;

/// Sorts versions by preference, the preferred one first.
pub fn version_order(name: &str) -> (Reverse<(u8, u32, u32)>, &str) {
    (Reverse(parsed(name).unwrap_or_default()), name)
}

/// Stability, major and minor number. `None` for a name of another form.
fn parsed(name: &str) -> Option<(u8, u32, u32)> {
    let number = |text: &str| {
        let is_number = !text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u32>().ok().filter(|_| is_number)
    };
    let rest = name.strip_prefix('v')?;
    for (word, stability) in [("alpha", 1), ("beta", 2)] {
        if let Some((major, minor)) = rest.split_once(word) {
            return Some((stability, number(major)?, number(minor)?));
        }
    }
    Some((3, number(rest)?, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stable_and_newer_versions_are_preferred() {
        let mut names =
            ["foo1", "v1", "v11alpha2", "v10", "v2", "v1beta1", "v3beta1", "foo10", "v11beta2", "v1beta", "v0"];
        names.sort_by_key(|name| version_order(name));
        let sorted =
            ["v10", "v2", "v1", "v11beta2", "v3beta1", "v1beta1", "v11alpha2", "foo1", "foo10", "v0", "v1beta"];
        assert_eq!(names, sorted);
    }
}
