//! Server-side printing: objects as rows of a Table, as `kubectl get` requests them.

use apiserver_request::{
    GroupVersionKind, StoredObject,
    status_error::{Result, StatusError},
};
use bytes::Bytes;
use model::table::{self, custom::CustomColumn};
use objects::{condition, phase};
use proto::k8s::meta::v1::ListMeta;
use serde_json::{Value, json};

use super::{
    accept::META,
    format::{IncludeObject, ResponseFormat, list_meta_json, partial_metadata_json},
};

/// The beginning of a Table, up to the opening bracket of its rows.
pub fn head(gvk: GroupVersionKind, format: ResponseFormat, meta: &ListMeta) -> Vec<u8> {
    if let Some(printer) = format.printer {
        let column = |column: &CustomColumn| {
            json!({
                "name": column.name,
                "type": column.type_name,
                "format": column.format,
                "description": column.description,
                "priority": column.priority,
            })
        };
        return head_with_columns(&printer.columns().iter().map(column).collect(), format, meta);
    }
    let column = |column: &table::Column| {
        json!({
            "name": column.name,
            "type": column.type_name(),
            "format": column.cell.format(),
            "description": column.description,
            "priority": i32::from(column.wide),
        })
    };
    let columns: Value = table::printer(gvk.api_version, gvk.kind).columns.iter().map(column).collect();
    head_with_columns(&columns, format, meta)
}

/// As [`head`], for the later events of a watch: the client has the columns already.
pub fn head_without_columns(format: ResponseFormat, meta: &ListMeta) -> Vec<u8> {
    head_with_columns(&Value::Null, format, meta)
}

fn head_with_columns(columns: &Value, format: ResponseFormat, meta: &ListMeta) -> Vec<u8> {
    let (version, meta) = (format.meta_version, list_meta_json(meta));
    format!(
        "{{\"kind\":\"Table\",\"apiVersion\":\"{version}\",\"metadata\":{meta},\"columnDefinitions\":{columns},\"rows\":["
    )
    .into_bytes()
}

/// One object as a row. Rows with metadata, the default, are cached in the object and shared by all watchers.
///
/// # Errors
/// If the stored bytes cannot be decoded.
pub fn row(stored: &StoredObject, format: ResponseFormat) -> Result<Bytes> {
    // Custom resources may get other columns while their objects are cached.
    if format.include == IncludeObject::Metadata && format.meta_version == META && format.printer.is_none() {
        let shared = stored.row(|stored| encode_row(stored, format).unwrap_or_default());
        if !shared.is_empty() {
            return Ok(shared);
        }
    }
    encode_row(stored, format)
}

fn encode_row(stored: &StoredObject, format: ResponseFormat) -> Result<Bytes> {
    if let Some(printer) = format.printer {
        let object: Value = serde_json::from_slice(&stored.json()?).map_err(StatusError::internal)?;
        return finish_row(&printer.row(&object, format.now).into(), None, stored, format);
    }
    let printer = table::printer(stored.gvk.api_version, stored.gvk.kind);
    let row = printer.row(&stored.raw, format.now).map_err(StatusError::internal)?;
    let cells: Value = printer.columns.iter().zip(row.cells).map(|(column, cell)| column.json(cell)).collect();
    finish_row(&cells, row.completed, stored, format)
}

fn finish_row(cells: &Value, completed: Option<&str>, stored: &StoredObject, format: ResponseFormat) -> Result<Bytes> {
    let mut out = format!("{{\"cells\":{cells}").into_bytes();
    if let Some(reason) = completed {
        let message =
            if reason == phase::pod::SUCCEEDED { "The pod has completed successfully." } else { "The pod failed." };
        let conditions =
            json!([{ "type": "Completed", "status": condition::TRUE, "reason": reason, "message": message }]);
        out.extend_from_slice(format!(",\"conditions\":{conditions}").as_bytes());
    }
    let object: Bytes = match format.include {
        IncludeObject::Nothing => Bytes::from_static(b"null"),
        IncludeObject::Metadata => partial_metadata_json(stored, format.meta_version)?.into(),
        IncludeObject::Object => stored.json()?,
    };
    out.extend_from_slice(b",\"object\":");
    out.extend_from_slice(&object);
    out.push(b'}');
    Ok(out.into())
}
