//! Builds JSON values from the events of the YAML parser. Resolves anchors, aliases and merge keys.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use granit_parser::{Event, Marker, Parser, ScalarStyle, Span, StrInput, Tag};
use serde_json::{Map, Value};

use super::{
    ALIASED_MAX, DEPTH_MAX, Document, Error, FieldPositions, Path, Position, TEXT_BYTES, duplicate, error, scalar,
    too_many,
};

/// Namespace of tags such as `!!str`.
const CORE_SCHEMA: &str = "tag:yaml.org,2002:";

/// A value and its position.
#[derive(Clone)]
struct Node {
    position: Position,
    content: Content,
    /// Number of values, including this one; long text counts as several.
    size: usize,
    /// Nesting levels below this value.
    height: usize,
}

#[derive(Clone)]
enum Content {
    Scalar(Value),
    List(Vec<Node>),
    Fields(Vec<Field>),
}

#[derive(Clone)]
struct Field {
    key: String,
    position: Position,
    node: Node,
}

struct Reader<'a> {
    source: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Node>,
    aliased: usize,
    values: usize,
    values_max: usize,
    duplicates: Option<&'a mut Vec<Error>>,
}

pub fn parse(
    text: &str,
    source: &str,
    values_max: usize,
    duplicates: Option<&mut Vec<Error>>,
) -> Result<Vec<Document>, Error> {
    let options = granit_parser::options! {
        // Like Go's parser: does not add a line feed to the last line.
        block_scalar_eof_without_line_feed: true,
        block_nesting_limit: DEPTH_MAX + 1,
        flow_nesting_limit: DEPTH_MAX + 1,
    };
    let parser = Parser::new_from_str_with_options(text, options);
    let mut reader = Reader { source, parser, anchors: HashMap::new(), aliased: 0, values: 0, values_max, duplicates };
    let mut documents = Vec::new();
    loop {
        match reader.next()? {
            (Event::StreamEnd { .. }, _) => return Ok(documents),
            (Event::DocumentStart { .. }, _) => {
                let first = reader.next()?;
                let node = reader.node(first, 0)?;
                let mut positions = HashMap::new();
                let start = node.position;
                let value = flatten(node, Path::ROOT, &mut positions);
                if !value.is_null() {
                    let positions = Arc::new(positions);
                    documents.push(Document { value, source: source.to_owned(), start, positions, root: Path::ROOT });
                }
            }
            _ => {}
        }
    }
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), Error> {
        match self.parser.next_event() {
            Some(Ok(event)) => Ok(event),
            Some(Err(problem)) => Err(error(self.source, position(problem.marker()), explained(&problem.info()))),
            None => Err(error(self.source, Position::default(), "unexpected end of input")),
        }
    }

    fn node(&mut self, (event, span): (Event<'a>, Span), depth: usize) -> Result<Node, Error> {
        let at = position(&span.start);
        self.check_depth(at, depth)?;
        self.count(at, 1)?;
        let (node, anchor) = match event {
            Event::Scalar { value: text, style, anchor_id, tag, .. } => {
                let value = self.scalar(at, &text, style, tag.as_deref())?;
                let size = 1 + text.len() / TEXT_BYTES;
                (Node { position: at, content: Content::Scalar(value), size, height: 0 }, anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } => (self.list(at, depth)?, anchor_id),
            Event::MappingStart { anchor_id, .. } => (self.fields(at, depth)?, anchor_id),
            Event::Alias { anchor_id: id, .. } => {
                let known = self.anchors.get(&id).map(|node| (node.size, node.height));
                let (size, height) =
                    known.ok_or_else(|| self.error(at, "an alias must not appear inside its own anchor"))?;
                self.check_depth(at, depth + height)?;
                self.repeat(at, size)?;
                return Ok(Node { position: at, ..self.anchors[&id].clone() });
            }
            _ => return Err(self.error(at, "expected a value")),
        };
        if anchor != 0 {
            self.repeat(at, node.size)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn check_depth(&self, at: Position, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(self.error(at, format!("values are nested deeper than {DEPTH_MAX} levels")));
        }
        Ok(())
    }

    fn count(&mut self, at: Position, size: usize) -> Result<(), Error> {
        self.values = self.values.saturating_add(size);
        if self.values > self.values_max {
            return Err(too_many(self.source, at, self.values_max));
        }
        Ok(())
    }

    /// Counts the values that an alias or an anchor copies.
    fn repeat(&mut self, at: Position, size: usize) -> Result<(), Error> {
        self.aliased = self.aliased.saturating_add(size);
        if self.aliased > ALIASED_MAX {
            return Err(self.error(at, format!("anchors and aliases expand to more than {ALIASED_MAX} values")));
        }
        self.count(at, size)
    }

    fn scalar(&self, at: Position, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, Error> {
        let value = match tag.map(|tag| (tag.suffix_in_namespace(CORE_SCHEMA), tag.parts())) {
            Some((Some(name), _)) => scalar::tagged(&name, text),
            Some((None, ("!", "") | ("", "!"))) => Ok(Value::String(text.to_owned())),
            _ if matches!(style, ScalarStyle::Plain { .. }) => scalar::plain(text),
            _ => Ok(Value::String(text.to_owned())),
        };
        value.map_err(|problem| self.error(at, problem))
    }

    fn list(&mut self, at: Position, depth: usize) -> Result<Node, Error> {
        let (mut nodes, mut size, mut height) = (Vec::new(), 1, 0);
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => {
                    return Ok(Node { position: at, content: Content::List(nodes), size, height });
                }
                event => {
                    let node = self.node(event, depth + 1)?;
                    size += node.size;
                    height = height.max(node.height + 1);
                    nodes.push(node);
                }
            }
        }
    }

    fn fields(&mut self, at: Position, depth: usize) -> Result<Node, Error> {
        let mut fields: Vec<Field> = Vec::new();
        let mut seen: HashSet<String> = HashSet::new();
        let mut merged: Vec<Field> = Vec::new();
        loop {
            let event = self.next()?;
            if matches!(event.0, Event::MappingEnd { .. }) {
                break;
            }
            let is_merge = matches!(
                &event.0,
                Event::Scalar { value, style: ScalarStyle::Plain { .. }, tag: None, .. } if value == "<<"
            );
            let key = self.node(event, depth + 1)?;
            let value = self.next()?;
            let node = self.node(value, depth + 1)?;
            if is_merge {
                self.merge(node, &mut merged)?;
                continue;
            }
            let name = match &key.content {
                Content::Scalar(value) => scalar::key(value),
                _ => None,
            };
            let name = name.ok_or_else(|| self.error(key.position, "a key must be a string, a number or a boolean"))?;
            if !seen.insert(name.clone()) {
                // Of the two fields, `flatten` keeps the later one.
                duplicate(&mut self.duplicates, self.source, key.position, &name)?;
            }
            fields.push(Field { key: name, position: key.position, node });
        }
        // Fields of the map itself override merged ones. Of these, the first one is used.
        fields.extend(merged.into_iter().filter(|field| seen.insert(field.key.clone())));
        let size = 1 + fields.iter().map(|field| field.node.size + field.key.len() / TEXT_BYTES).sum::<usize>();
        let height = fields.iter().map(|field| field.node.height + 1).max().unwrap_or(0);
        Ok(Node { position: at, content: Content::Fields(fields), size, height })
    }

    fn merge(&self, node: Node, merged: &mut Vec<Field>) -> Result<(), Error> {
        match node.content {
            Content::Fields(fields) => merged.extend(fields),
            Content::List(nodes) => {
                for node in nodes {
                    let Content::Fields(fields) = node.content else {
                        return Err(
                            self.error(node.position, "map merge requires map or sequence of maps as the value")
                        );
                    };
                    merged.extend(fields);
                }
            }
            Content::Scalar(_) => {
                return Err(self.error(node.position, "map merge requires map or sequence of maps as the value"));
            }
        }
        Ok(())
    }

    fn error(&self, at: Position, message: impl Into<String>) -> Error {
        error(self.source, at, message)
    }
}

fn flatten(node: Node, path: Path, positions: &mut HashMap<Path, FieldPositions>) -> Value {
    match node.content {
        Content::Scalar(value) => value,
        Content::List(nodes) => {
            let element = |(at, node): (usize, Node)| {
                let path = path.element(at);
                positions.insert(path, FieldPositions { key: node.position, value: node.position });
                flatten(node, path, positions)
            };
            Value::Array(nodes.into_iter().enumerate().map(element).collect())
        }
        Content::Fields(fields) => {
            let mut map = Map::new();
            for field in fields {
                let path = path.field(&field.key);
                positions.insert(path, FieldPositions { key: field.position, value: field.node.position });
                map.insert(field.key, flatten(field.node, path, positions));
            }
            Value::Object(map)
        }
    }
}

fn position(marker: &Marker) -> Position {
    Position { line: marker.line(), column: marker.col() + 1 }
}

/// The parser's message, with an explanation of common mistakes.
fn explained(message: &str) -> String {
    match message {
        _ if message.contains("tab") => format!("{message}: indent with spaces"),
        _ if message.contains("recursion limit") => format!("values are nested deeper than {DEPTH_MAX} levels"),
        _ => message.to_owned(),
    }
}
