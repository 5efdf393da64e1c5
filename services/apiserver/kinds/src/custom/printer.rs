//! Printers of custom resources, which live as long as the process: responses and watches refer to them without counting
//! references. Equal columns share one, so only definitions with new columns need memory: about 1 KiB each.

use std::{collections::HashMap, sync::LazyLock};

use model::table::custom::CustomPrinter;
use parking_lot::Mutex;
use prost::Message;
use proto::k8s::apiextensions::v1::{CustomResourceColumnDefinition, CustomResourceDefinitionVersion};

static PRINTERS: LazyLock<Mutex<HashMap<Vec<u8>, &'static CustomPrinter>>> = LazyLock::new(Mutex::default);

/// The printer with these columns.
pub(crate) fn printer(columns: &[CustomResourceColumnDefinition]) -> &'static CustomPrinter {
    let additional_printer_columns = columns.to_vec();
    let key = CustomResourceDefinitionVersion { additional_printer_columns, ..Default::default() }.encode_to_vec();
    PRINTERS.lock().entry(key).or_insert_with(|| Box::leak(Box::new(CustomPrinter::new(columns))))
}
