//! Parses JSON manifests with one or more values, and records the position of each field.

use std::{cell::Cell, collections::HashMap, sync::Arc};

use serde_json::{Map, Value};

use super::{DEPTH_MAX, Document, Error, FieldPositions, Path, Position, duplicate, error, too_many};

struct Reader<'a> {
    source: &'a str,
    text: &'a str,
    at: usize,
    line: usize,
    /// A byte offset in the line and its column. Counting continues from there, since the text may be a single long line.
    counted: Cell<(usize, usize)>,
    positions: HashMap<Path, FieldPositions>,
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
    let counted = Cell::default();
    let mut reader =
        Reader { source, text, at: 0, line: 1, counted, positions: HashMap::new(), values: 0, values_max, duplicates };
    let mut documents = Vec::new();
    loop {
        reader.skip_space();
        if reader.at == text.len() {
            return Ok(documents);
        }
        let start = reader.position();
        let value = reader.value(Path::ROOT, 0)?;
        let positions = Arc::new(std::mem::take(&mut reader.positions));
        if !value.is_null() {
            documents.push(Document { value, source: source.to_owned(), start, positions, root: Path::ROOT });
        }
    }
}

impl Reader<'_> {
    fn value(&mut self, path: Path, depth: usize) -> Result<Value, Error> {
        if depth > DEPTH_MAX {
            return Err(self.error(format!("values are nested deeper than {DEPTH_MAX} levels")));
        }
        self.values += 1;
        if self.values > self.values_max {
            return Err(too_many(self.source, self.position(), self.values_max));
        }
        match self.peek() {
            Some(b'{') => self.fields(path, depth),
            Some(b'[') => self.list(path, depth),
            Some(b'"') => self.string().map(Value::String),
            Some(_) => self.bare(),
            None => Err(self.error("unexpected end of input: expected a value")),
        }
    }

    fn fields(&mut self, path: Path, depth: usize) -> Result<Value, Error> {
        let mut map = Map::new();
        self.at += 1;
        self.skip_space();
        if self.take(b'}') {
            return Ok(Value::Object(map));
        }
        loop {
            self.skip_space();
            let position = self.position();
            let key = self.string()?;
            if map.contains_key(&key) {
                duplicate(&mut self.duplicates, self.source, position, &key)?;
            }
            self.skip_space();
            self.expect(b':')?;
            self.skip_space();
            let field = path.field(&key);
            self.positions.insert(field, FieldPositions { key: position, value: self.position() });
            map.insert(key, self.value(field, depth + 1)?);
            self.skip_space();
            if self.take(b'}') {
                return Ok(Value::Object(map));
            }
            self.expect(b',')?;
        }
    }

    fn list(&mut self, path: Path, depth: usize) -> Result<Value, Error> {
        let mut values = Vec::new();
        self.at += 1;
        self.skip_space();
        if self.take(b']') {
            return Ok(Value::Array(values));
        }
        loop {
            self.skip_space();
            let (element, position) = (path.element(values.len()), self.position());
            self.positions.insert(element, FieldPositions { key: position, value: position });
            values.push(self.value(element, depth + 1)?);
            self.skip_space();
            if self.take(b']') {
                return Ok(Value::Array(values));
            }
            self.expect(b',')?;
        }
    }

    fn string(&mut self) -> Result<String, Error> {
        if self.peek() != Some(b'"') {
            return Err(self.error("expected a double-quoted name"));
        }
        let (bytes, start) = (self.text.as_bytes(), self.at);
        let mut end = start + 1;
        while end < bytes.len() && bytes[end] != b'"' {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        let raw = self.text.get(start..=end).ok_or_else(|| self.error("unterminated string"))?;
        let text = serde_json::from_str(raw)
            .map_err(|_| self.error("a string contains an invalid escape sequence or a control character"))?;
        self.at = end + 1;
        Ok(text)
    }

    /// true, false, null, or a number.
    fn bare(&mut self) -> Result<Value, Error> {
        let rest = &self.text[self.at..];
        let end =
            rest.find(|c: char| c.is_whitespace() || matches!(c, ',' | ']' | '}' | ':' | '"')).unwrap_or(rest.len());
        let value = serde_json::from_str(&rest[..end])
            .map_err(|_| self.error(format!("{:?} is not a valid value: quote it if it is a string", &rest[..end])))?;
        self.at += end;
        Ok(value)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_there = self.peek() == Some(byte);
        self.at += usize::from(is_there);
        is_there
    }

    fn expect(&mut self, byte: u8) -> Result<(), Error> {
        if self.take(byte) {
            return Ok(());
        }
        Err(self.error(format!("expected '{}'", char::from(byte))))
    }

    fn skip_space(&mut self) {
        while let Some(byte @ (b' ' | b'\t' | b'\r' | b'\n')) = self.peek() {
            self.at += 1;
            if byte == b'\n' {
                self.line += 1;
                self.counted.set((self.at, 0));
            }
        }
    }

    fn position(&self) -> Position {
        let (from, before) = self.counted.get();
        let before = before + self.text.get(from..self.at).unwrap_or_default().chars().count();
        self.counted.set((self.at, before));
        Position { line: self.line, column: before + 1 }
    }

    fn error(&self, message: impl Into<String>) -> Error {
        error(self.source, self.position(), message)
    }
}
