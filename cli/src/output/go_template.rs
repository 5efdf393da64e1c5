//! `-o go-template`: the language of Go's `text/template` on JSON values, with kubectl's functions.

mod functions;
mod lex;
mod parse;
mod printf;
mod value;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use model::jsonpath::MissingKeys;

use parse::{Command, Node, Operand, Pipeline, Term};
pub use value::Value;

/// Actions, parentheses and calls of templates within each other.
const DEPTH_MAX: usize = 100;
/// Steps and bytes that one run may take: templates can call themselves, and double texts.
const COST_MAX: usize = 1 << 30;

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct GoTemplate {
    body: Vec<Node>,
    defined: BTreeMap<String, Vec<Node>>,
}

/// One run of a template.
struct Run<'a> {
    template: &'a GoTemplate,
    missing: MissingKeys,
    /// The innermost last; the first is `$`.
    variables: Vec<(&'a str, Value<'a>)>,
    printed: Vec<u8>,
    depth: usize,
    cost_left: usize,
}

/// How a list of nodes has ended.
#[derive(Clone, Copy, PartialEq)]
enum Flow {
    Next,
    Break,
    Continue,
}

impl GoTemplate {
    /// # Errors
    /// Names what is wrong.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        parse::template(lex::items(text)?)
    }

    /// What the template prints: any bytes, since `base64decode` gives those.
    ///
    /// # Errors
    /// A value has the wrong type, or a key is missing that must not be.
    pub fn render(&self, object: &serde_json::Value, missing: MissingKeys) -> anyhow::Result<Vec<u8>> {
        self.render_within(object, missing, COST_MAX)
    }

    fn render_within(&self, object: &serde_json::Value, missing: MissingKeys, cost: usize) -> anyhow::Result<Vec<u8>> {
        let dot = Value::of(object);
        let variables = vec![("$", dot.clone())];
        let mut run = Run { template: self, missing, variables, printed: Vec::new(), depth: 0, cost_left: cost };
        run.nodes(&self.body, &dot)?;
        Ok(run.printed)
    }
}

impl<'a> Run<'a> {
    fn spend(&mut self, cost: usize) -> anyhow::Result<()> {
        self.cost_left =
            self.cost_left.checked_sub(cost).context("the template exceeds the output size or iteration limit")?;
        Ok(())
    }

    fn descend(&mut self) -> anyhow::Result<()> {
        self.depth += 1;
        ensure!(self.depth <= 2 * DEPTH_MAX, "exceeded maximum template depth");
        self.spend(1)
    }

    fn nodes(&mut self, nodes: &'a [Node], dot: &Value<'a>) -> anyhow::Result<Flow> {
        self.descend()?;
        let (scope, mut flow) = (self.variables.len(), Flow::Next);
        for node in nodes {
            flow = self.node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.variables.truncate(scope);
        self.depth -= 1;
        Ok(flow)
    }

    fn node(&mut self, node: &'a Node, dot: &Value<'a>) -> anyhow::Result<Flow> {
        let scope = self.variables.len();
        let flow = match node {
            Node::Text(text) => self.print(text.as_bytes())?,
            // Its variables last until the end of the list.
            Node::Action(pipeline) if !pipeline.variables.is_empty() => {
                return self.declared(pipeline, dot).map(|_| Flow::Next);
            }
            Node::Action(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                self.print(&value.printed())?
            }
            Node::If(branch) => match self.declared(&branch.pipeline, dot)?.is_true() {
                true => self.nodes(&branch.then, dot)?,
                false => self.nodes(&branch.otherwise, dot)?,
            },
            Node::With(branch) => match self.declared(&branch.pipeline, dot)? {
                value if value.is_true() => self.nodes(&branch.then, &value)?,
                _ => self.nodes(&branch.otherwise, dot)?,
            },
            Node::Range(branch) => self.range(branch, dot)?,
            Node::Template(name, argument) => self.call_template(name, argument.as_ref(), dot)?,
            Node::Break => Flow::Break,
            Node::Continue => Flow::Continue,
        };
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn print(&mut self, bytes: &[u8]) -> anyhow::Result<Flow> {
        self.spend(bytes.len())?;
        self.printed.extend(bytes);
        Ok(Flow::Next)
    }

    fn range(&mut self, branch: &'a parse::Branch, dot: &Value<'a>) -> anyhow::Result<Flow> {
        let (over, mut is_empty) = (self.declared(&branch.pipeline, dot)?, true);
        for (key, element) in over.entries()? {
            is_empty = false;
            for (name, value) in branch.pipeline.variables.iter().rev().zip([&element, &key]) {
                *self.variable(name)? = value.clone();
            }
            if self.nodes(&branch.then, &element)? == Flow::Break {
                break;
            }
        }
        if is_empty { self.nodes(&branch.otherwise, dot) } else { Ok(Flow::Next) }
    }

    fn call_template(&mut self, name: &str, argument: Option<&'a Pipeline>, dot: &Value<'a>) -> anyhow::Result<Flow> {
        let body = self.template.defined.get(name).with_context(|| format!("template {name:?} not defined"))?;
        let dot = argument.map(|pipeline| self.pipeline(pipeline, dot)).transpose()?.unwrap_or(Value::Missing);
        let outer = std::mem::replace(&mut self.variables, vec![("$", dot.clone())]);
        self.nodes(body, &dot)?;
        self.variables = outer;
        Ok(Flow::Next)
    }

    /// The value of a pipeline, which its variables get too.
    fn declared(&mut self, pipeline: &'a Pipeline, dot: &Value<'a>) -> anyhow::Result<Value<'a>> {
        let value = self.pipeline(pipeline, dot)?;
        for name in &pipeline.variables {
            match pipeline.is_assignment {
                true => *self.variable(name)? = value.clone(),
                false => self.variables.push((name, value.clone())),
            }
        }
        Ok(value)
    }

    fn variable(&mut self, name: &str) -> anyhow::Result<&mut Value<'a>> {
        let found = self.variables.iter_mut().rfind(|(known, _)| *known == name);
        found.map(|(_, value)| value).with_context(|| format!("undefined variable {name:?}"))
    }

    fn pipeline(&mut self, pipeline: &'a Pipeline, dot: &Value<'a>) -> anyhow::Result<Value<'a>> {
        self.descend()?;
        let mut piped = None;
        for command in &pipeline.commands {
            piped = Some(match self.command(command, piped, dot)? {
                Value::Null => Value::Missing,
                value => value,
            });
        }
        self.depth -= 1;
        piped.context("missing value for command")
    }

    fn command(
        &mut self,
        command: &'a Command,
        piped: Option<Value<'a>>,
        dot: &Value<'a>,
    ) -> anyhow::Result<Value<'a>> {
        match &command.first.term {
            Term::Function(name) if command.first.fields.is_empty() => self.call(name, &command.arguments, piped, dot),
            _ if piped.is_some() || !command.arguments.is_empty() => bail!("can't give argument to non-function"),
            Term::Literal(serde_json::Value::Null) => bail!("nil is not a command"),
            _ => self.operand(&command.first, dot),
        }
    }

    fn call(
        &mut self,
        name: &str,
        operands: &'a [Operand],
        piped: Option<Value<'a>>,
        dot: &Value<'a>,
    ) -> anyhow::Result<Value<'a>> {
        let mut arguments = Vec::new();
        for operand in operands {
            let value = self.operand(operand, dot)?;
            // These two evaluate only what they need.
            if (name == "and" && !value.is_true()) || (name == "or" && value.is_true()) {
                return Ok(value);
            }
            arguments.push(value);
        }
        arguments.extend(piped);
        let result = functions::call(name, &arguments, self.cost_left);
        let result = result.with_context(|| format!("error calling {name}"))?;
        self.spend(result.cost())?;
        Ok(result)
    }

    fn operand(&mut self, operand: &'a Operand, dot: &Value<'a>) -> anyhow::Result<Value<'a>> {
        let mut value = match &operand.term {
            Term::Dot => dot.clone(),
            Term::Literal(literal) => Value::of(literal),
            Term::Variable(name) => self.variable(name)?.clone(),
            Term::Function(name) => self.call(name, &[], None, dot)?,
            Term::Parentheses(pipeline) => self.declared(pipeline, dot)?,
        };
        self.spend(1 + value.cost())?;
        for name in &operand.fields {
            let found = match value {
                Value::Map(fields) => fields.get(name).map(Value::of),
                Value::Missing => None,
                Value::Null => bail!("nil pointer evaluating interface {{}}.{name}"),
                other => bail!("can't evaluate field {name} in type {}", other.type_name()),
            };
            ensure!(found.is_some() || self.missing == MissingKeys::Nothing, "map has no entry for key {name:?}");
            value = found.unwrap_or(Value::Missing);
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn render(text: &str) -> anyhow::Result<Vec<u8>> {
        let object = json!({"a": {"b": "eA==", "c": null}, "list": [1, 2.5, "x", [true]]});
        GoTemplate::parse(text)?.render_within(&object, MissingKeys::Nothing, 20_000)
    }

    #[test]
    fn depth_and_cost_are_bounded() {
        for (text, problem) in [
            ("{{if 1}}".repeat(100_000), "deep"),
            (format!("{{{{{}", "(".repeat(100_000) + "}}"), "deep"),
            (format!("{{{{if 0}}}}{}", "{{else if 0}}".repeat(100_000)), "deep"),
            (r#"{{define "a"}}{{template "a"}}{{end}}{{template "a"}}"#.to_owned(), "depth"),
            ("{{range 1000000000000}}{{end}}".to_owned(), "iteration limit"),
            (r#"{{$a := "x"}}{{range 99}}{{$a = print $a $a}}{{end}}"#.to_owned(), "iteration limit"),
            (r#"{{printf "%999999v" .list}}"#.to_owned(), "iteration limit"),
        ] {
            let error = format!("{:#}", render(&text).unwrap_err());
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn decoded_bytes_are_printed_as_they_are() {
        assert_eq!(render(r#"{{"/wA=" | base64decode}}"#).unwrap(), b"\xff\0");
    }

    #[test]
    fn damaged_templates_do_no_harm() {
        let samples = [
            r#"{{range $i, $v := .list}}{{if eq $i 1}}{{continue}}{{else}}{{printf "%-5v|%q" $v "é"}}{{end}}{{end}}"#,
            r#"{{define "t"}}{{.b | base64decode | html}}{{end}} {{- with .a}}{{template "t" .}}{{end -}} {{/* c */}}"#,
            r#"{{(index . "a").b | len}}{{slice "héé" 1 3 | js}}{{and (exists . "a") (lt 1 0x2) 'a' `r`}}"#,
        ];
        let words = ["{{", "}}", "{{end}}", "(", ")", "|", "$", "%", "*", "[1]", "-", "\"", ".", "é", "\\"];
        fuzzing::fuzz(&samples, &words, |bytes| render(&String::from_utf8_lossy(bytes)).is_ok());
    }
}
