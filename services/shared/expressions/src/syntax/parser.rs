//! Words to a tree.

use super::{
    CHARS_MAX, DEPTH_MAX, Element, Entry, Expr, FieldValue, Fold, FoldKind, Issue, Literal, Mode, NESTING_MAX, Node,
    lexer::{Token, Word, tokens},
};
use crate::names::is_reserved;

type Result<T = Expr> = std::result::Result<T, Issue>;

/// Binary operators with their functions; those that bind closer have a higher number.
const OPERATORS: &[(&str, u8, &str)] = &[
    ("||", 1, ""),
    ("&&", 2, ""),
    ("==", 3, "_==_"),
    ("!=", 3, "_!=_"),
    ("<", 3, "_<_"),
    ("<=", 3, "_<=_"),
    (">", 3, "_>_"),
    (">=", 3, "_>=_"),
    ("in", 3, "@in"),
    ("+", 4, "_+_"),
    ("-", 4, "_-_"),
    ("*", 5, "_*_"),
    ("/", 5, "_/_"),
    ("%", 5, "_%_"),
];

/// Reads an expression.
///
/// # Errors
/// The first mistake.
pub(crate) fn parse(source: &str) -> Result {
    let chars = source.chars().count();
    if chars > CHARS_MAX {
        let text = format!("expression code point size exceeds limit: size: {chars}, limit {CHARS_MAX}");
        return Err(Issue::new(0, text));
    }
    let mut parser = Parser { tokens: tokens(source)?, next: 0, nesting: 0 };
    let expr = parser.expression()?;
    if parser.peek().text != "<EOF>" {
        return Err(parser.unexpected());
    }
    Ok(expr)
}

struct Parser<'a> {
    tokens: Vec<Token<'a>>,
    next: usize,
    nesting: usize,
}

impl<'a> Parser<'a> {
    /// The next word. The last one, which is the end, stays.
    fn peek(&self) -> &Token<'a> {
        &self.tokens[self.next]
    }

    fn skip(&mut self) {
        self.next = (self.next + 1).min(self.tokens.len() - 1);
    }

    /// Takes a sign, if it is next: its place.
    fn accept(&mut self, sign: &str) -> Option<usize> {
        let at = self.peek().at;
        matches!(self.peek().word, Word::Sign(found) if found == sign).then(|| {
            self.skip();
            at
        })
    }

    fn expect(&mut self, sign: &str) -> Result<usize> {
        self.accept(sign).ok_or_else(|| Issue::new(self.peek().at, self.mismatch(&format!("'{sign}'"))))
    }

    fn unexpected(&self) -> Issue {
        let Token { at, text, .. } = self.peek();
        Issue::new(*at, format!("Syntax error: mismatched input '{text}'"))
    }

    fn mismatch(&self, expected: &str) -> String {
        format!("Syntax error: mismatched input '{}' expecting {expected}", self.peek().text)
    }

    fn ident(&mut self) -> Result<&'a str> {
        match (&self.peek().word, &self.peek().literal) {
            (Word::Ident(name), None) if *name != "in" => {
                let name = *name;
                self.skip();
                Ok(name)
            }
            _ => Err(Issue::new(self.peek().at, self.mismatch("IDENTIFIER"))),
        }
    }

    fn expression(&mut self) -> Result {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(too_deep(self.peek().at));
        }
        let mut expr = self.binary(1)?;
        if let Some(at) = self.accept("?") {
            let yes = self.binary(1)?;
            self.expect(":")?;
            let no = self.expression()?;
            expr = node(at, Node::Conditional(Box::new([expr, yes, no])))?;
        }
        self.nesting -= 1;
        Ok(expr)
    }

    /// Operators that bind at least so close.
    fn binary(&mut self, closeness_min: u8) -> Result {
        let mut left = self.unary()?;
        while let Some((function, closeness)) = self.operator().filter(|(_, closeness)| *closeness >= closeness_min) {
            let at = self.peek().at;
            self.skip();
            let right = self.binary(closeness + 1)?;
            left = match (closeness, left) {
                // Long chains stay flat.
                (1, chain @ Expr { node: Node::Or(_), .. }) | (2, chain @ Expr { node: Node::And(_), .. }) => {
                    extended(chain, right)?
                }
                (1, left) => node(at, Node::Or(vec![left, right]))?,
                (2, left) => node(at, Node::And(vec![left, right]))?,
                (_, left) => call(at, function, None, vec![left, right])?,
            };
        }
        Ok(left)
    }

    fn operator(&self) -> Option<(&'static str, u8)> {
        let text = match &self.peek().word {
            Word::Sign(sign) => sign,
            Word::Ident("in") => "in",
            _ => return None,
        };
        OPERATORS.iter().find(|(sign, ..)| *sign == text).map(|(_, closeness, function)| (*function, *closeness))
    }

    fn unary(&mut self) -> Result {
        let sign = if self.accept("!").is_some() { "!" } else { "-" };
        if sign == "-" && self.accept("-").is_none() {
            return self.member();
        }
        let at = self.tokens[self.next - 1].at;
        let mut count = 1;
        while self.accept(sign).is_some() {
            count += 1;
        }
        // A number has its sign.
        if sign == "-"
            && let Some(literal) = &self.peek().literal
        {
            let negative = match literal {
                Literal::Int(value) => Some(Literal::Int(value.wrapping_neg())),
                Literal::Double(value) => Some(Literal::Double(-value)),
                _ => None,
            };
            if let Some(negative) = negative {
                self.tokens[self.next].literal = Some(negative);
                count -= 1;
            }
        }
        let is_negated_number = sign == "-" && matches!(self.peek().literal, Some(Literal::Int(i64::MIN)));
        let operand = if is_negated_number { self.postfix_of_minimum()? } else { self.member()? };
        let function = if sign == "!" { "!_" } else { "-_" };
        if count % 2 == 0 { Ok(operand) } else { call(at, function, None, vec![operand]) }
    }

    fn postfix_of_minimum(&mut self) -> Result {
        let at = self.peek().at;
        self.skip();
        node(at, Node::Literal(Literal::Int(i64::MIN)))
    }

    /// A value with what is selected and called of it.
    fn member(&mut self) -> Result {
        let mut expr = self.primary()?;
        loop {
            if let Some(at) = self.accept(".") {
                let is_optional = self.accept("?").is_some();
                let name = self.ident()?;
                let open = if is_optional { None } else { self.accept("(") };
                expr = match open {
                    Some(open) => {
                        let arguments = self.expressions(")")?;
                        macro_or_call(open, name, Some(expr), arguments)?
                    }
                    None => {
                        let mode = if is_optional { Mode::Optional } else { Mode::Value };
                        node(at, Node::Select { operand: Box::new(expr), field: name.to_owned(), mode })?
                    }
                };
            } else if let Some(at) = self.accept("[") {
                let is_optional = self.accept("?").is_some();
                let index = Box::new(self.expression()?);
                self.expect("]")?;
                expr = node(at, Node::Index { operand: Box::new(expr), index, is_optional })?;
            } else if matches!(self.peek().word, Word::Sign("{"))
                && let Some(name) = qualified_name(&expr)
            {
                expr = self.object(name)?;
            } else {
                return Ok(expr);
            }
        }
    }

    fn primary(&mut self) -> Result {
        let at = self.peek().at;
        if let Some(literal) = self.peek().literal.clone() {
            if matches!(literal, Literal::Int(i64::MIN)) {
                return Err(Issue::new(at, "invalid int literal"));
            }
            self.skip();
            return node(at, Node::Literal(literal));
        }
        if self.accept("(").is_some() {
            let expr = self.expression()?;
            self.expect(")")?;
            return Ok(expr);
        }
        if self.accept("[").is_some() {
            return self.list(at);
        }
        if self.accept("{").is_some() {
            return self.map(at);
        }
        // A leading dot names the same: all names are global.
        self.accept(".");
        let at = self.peek().at;
        let name = self.ident()?;
        if is_reserved(name) {
            return Err(Issue::new(at, format!("reserved identifier: {name}")));
        }
        match self.accept("(") {
            Some(open) => {
                let arguments = self.expressions(")")?;
                macro_or_call(open, name, None, arguments)
            }
            None => node(at, Node::Ident(name.to_owned())),
        }
    }

    fn expressions(&mut self, end: &str) -> Result<Vec<Expr>> {
        let mut found = Vec::new();
        if self.accept(end).is_some() {
            return Ok(found);
        }
        loop {
            found.push(self.expression()?);
            if self.accept(",").is_none() {
                self.expect(end)?;
                return Ok(found);
            }
        }
    }

    fn list(&mut self, at: usize) -> Result {
        let mut elements = Vec::new();
        while self.accept("]").is_none() {
            let is_optional = self.accept("?").is_some();
            elements.push(Element { value: self.expression()?, is_optional });
            self.separator("]")?;
        }
        node(at, Node::List(elements))
    }

    fn map(&mut self, at: usize) -> Result {
        let mut entries = Vec::new();
        while self.accept("}").is_none() {
            let is_optional = self.accept("?").is_some();
            let key = self.expression()?;
            self.expect(":")?;
            entries.push(Entry { key, value: self.expression()?, is_optional });
            self.separator("}")?;
        }
        node(at, Node::Map(entries))
    }

    fn object(&mut self, name: String) -> Result {
        let at = self.expect("{")?;
        let mut fields = Vec::new();
        while self.accept("}").is_none() {
            let is_optional = self.accept("?").is_some();
            let name = self.ident()?.to_owned();
            let at = self.expect(":")?;
            fields.push(FieldValue { at, name, value: self.expression()?, is_optional });
            self.separator("}")?;
        }
        node(at, Node::Object { name, fields })
    }

    /// A comma, which the last element may leave out.
    fn separator(&mut self, end: &str) -> Result<()> {
        let is_end = matches!(self.peek().word, Word::Sign(sign) if sign == end);
        if self.accept(",").is_some() || is_end { Ok(()) } else { self.expect(end).map(|_| ()) }
    }
}

/// `a.b.c`, if the expression is only names.
pub(crate) fn qualified_name(expr: &Expr) -> Option<String> {
    match &expr.node {
        Node::Ident(name) => Some(name.clone()),
        Node::Select { operand, field, mode: Mode::Value } => Some(format!("{}.{field}", qualified_name(operand)?)),
        _ => None,
    }
}

/// A chain of `&&` or `||` with one more term.
fn extended(mut chain: Expr, term: Expr) -> Result {
    chain.depth = chain.depth.max(term.depth + 1);
    chain.wrapping = chain.wrapping.max(term.wrapping);
    if let Node::And(terms) | Node::Or(terms) = &mut chain.node {
        terms.push(term);
    }
    if chain.depth > DEPTH_MAX { Err(too_deep(chain.at)) } else { Ok(chain) }
}

fn too_deep(at: usize) -> Issue {
    Issue::new(at, "max recursion depth exceeded")
}

fn call(at: usize, function: &str, target: Option<Expr>, arguments: Vec<Expr>) -> Result {
    node(at, Node::Call { function: function.to_owned(), target: target.map(Box::new), arguments })
}

/// A part of the tree, whose depth is known from its parts.
fn node(at: usize, node: Node) -> Result {
    let parts: Vec<&Expr> = match &node {
        Node::Literal(_) | Node::Ident(_) => Vec::new(),
        Node::Select { operand, .. } => vec![&**operand],
        Node::Index { operand, index, .. } => vec![&**operand, &**index],
        Node::Call { target, arguments, .. } => arguments.iter().chain(target.as_deref()).collect(),
        Node::And(terms) | Node::Or(terms) => terms.iter().collect(),
        Node::Conditional(parts) => parts.iter().collect(),
        Node::List(elements) => elements.iter().map(|element| &element.value).collect(),
        Node::Map(entries) => entries.iter().flat_map(|entry| [&entry.key, &entry.value]).collect(),
        Node::Object { fields, .. } => fields.iter().map(|field| &field.value).collect(),
        Node::Fold(fold) => [&fold.range, &fold.step].into_iter().chain(fold.filter.as_ref()).collect(),
    };
    let depth = 1 + parts.iter().map(|part| part.depth).max().unwrap_or_default();
    let inner = parts.iter().map(|part| part.wrapping).max().unwrap_or_default();
    let wrapping = match &node {
        // The variable has what the range has built, and the step builds around that.
        Node::Fold(fold) => {
            let step = fold.step.wrapping.max(fold.filter.as_ref().map_or(0, |filter| filter.wrapping));
            fold.range.wrapping + step + 1
        }
        Node::List(_) | Node::Map(_) | Node::Object { .. } => inner + 1,
        Node::Call { function, .. } if matches!(function.as_str(), "of" | "ofNonZeroValue") => inner + 1,
        _ => inner,
    };
    if depth.max(wrapping) > DEPTH_MAX { Err(too_deep(at)) } else { Ok(Expr { at, depth, wrapping, node }) }
}

/// Macros have the names of functions, but their arguments are not values.
fn macro_or_call(at: usize, name: &str, target: Option<Expr>, mut arguments: Vec<Expr>) -> Result {
    if name == "has" && target.is_none() && arguments.len() == 1 {
        let place = arguments[0].at;
        return match arguments.remove(0) {
            Expr { at, depth, wrapping, node: Node::Select { operand, field, mode: Mode::Value } } => {
                Ok(Expr { at, depth, wrapping, node: Node::Select { operand, field, mode: Mode::Presence } })
            }
            _ => Err(Issue::new(place, "invalid argument to has() macro")),
        };
    }
    if name == "bind" && arguments.len() == 3 && target.as_ref().is_some_and(is_cel) {
        let range = arguments.remove(1);
        return fold(at, FoldKind::Bind, range, (1, false), arguments);
    }
    let ((kind, variables, has_filter), range) = match (fold_kind(name, arguments.len()), target) {
        (Some(kind), Some(range)) => (kind, range),
        (_, target) => return call(at, name, target, arguments),
    };
    fold(at, kind, range, (variables, has_filter), arguments)
}

fn is_cel(expr: &Expr) -> bool {
    matches!(&expr.node, Node::Ident(name) if name == "cel")
}

/// A macro over a range. So many of its first arguments are variables; one after them may filter.
fn fold(
    at: usize,
    kind: FoldKind,
    range: Expr,
    (variables, has_filter): (usize, bool),
    arguments: Vec<Expr>,
) -> Result {
    let mut arguments = arguments.into_iter();
    let mut names = Vec::new();
    for argument in arguments.by_ref().take(variables) {
        match argument.node {
            Node::Ident(name) if !names.contains(&name) => names.push(name),
            Node::Ident(name) => return Err(Issue::new(argument.at, format!("duplicate variable name: {name}"))),
            _ if matches!(kind, FoldKind::Map | FoldKind::Filter) && variables == 1 => {
                return Err(Issue::new(argument.at, "argument is not an identifier"));
            }
            _ => return Err(Issue::new(argument.at, "argument must be a simple name")),
        }
    }
    let filter = if has_filter { arguments.next() } else { None };
    let (Some(step), Some(variable)) = (arguments.next(), names.first().cloned()) else {
        return Err(Issue::new(at, "invalid macro arguments"));
    };
    let second = names.into_iter().nth(1);
    node(at, Node::Fold(Box::new(Fold { kind, range, variable, second, filter, step })))
}

/// The macro with this name and so many arguments: how many of them are variables, and whether one filters.
fn fold_kind(name: &str, arguments: usize) -> Option<(FoldKind, usize, bool)> {
    Some(match (name, arguments) {
        ("all", 2 | 3) => (FoldKind::All, arguments - 1, false),
        ("exists", 2 | 3) => (FoldKind::Exists, arguments - 1, false),
        ("exists_one" | "existsOne", 2 | 3) => (FoldKind::ExistsOne, arguments - 1, false),
        ("map", 2 | 3) => (FoldKind::Map, 1, arguments == 3),
        ("filter", 2) => (FoldKind::Filter, 1, false),
        ("transformList", 3 | 4) => (FoldKind::Map, 2, arguments == 4),
        ("transformMap", 3 | 4) => (FoldKind::TransformMap, 2, arguments == 4),
        ("transformMapEntry", 3 | 4) => (FoldKind::TransformMapEntry, 2, arguments == 4),
        ("optMap", 2) => (FoldKind::OptMap, 1, false),
        ("optFlatMap", 2) => (FoldKind::OptFlatMap, 1, false),
        ("sortBy", 2) => (FoldKind::SortBy, 1, false),
        _ => return None,
    })
}
