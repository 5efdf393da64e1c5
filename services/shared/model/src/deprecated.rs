//! Names of earlier releases. The modules that had them export them again.
#![allow(deprecated)]

use crate::table;

#[deprecated(note = "use `model::table::Printer`")]
pub type Sheet = table::Printer;

#[deprecated(note = "use `model::table::printer`")]
pub fn sheet(api_version: &str, kind: &str) -> &'static table::Printer {
    table::printer(api_version, kind)
}
