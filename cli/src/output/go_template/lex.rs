//! Splits a template into texts and actions, and actions into tokens.

use anyhow::{Context as _, bail};
use model::jsonpath::unquote;
use serde_json::Value;

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

pub enum Item {
    Text(String),
    Action(Vec<Token>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Token {
    Dot,
    /// `.name` after a space: a field of the dot.
    Field(String),
    /// `.name` directly after a value: a field of that.
    Chained(String),
    Variable(String),
    /// A keyword or a function.
    Word(String),
    Literal(Value),
    /// One of `(`, `)`, `|`, `,` and `=`; `:` stands for `:=`.
    Sign(char),
}

pub fn items(mut rest: &str) -> anyhow::Result<Vec<Item>> {
    let mut items = Vec::new();
    while let Some((text, action)) = rest.split_once("{{") {
        let trimmed = action.strip_prefix('-').and_then(|action| action.strip_prefix(SPACE));
        items.push(Item::Text(if trimmed.is_some() { text.trim_end_matches(SPACE) } else { text }.to_owned()));
        rest = trimmed.unwrap_or(action);
        match rest.strip_prefix("/*") {
            Some(comment) => {
                let (_, behind) = comment.split_once("*/").context("unclosed comment")?;
                rest = closed(behind).context("comment ends before closing delimiter")?;
            }
            None => items.push(Item::Action(tokens(&mut rest)?)),
        }
    }
    items.push(Item::Text(rest.to_owned()));
    Ok(items)
}

/// What follows, if an action ends here.
fn closed(text: &str) -> Option<&str> {
    let trimming = || Some(text.strip_prefix(SPACE)?.strip_prefix("-}}")?.trim_start_matches(SPACE));
    text.strip_prefix("}}").or_else(trimming)
}

fn tokens(rest: &mut &str) -> anyhow::Result<Vec<Token>> {
    let (mut tokens, mut follows_value) = (Vec::new(), false);
    loop {
        if let Some(behind) = closed(rest) {
            *rest = behind;
            return Ok(tokens);
        }
        if let Some(behind) = rest.strip_prefix(SPACE) {
            (*rest, follows_value) = (behind, false);
            continue;
        }
        let (token, length) = match token(rest)? {
            (Token::Field(name), length) if follows_value => (Token::Chained(name), length),
            (token, _) if follows_value && !matches!(token, Token::Sign(_)) => {
                bail!("missing space before {:?}", start(rest))
            }
            other => other,
        };
        follows_value = !matches!(token, Token::Sign('(' | '|' | ',' | '=' | ':'));
        tokens.push(token);
        *rest = &rest[length..];
    }
}

fn start(text: &str) -> String {
    text.chars().take(12).collect()
}

/// The first token of a text, and its length.
fn token(text: &str) -> anyhow::Result<(Token, usize)> {
    let name_end = |from: usize| {
        text[from..].find(|c: char| !c.is_alphanumeric() && c != '_').map_or(text.len(), |length| from + length)
    };
    let first = text.chars().next().context("unclosed action")?;
    Ok(match first {
        '(' | ')' | '|' | ',' | '=' => (Token::Sign(first), 1),
        ':' if text.starts_with(":=") => (Token::Sign(':'), 2),
        '"' | '\'' | '`' => quoted(text, first)?,
        '$' => (Token::Variable(text[..name_end(1)].to_owned()), name_end(1)),
        '.' if name_end(1) == 1 => (Token::Dot, 1),
        '.' if !text[1..].starts_with(|c: char| c.is_ascii_digit()) => {
            (Token::Field(text[1..name_end(1)].to_owned()), name_end(1))
        }
        '.' | '+' | '-' | '0'..='9' => {
            let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"._+-".contains(c)).unwrap_or(text.len());
            let number = number(&text[..end]).with_context(|| format!("bad number syntax: {:?}", &text[..end]))?;
            (Token::Literal(number), end)
        }
        _ => match &text[..name_end(0)] {
            "" => bail!("unexpected {first:?} in an action"),
            "true" => (Token::Literal(true.into()), 4),
            "false" => (Token::Literal(false.into()), 5),
            "nil" => (Token::Literal(Value::Null), 3),
            word => (Token::Word(word.to_owned()), word.len()),
        },
    })
}

fn quoted(text: &str, quote: char) -> anyhow::Result<(Token, usize)> {
    let mut is_escaped = false;
    let closes = |c: char| {
        let was_escaped = std::mem::take(&mut is_escaped);
        is_escaped = c == '\\' && quote != '`' && !was_escaped;
        c == quote && !was_escaped
    };
    let end = text[1..].find(closes).context("unterminated quoted string")? + 2;
    let malformed = || format!("malformed constant: {}", &text[..end]);
    let value = match quote {
        '`' => text[1..end - 1].replace('\r', "").into(),
        '"' => unquote(&text[..end]).with_context(malformed)?.into(),
        _ => {
            let letter = unquote(&text[..end]).and_then(|letter| letter.parse::<char>().ok());
            u32::from(letter.with_context(malformed)?).into()
        }
    };
    Ok((Token::Literal(value), end))
}

fn number(text: &str) -> Option<Value> {
    let text = text.replace('_', "").to_lowercase();
    let (sign, digits) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if digits.contains(['.', 'e']) => return serde_json::Number::from_f64(text.parse().ok()?).map(Value::Number),
        _ if digits.starts_with('0') => (8, digits),
        _ => (10, digits),
    };
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok().map(Value::from)
}
