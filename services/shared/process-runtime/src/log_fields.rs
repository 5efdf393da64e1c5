//! Formats the fields of spans and events with a single write.

use std::fmt;

use smallvec::SmallVec;
use tracing_subscriber::{
    field::RecordFields,
    fmt::format::{DefaultFields, FormatFields, Writer},
};

/// Produces the same text as [`DefaultFields`]. That writes piece by piece, which reallocates the text of every new span four times.
pub(crate) struct BufferedFields;

impl<'writer> FormatFields<'writer> for BufferedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        if writer.has_ansi_escapes() {
            return DefaultFields::new().format_fields(writer, fields);
        }
        let mut buffer = Buffer(SmallVec::new());
        DefaultFields::new().format_fields(Writer::new(&mut buffer), fields)?;
        writer.write_str(&String::from_utf8_lossy(&buffer.0))
    }
}

struct Buffer(SmallVec<[u8; 256]>);

impl fmt::Write for Buffer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend_from_slice(text.as_bytes());
        Ok(())
    }
}
