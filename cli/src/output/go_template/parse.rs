//! Builds the tree of a template from its texts and actions.

use std::{collections::BTreeMap, vec};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use super::{
    DEPTH_MAX, GoTemplate, functions,
    lex::{Item, Token},
};

#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    Text(String),
    Action(Pipeline),
    If(Branch),
    With(Branch),
    Range(Branch),
    Template(String, Option<Pipeline>),
    Break,
    Continue,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Branch {
    pub pipeline: Pipeline,
    pub then: Vec<Node>,
    pub otherwise: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Pipeline {
    pub variables: Vec<String>,
    /// `=`, not `:=`.
    pub is_assignment: bool,
    pub commands: Vec<Command>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub first: Operand,
    pub arguments: Vec<Operand>,
}

/// `$pod.metadata.name`
#[derive(Clone, Debug, PartialEq)]
pub struct Operand {
    pub term: Term,
    pub fields: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Term {
    Dot,
    Literal(Value),
    Variable(String),
    Function(String),
    Parentheses(Pipeline),
}

/// What ends a list of nodes.
enum Ending {
    /// The template's last text.
    Last,
    End,
    /// With what follows the word.
    Else(Vec<Token>),
}

struct Parser {
    items: vec::IntoIter<Item>,
    defined: BTreeMap<String, Vec<Node>>,
}

/// What is around a node.
#[derive(Clone, Copy, Default)]
struct Nesting {
    depth: usize,
    is_in_range: bool,
}

impl Nesting {
    fn deeper(self) -> anyhow::Result<Self> {
        ensure!(self.depth < DEPTH_MAX, "actions and parentheses may be nested at most {DEPTH_MAX} levels deep");
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

pub fn template(items: Vec<Item>) -> anyhow::Result<GoTemplate> {
    let mut parser = Parser { items: items.into_iter(), defined: BTreeMap::new() };
    match parser.nodes(Nesting::default())? {
        (body, Ending::Last) => Ok(GoTemplate { body, defined: parser.defined }),
        (_, Ending::End) => bail!("unexpected {{{{end}}}}"),
        (_, Ending::Else(_)) => bail!("unexpected {{{{else}}}}"),
    }
}

impl Parser {
    fn nodes(&mut self, nesting: Nesting) -> anyhow::Result<(Vec<Node>, Ending)> {
        let mut nodes = Vec::new();
        while let Some(item) = self.items.next() {
            let tokens = match item {
                Item::Text(text) => {
                    nodes.extend((!text.is_empty()).then_some(Node::Text(text)));
                    continue;
                }
                Item::Action(tokens) => tokens,
            };
            let (word, rest) = match &tokens[..] {
                [Token::Word(word), rest @ ..] => (word.as_str(), rest),
                all => ("", all),
            };
            match (word, rest) {
                ("end", []) => return Ok((nodes, Ending::End)),
                ("else", _) => return Ok((nodes, Ending::Else(rest.to_vec()))),
                ("break" | "continue", []) if !nesting.is_in_range => bail!("{{{{{word}}}}} outside {{{{range}}}}"),
                ("break", []) => nodes.push(Node::Break),
                ("continue", []) => nodes.push(Node::Continue),
                ("if" | "with" | "range", _) => nodes.push(self.branch(word, rest, nesting)?),
                ("define" | "block" | "template", _) => nodes.extend(self.named(word, rest, nesting)?),
                _ => nodes.push(Node::Action(whole_pipeline(&tokens, 1, nesting)?)),
            }
        }
        Ok((nodes, Ending::Last))
    }

    fn until_end(&mut self, nesting: Nesting) -> anyhow::Result<Vec<Node>> {
        match self.nodes(nesting)? {
            (nodes, Ending::End) => Ok(nodes),
            _ => bail!("{{{{end}}}} is missing"),
        }
    }

    fn branch(&mut self, word: &str, tokens: &[Token], nesting: Nesting) -> anyhow::Result<Node> {
        let (nesting, is_range) = (nesting.deeper()?, word == "range");
        let pipeline = whole_pipeline(tokens, if is_range { 2 } else { 1 }, nesting)?;
        let (then, ending) = self.nodes(Nesting { is_in_range: nesting.is_in_range || is_range, ..nesting })?;
        let otherwise = match ending {
            Ending::Last => bail!("unexpected EOF: {{{{{word}}}}} has no {{{{end}}}}"),
            Ending::End => Vec::new(),
            Ending::Else(tokens) => match &tokens[..] {
                [] => self.until_end(nesting)?,
                [Token::Word(next), rest @ ..] if next == word && !is_range => vec![self.branch(word, rest, nesting)?],
                _ => bail!("unexpected arguments in the {{{{else}}}} of {{{{{word}}}}}"),
            },
        };
        let branch = Branch { pipeline, then, otherwise };
        Ok(match word {
            "if" => Node::If(branch),
            "with" => Node::With(branch),
            _ => Node::Range(branch),
        })
    }

    /// `define` defines a template, `template` calls one, and `block` does both.
    fn named(&mut self, word: &str, tokens: &[Token], nesting: Nesting) -> anyhow::Result<Option<Node>> {
        let [Token::Literal(Value::String(name)), rest @ ..] = tokens else { bail!("{word} requires a quoted name") };
        let argument = (!rest.is_empty()).then(|| whole_pipeline(rest, 1, nesting)).transpose()?;
        ensure!(word != "define" || (argument.is_none() && nesting.depth == 0), "unexpected define");
        if word != "template" {
            let body = self.until_end(Nesting { is_in_range: false, ..nesting.deeper()? })?;
            ensure!(self.defined.insert(name.clone(), body).is_none(), "multiple definition of template {name:?}");
        }
        Ok((word != "define").then(|| Node::Template(name.clone(), argument)))
    }
}

fn whole_pipeline(mut tokens: &[Token], variables_max: usize, nesting: Nesting) -> anyhow::Result<Pipeline> {
    let pipeline = pipeline(&mut tokens, nesting)?;
    ensure!(pipeline.variables.len() <= variables_max, "too many declarations");
    ensure!(tokens.is_empty(), "unexpected right paren");
    Ok(pipeline)
}

/// Reads up to the end, or up to a closing parenthesis.
fn pipeline(tokens: &mut &[Token], nesting: Nesting) -> anyhow::Result<Pipeline> {
    use Token::{Sign, Variable};
    let (variables, sign, rest) = match *tokens {
        [Variable(name), Sign(sign @ (':' | '=')), rest @ ..] => (vec![name.clone()], *sign, rest),
        [Variable(key), Sign(','), Variable(name), Sign(sign @ (':' | '=')), rest @ ..] => {
            (vec![key.clone(), name.clone()], *sign, rest)
        }
        all => (Vec::new(), ':', all),
    };
    *tokens = rest;
    let mut commands = Vec::new();
    loop {
        let first = operand(tokens, nesting)?.context("missing value for command")?;
        let arguments = std::iter::from_fn(|| operand(tokens, nesting).transpose()).collect::<anyhow::Result<_>>()?;
        commands.push(Command { first, arguments });
        let [Sign('|'), rest @ ..] = *tokens else {
            return Ok(Pipeline { variables, is_assignment: sign == '=', commands });
        };
        *tokens = rest;
    }
}

/// `None` at the end of a command.
fn operand(tokens: &mut &[Token], nesting: Nesting) -> anyhow::Result<Option<Operand>> {
    let Some((first, rest)) = tokens.split_first().filter(|(first, _)| !matches!(first, Token::Sign('|' | ')'))) else {
        return Ok(None);
    };
    *tokens = rest;
    let mut fields = Vec::new();
    let term = match first {
        Token::Dot => Term::Dot,
        Token::Field(name) | Token::Chained(name) => {
            fields.push(name.clone());
            Term::Dot
        }
        Token::Variable(name) => Term::Variable(name.clone()),
        Token::Literal(value) => Term::Literal(value.clone()),
        Token::Word(name) if functions::NAMES.contains(&name.as_str()) => Term::Function(name.clone()),
        Token::Word(name) => bail!("function {name:?} not defined"),
        Token::Sign('(') => {
            let inner = pipeline(tokens, nesting.deeper()?)?;
            *tokens = tokens.strip_prefix(&[Token::Sign(')')]).context("unclosed left paren")?;
            Term::Parentheses(inner)
        }
        Token::Sign(sign) => bail!("unexpected {sign:?} in operand"),
    };
    while let [Token::Chained(name), rest @ ..] = *tokens {
        fields.push(name.clone());
        *tokens = rest;
    }
    Ok(Some(Operand { term, fields }))
}
