//! [`ServedTable`]: the table that the server prints for objects whose columns only it knows.

use std::collections::BTreeMap;

use api_client::Target;
use proto::k8s::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::{
    output::ResourceObject,
    session::{
        Session,
        rest::{self, Call},
        target,
    },
};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

#[derive(Default)]
pub struct ServedTable {
    /// Name, and whether it is for `-o wide` alone.
    pub columns: Vec<(String, bool)>,
    /// By namespace and name.
    rows: BTreeMap<(String, String), Vec<Value>>,
}

impl ServedTable {
    /// Asks for the rows of objects of one resource: as a list if they are several, and for each that the list lacks.
    pub async fn load(&mut self, session: &Session, objects: &[ResourceObject]) -> anyhow::Result<()> {
        let target = |found: &ResourceObject| found.meta().map(|meta| target(found.info, &meta.namespace, &meta.name));
        let targets = objects.iter().map(target).collect::<anyhow::Result<Vec<Target>>>()?;
        if let [first, _, ..] = &targets[..] {
            let is_shared = targets.iter().all(|other| other.namespace == first.namespace);
            let namespace = if is_shared { first.namespace.clone() } else { String::new() };
            self.ask(session, &Target { namespace, name: String::new(), ..first.clone() }).await;
        }
        for target in &targets {
            if targets.len() == 1 || !self.rows.contains_key(&(target.namespace.clone(), target.name.clone())) {
                self.ask(session, target).await;
            }
        }
        Ok(())
    }

    /// A refusal is no error: the object has been read, and may be gone by now. It keeps its last row.
    async fn ask(&mut self, session: &Session, target: &Target) {
        let table =
            Call { accept: TABLE, ..Call::get(rest::path(target, &[])) }.json(session).await.unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if let Some(columns) = table["columnDefinitions"].as_array() {
            let column = |column: &Value| (text(&column["name"]), column["priority"].as_i64().unwrap_or(0) > 0);
            self.columns = columns.iter().map(column).collect();
        }
        for row in table["rows"].as_array().into_iter().flatten() {
            let (meta, cells) = (&row["object"]["metadata"], row["cells"].as_array().cloned().unwrap_or_default());
            self.rows.insert((text(&meta["namespace"]), text(&meta["name"])), cells);
        }
    }

    /// One cell for each column; only the name for an object that the server has not printed.
    pub fn row(&self, meta: &ObjectMeta) -> Vec<Value> {
        let row = self.rows.get(&(meta.namespace.clone(), meta.name.clone()));
        let mut cells = row.cloned().unwrap_or_else(|| vec![meta.name.as_str().into()]);
        cells.resize(self.columns.len(), Value::Null);
        cells
    }
}
