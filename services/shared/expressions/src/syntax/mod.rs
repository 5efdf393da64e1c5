//! Expressions as they are written: text to a tree, with its macros recognized.
//!
//! The tree's depth is limited, so that functions over it may recurse.

mod lexer;
mod literal;
mod parser;

pub(crate) use parser::{parse, qualified_name};

/// The longest expression, in characters.
const CHARS_MAX: usize = 100_000;
/// The deepest tree: `a + b + c` has three levels.
pub(crate) const DEPTH_MAX: usize = 250;
/// The deepest nesting of parentheses and brackets. Reading one takes more of the stack than other parts of a tree.
const NESTING_MAX: usize = 100;

/// A part of an expression.
#[derive(Clone, Debug)]
pub(crate) struct Expr {
    /// Where messages about it point, in bytes.
    pub at: usize,
    pub depth: usize,
    /// The most levels of lists, maps and optional values that it can put around the values of its variables.
    pub wrapping: usize,
    pub node: Node,
}

#[derive(Clone, Debug)]
pub(crate) enum Node {
    Literal(Literal),
    Ident(String),
    Select {
        operand: Box<Expr>,
        field: String,
        mode: Mode,
    },
    Index {
        operand: Box<Expr>,
        index: Box<Expr>,
        is_optional: bool,
    },
    /// Operators are calls of functions such as `_+_`.
    Call {
        function: String,
        target: Option<Box<Expr>>,
        arguments: Vec<Expr>,
    },
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Conditional(Box<[Expr; 3]>),
    List(Vec<Element>),
    Map(Vec<Entry>),
    /// `Object.spec{replicas: 3}`
    Object {
        name: String,
        fields: Vec<FieldValue>,
    },
    Fold(Box<Fold>),
}

/// What a selection asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// `a.b`
    Value,
    /// `has(a.b)`
    Presence,
    /// `a.?b`
    Optional,
}

#[derive(Clone, Debug)]
pub(crate) enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
}

#[derive(Clone, Debug)]
pub(crate) struct Element {
    pub value: Expr,
    /// `[?a]`
    pub is_optional: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub key: Expr,
    pub value: Expr,
    pub is_optional: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct FieldValue {
    pub at: usize,
    pub name: String,
    pub value: Expr,
    pub is_optional: bool,
}

/// A macro that names the elements of a list, the entries of a map, or the value of an optional.
#[derive(Clone, Debug)]
pub(crate) struct Fold {
    pub kind: FoldKind,
    pub range: Expr,
    pub variable: String,
    /// The second one: the element beside its index, or the value beside its key.
    pub second: Option<String>,
    /// Elements for which it is false are left out.
    pub filter: Option<Expr>,
    pub step: Expr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FoldKind {
    All,
    Exists,
    ExistsOne,
    /// `map` and `transformList`
    Map,
    Filter,
    TransformMap,
    TransformMapEntry,
    OptMap,
    OptFlatMap,
    SortBy,
    /// `cel.bind(name, value, expression)`
    Bind,
}

/// What is wrong with an expression, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Issue {
    pub at: usize,
    pub text: String,
}

impl Issue {
    pub fn new(at: usize, text: impl Into<String>) -> Self {
        Self { at, text: text.into() }
    }

    /// As CEL shows it: with the line, and a mark below the place.
    pub fn show(&self, source: &str) -> String {
        let before = &source[..source.floor_char_boundary(self.at)];
        let line = before.matches('\n').count();
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count();
        let shown = source.split('\n').nth(line).unwrap_or_default().replace('\t', " ");
        let mark = |c: char, narrow, wide| if c.len_utf8() > 1 { wide } else { narrow };
        let dots: String = shown.chars().take(column).map(|c| mark(c, '.', '．')).collect();
        let end = shown.chars().nth(column).map_or('^', |c| mark(c, '^', '＾'));
        format!("ERROR: <input>:{}:{}: {}\n | {shown}\n | {dots}{end}", line + 1, column + 1, self.text)
    }
}
