//! `stay api-resources`: the resources of the server, with short names and verbs.

use std::cmp::Reverse;

use serde_json::{Value, json};

use crate::{
    output::{self, Format, Streams, columns},
    resource::priority,
    session::Session,
};

/// List the resource types that the server supports
#[derive(Debug, clap::Args)]
pub struct ApiResources {
    /// List only namespaced resources; if false, list only cluster-scoped resources
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub namespaced: Option<bool>,
    /// List only resources in this API group; use "" for the core group
    #[arg(long)]
    pub api_group: Option<String>,
    /// List only resources in these categories
    #[arg(long, value_delimiter = ',')]
    pub categories: Vec<String>,
    /// List only resources that support all of these verbs
    #[arg(long, value_delimiter = ',')]
    pub verbs: Vec<String>,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Sort by name or kind [default: group and name]
    #[arg(long, value_name = "COLUMN", value_parser = ["name", "kind"])]
    pub sort_by: Option<String>,
    /// Output format: wide, name, json or yaml
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl ApiResources {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut resources = session.served().await?;
        resources.retain(|resource| {
            self.namespaced.is_none_or(|wanted| resource.namespaced == wanted)
                && self.api_group.as_ref().is_none_or(|group| *group == resource.group)
                && self.categories.iter().all(|category| resource.categories.contains(category))
                && self.verbs.iter().all(|verb| resource.verbs.contains(verb))
        });
        // Like kubectl, show only the preferred version.
        resources.sort_by_cached_key(|resource| {
            (resource.group.clone(), resource.plural.clone(), Reverse(priority(&resource.version)))
        });
        resources.dedup_by(|other, first| (&other.group, &other.plural) == (&first.group, &first.plural));
        match self.sort_by.as_deref() {
            Some("name") => resources.sort_by(|a, b| a.plural.cmp(&b.plural)),
            Some(_) => resources.sort_by(|a, b| a.kind.cmp(&b.kind)),
            None => {}
        }
        if self.output == Some(Format::Name) {
            for resource in &resources {
                let group = if resource.group.is_empty() { String::new() } else { format!(".{}", resource.group) };
                writeln!(streams.out, "{}{group}", resource.plural)?;
            }
            return Ok(());
        }
        if let Some(format) = self.output.as_ref().filter(|format| **format != Format::Wide) {
            let entries: Vec<Value> = resources.iter().map(entry).collect();
            let list = json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": "", "resources": entries});
            return output::print_value(streams.out, format, &list);
        }
        let is_wide = self.output == Some(Format::Wide);
        let mut rows = Vec::new();
        if !self.no_headers {
            rows.push(["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"].map(str::to_owned).to_vec());
            if is_wide {
                rows[0].extend(["VERBS", "CATEGORIES"].map(str::to_owned));
            }
        }
        for resource in resources {
            let api_version = if resource.group.is_empty() {
                resource.version
            } else {
                format!("{}/{}", resource.group, resource.version)
            };
            let mut row = vec![
                resource.plural,
                resource.short_names.join(","),
                api_version,
                resource.namespaced.to_string(),
                resource.kind,
            ];
            if is_wide {
                row.extend([resource.verbs.join(","), resource.categories.join(",")]);
            }
            rows.push(row);
        }
        Ok(columns::print(streams.out, &rows)?)
    }
}

/// As an APIResource, without empty lists and group.
fn entry(resource: &proto::schema::Resource) -> Value {
    let mut entry = json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "group": resource.group,
        "version": resource.version,
        "kind": resource.kind,
        "verbs": resource.verbs,
        "shortNames": resource.short_names,
        "categories": resource.categories,
    });
    if let Some(fields) = entry.as_object_mut() {
        fields.retain(|name, value| *value != json!([]) && (name != "group" || *value != ""));
    }
    entry
}
