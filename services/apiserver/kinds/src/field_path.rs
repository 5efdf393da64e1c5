//! Paths of fields for validation errors. Even a valid pod has dozens, so they are formatted lazily or kept on the stack.

use std::{
    fmt::{self, Write},
    ops::Deref,
};

use smallvec::SmallVec;

/// Like `format!`, but returns a [`FieldPath`].
macro_rules! field_path {
    ($($argument:tt)*) => { $crate::field_path::FieldPath::new(format_args!($($argument)*)) };
}
pub(crate) use field_path;

/// A path that is formatted only for an error or a warning: a string reference or the result of `format_args!`.
pub(crate) trait LazyPath: fmt::Display + Copy {}

impl<T: fmt::Display + Copy> LazyPath for T {}

/// A path such as `spec.containers[0].image`.
pub(crate) struct FieldPath(SmallVec<[u8; 96]>);

impl FieldPath {
    pub fn new(text: fmt::Arguments<'_>) -> Self {
        let mut path = Self(SmallVec::new());
        let _ = path.write_fmt(text);
        path
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl Write for FieldPath {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend_from_slice(text.as_bytes());
        Ok(())
    }
}

impl Deref for FieldPath {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
