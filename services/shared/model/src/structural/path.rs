//! The way from an object to a value within it. It becomes text only where something is wrong.

use std::fmt;

use proto::codec::abridged;

/// A path, linked to the one it extends.
#[derive(Clone, Copy)]
pub(super) enum Path<'a> {
    Root,
    Field(&'a Path<'a>, &'a str),
    /// The key of a map: `[key]` in most messages.
    Key(&'a Path<'a>, &'a str),
    Index(&'a Path<'a>, usize),
}

impl<'a> Path<'a> {
    pub fn field(&'a self, name: &'a str) -> Self {
        Self::Field(self, name)
    }

    pub fn key(&'a self, name: &'a str) -> Self {
        Self::Key(self, name)
    }

    pub fn index(&'a self, index: usize) -> Self {
        Self::Index(self, index)
    }

    /// `spec.limits.cpu`, where [`fmt::Display`] has `spec.limits[cpu]`.
    pub fn dotted(&self) -> String {
        let mut text = String::new();
        self.write(&mut text, true).expect("a String takes everything");
        text
    }

    fn write(&self, out: &mut impl fmt::Write, is_dotted: bool) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Key(parent, name) if !is_dotted => {
                parent.write(out, is_dotted)?;
                write!(out, "[{}]", abridged(name))
            }
            Self::Field(parent, name) | Self::Key(parent, name) => {
                parent.write(out, is_dotted)?;
                let dot = if matches!(parent, Self::Root) { "" } else { "." };
                write!(out, "{dot}{}", abridged(name))
            }
            Self::Index(parent, index) => {
                parent.write(out, is_dotted)?;
                write!(out, "[{index}]")
            }
        }
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(out, false)
    }
}
