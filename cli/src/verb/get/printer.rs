//! [`Printer`]: the columns of a resource's table, built in, from the CustomResourceDefinition, or from the server.

use api_client::{CUSTOM_ARM, Error};
use model::{
    jsonpath::shown,
    table::{self, custom::CustomPrinter},
};
use proto::{codec::ResourceInfo, k8s::apiextensions::v1::CustomResourceDefinition};
use serde_json::Value;

use super::served::ServedTable;
use crate::{output::ResourceObject, session::Session};

/// Prints the objects of one resource as rows.
pub enum Printer {
    BuiltIn(&'static table::Printer),
    Custom(CustomPrinter),
    Served(ServedTable),
}

impl Printer {
    /// Reads the columns of a custom resource from its definition. Where there is none, or the user may not read it, the
    /// server prints: see [`Self::load`].
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn of(session: &Session, info: &ResourceInfo) -> anyhow::Result<Self> {
        if info.arm != CUSTOM_ARM {
            return Ok(Self::BuiltIn(table::printer(&info.api_version(), &info.resource.kind)));
        }
        let name = format!("{}.{}", info.resource.plural, info.resource.group);
        let definition: CustomResourceDefinition = match session.get_as("", &name).await {
            Ok(definition) => definition,
            Err(error) if matches!(error.downcast_ref(), Some(Error::Forbidden(_) | Error::NotFound(_))) => {
                return Ok(Self::Served(ServedTable::default()));
            }
            Err(error) => return Err(error),
        };
        let versions = definition.spec.map(|spec| spec.versions).unwrap_or_default();
        let version = versions.into_iter().find(|version| version.name == info.resource.version);
        let columns = version.map(|version| version.additional_printer_columns).unwrap_or_default();
        Ok(Self::Custom(CustomPrinter::new(&columns)))
    }

    /// Prepares the rows of these objects. Where the server prints no table, they get name and age.
    ///
    /// # Errors
    /// If an object cannot be decoded.
    pub async fn load(&mut self, session: &Session, objects: &[ResourceObject]) -> anyhow::Result<()> {
        if let Self::Served(table) = self {
            table.load(session, objects).await?;
            if table.columns.is_empty() && !objects.is_empty() {
                *self = Self::Custom(CustomPrinter::new(&[]));
            }
        }
        Ok(())
    }

    /// Name, and whether it is for `-o wide` alone.
    pub fn columns(&self) -> Vec<(&str, bool)> {
        match self {
            Self::BuiltIn(printer) => printer.columns.iter().map(|column| (column.name, column.wide)).collect(),
            Self::Served(table) => table.columns.iter().map(|(name, is_wide)| (name.as_str(), *is_wide)).collect(),
            Self::Custom(printer) => {
                printer.columns().iter().map(|column| (column.name.as_str(), column.priority > 0)).collect()
            }
        }
    }

    /// One cell for each column, at a time in seconds since 1970.
    ///
    /// # Errors
    /// If the object cannot be decoded.
    pub fn row(&self, found: &ResourceObject, now: i64) -> anyhow::Result<Vec<String>> {
        match self {
            Self::BuiltIn(printer) => {
                let row = printer.row(&found.object.raw, now)?;
                Ok(row.cells.iter().map(ToString::to_string).collect())
            }
            Self::Served(table) => Ok(table.row(&found.meta()?).iter().map(text).collect()),
            Self::Custom(printer) => Ok(printer.row(&found.value()?, now).iter().map(text).collect()),
        }
    }
}

/// A whole number has no fraction, as kubectl prints it.
fn text(cell: &Value) -> String {
    match cell.as_f64() {
        Some(number) if cell.is_f64() => number.to_string(),
        _ => shown(cell),
    }
}
