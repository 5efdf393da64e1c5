//! References to variables, `$(NAME)`, in a container's variables, command, arguments and `subPathExpr`. Pure.
//!
//! Each variable can double the one before it, so all text is made within an [`Allowance`].

use std::collections::HashMap;

/// For all variables of a container, and again for its command with the arguments. Linux passes no more than 6 MiB to a
/// program.
pub const PROGRAM_BYTES_MAX: usize = 8 << 20;
/// For a `subPathExpr`: the longest path.
pub const PATH_BYTES_MAX: usize = 4096;

/// Text has grown beyond its allowance.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
#[error("more than {bytes_max} bytes after $(NAME) expansion")]
pub struct TooLarge {
    pub bytes_max: usize,
}

/// How many bytes may still be made.
#[derive(Debug)]
pub struct Allowance {
    bytes_max: usize,
    bytes_left: usize,
}

impl Allowance {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes_left: bytes_max }
    }

    pub fn taken(&self) -> usize {
        self.bytes_max - self.bytes_left
    }

    /// # Errors
    /// Fewer bytes are left.
    pub fn take(&mut self, bytes: usize) -> Result<(), TooLarge> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(TooLarge { bytes_max: self.bytes_max })?;
        Ok(())
    }
}

/// Expands `$(NAME)`. Unknown variables stay as they are, and `$$` is an escaped dollar sign.
///
/// # Errors
/// The result does not fit the allowance.
pub fn expand(text: &str, variables: &HashMap<String, String>, allowance: &mut Allowance) -> Result<String, TooLarge> {
    expand_with(text, |name| variables.get(name).map(String::as_str), allowance)
}

/// As [`expand`], with the values that `value_of` gives.
///
/// # Errors
/// The result does not fit the allowance.
pub fn expand_with<'a>(
    text: &'a str,
    mut value_of: impl FnMut(&'a str) -> Option<&'a str>,
    allowance: &mut Allowance,
) -> Result<String, TooLarge> {
    let mut out = String::new();
    let mut push = |part: &str| allowance.take(part.len()).map(|()| out.push_str(part));
    // No reference begins in these last bytes. Without this, each `$(` there would search all of them.
    let unclosed = text.len() - text.rfind(')').map_or(0, |at| at + 1);
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        push(&rest[..at])?;
        let (whole, after) = (&rest[at..], &rest[at + 1..]);
        let open = after.strip_prefix('(').filter(|open| open.len() > unclosed);
        if let Some((name, after)) = open.and_then(|open| open.split_once(')')) {
            push(value_of(name).unwrap_or(&whole[..whole.len() - after.len()]))?;
            rest = after;
        } else {
            push("$")?;
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    push(rest)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str, bytes_max: usize) -> Result<String, TooLarge> {
        let known = [("A", "1"), ("B", "two")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        expand(text, &known, &mut Allowance::new(bytes_max))
    }

    #[test]
    fn references_expand_and_double_dollars_escape() {
        assert_eq!(expanded("$(A)-$(B)", 99).unwrap(), "1-two");
        assert_eq!(expanded("$(NONE) $$(A) $A $() cost$", 99).unwrap(), "$(NONE) $(A) $A $() cost$");
        assert_eq!(expanded("$(A)$(open $$", 99).unwrap(), "1$(open $");
    }

    #[test]
    fn no_text_grows_beyond_its_allowance() {
        assert_eq!(expanded("$(B)$(B)", 6).unwrap(), "twotwo");
        assert_eq!(expanded("$(B)$(B)", 5), Err(TooLarge { bytes_max: 5 }));
    }

    #[test]
    fn references_do_not_nest_and_only_dollars_escape() {
        for (text, expected) in [("$(x$(B))", "$(x$(B))"), ("$$$(B)", "$two"), (r"\$(B)", r"\two"), ("$é", "$é")] {
            assert_eq!(expanded(text, 99).unwrap(), expected);
        }
    }
}
