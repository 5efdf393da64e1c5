//! Regular expressions whose memory, including the state of matching, has a known bound.

use std::{fmt, sync::Mutex};

use regex_automata::{
    Input,
    meta::{Cache, Regex},
};
use regex_syntax::{
    ParserBuilder,
    hir::{Capture, Hir, HirKind, Look, Repetition},
};

/// Bounds the memory of parsing.
const PATTERN_BYTES_MAX: usize = 8 << 10;
const PROGRAM_BYTES_MAX: usize = 128 << 10;
const DFA_BYTES_MAX: usize = 16 << 10;
/// Larger match state is freed after each search.
const KEPT_STATE_BYTES_MAX: usize = 20 << 10;
/// The structures that the library's own measurements omit.
const OVERHEAD_BYTES: usize = 12 << 10;
/// The whole match, and `$1` to `$9`.
const GROUPS: usize = 10;

/// The text of each group, which is empty if the group did not take part in the match.
pub type Groups<'a> = [&'a [u8]; GROUPS];

#[derive(Debug)]
pub struct Expression {
    regex: Regex,
    /// One for all threads, so that the memory does not depend on their number.
    state: Mutex<Option<Box<Cache>>>,
}

#[derive(Debug)]
pub struct InvalidExpression(String);

impl fmt::Display for InvalidExpression {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for InvalidExpression {}

/// Compiles an expression as the proxy does. It must match the whole value, and its classes are ASCII.
///
/// # Errors
/// Returns an error if the expression is invalid or too large.
pub fn compile_regex(pattern: &str) -> Result<Expression, InvalidExpression> {
    let too_large = |what, limit| InvalidExpression(format!("the {what} exceeds {limit} bytes; simplify or split it"));
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(too_large("expression", PATTERN_BYTES_MAX));
    }
    let parsed = ParserBuilder::new().unicode(false).utf8(false).build().parse(pattern);
    let parsed = parsed.map_err(|error| InvalidExpression(error.to_string()))?;
    let anchored = Hir::concat(vec![Hir::look(Look::Start), without_unusable_groups(parsed), Hir::look(Look::End)]);
    // Only the lazy DFA and the PikeVM remain. The backtracker does not report the size of its stack.
    let config = Regex::config()
        .utf8_empty(false)
        .nfa_size_limit(Some(PROGRAM_BYTES_MAX))
        .hybrid_cache_capacity(DFA_BYTES_MAX)
        .pool_capacity(1)
        .auto_prefilter(false)
        .backtrack(false)
        .onepass(false)
        .dfa(false);
    let regex =
        Regex::builder().configure(config).build_from_hir(&anchored).map_err(|error| match error.size_limit() {
            Some(limit) => too_large("compiled expression", limit),
            None => InvalidExpression(error.to_string()),
        })?;
    Ok(Expression { regex, state: Mutex::default() })
}

/// Match state grows with the number of groups times the size of the expression. The parser limits the depth.
fn without_unusable_groups(hir: Hir) -> Hir {
    if hir.properties().explicit_captures_len() == 0 {
        return hir;
    }
    let all = |parts: Vec<Hir>| parts.into_iter().map(without_unusable_groups).collect();
    match hir.into_kind() {
        HirKind::Capture(Capture { index, sub, .. }) => {
            let sub = without_unusable_groups(*sub);
            if (index as usize) < GROUPS { Hir::capture(Capture { index, name: None, sub: sub.into() }) } else { sub }
        }
        HirKind::Repetition(Repetition { min, max, greedy, sub }) => {
            Hir::repetition(Repetition { min, max, greedy, sub: without_unusable_groups(*sub).into() })
        }
        HirKind::Concat(parts) => Hir::concat(all(parts)),
        HirKind::Alternation(parts) => Hir::alternation(all(parts)),
        HirKind::Empty => Hir::empty(),
        HirKind::Literal(literal) => Hir::literal(literal.0),
        HirKind::Class(class) => Hir::class(class),
        HirKind::Look(look) => Hir::look(look),
    }
}

impl Expression {
    /// The most memory that the expression holds between searches.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        // The library reports the length of its vectors, whose capacity can be twice as large.
        2 * (self.regex.memory_usage() + KEPT_STATE_BYTES_MAX) + OVERHEAD_BYTES
    }

    #[must_use]
    pub fn is_match(&self, value: &[u8]) -> bool {
        self.search(|state| self.regex.search_half_with(state, &Input::new(value).earliest(true))).is_some()
    }

    #[must_use]
    pub fn captures<'a>(&self, value: &'a [u8]) -> Option<Groups<'a>> {
        let mut found = self.regex.create_captures();
        self.search(|state| self.regex.search_captures_with(state, &Input::new(value), &mut found));
        let group = |index| found.get_group(index).and_then(|span| value.get(span.range())).unwrap_or_default();
        found.is_match().then(|| std::array::from_fn(group))
    }

    /// A thread that finds the state in use creates a temporary one instead of waiting.
    fn search<T>(&self, search: impl FnOnce(&mut Cache) -> T) -> T {
        let Ok(mut kept) = self.state.try_lock() else { return search(&mut self.regex.create_cache()) };
        let result = search(kept.get_or_insert_with(|| Box::new(self.regex.create_cache())));
        kept.take_if(|state| state.memory_usage() > KEPT_STATE_BYTES_MAX);
        result
    }
}
