//! Which plugins a profile enables at which extension points, and with which weights.
//!
//! Here a plugin is one rule. It prepares, filters, scores and reserves as one: what is disabled at one of these points only
//! is refused, except filtering and scoring, which are apart.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use super::document::ConfigurationFile;
use crate::{plugin::Plugin, profile::Profile};

/// Plugins of kube-scheduler that are missing here. To disable them changes nothing.
const MISSING: [&str; 4] =
    ["NodeDeclaredFeatures", "GangScheduling", "TopologyPlacementGenerator", "PodGroupPodsCount"];
const ALL: &str = "*";

/// Whether a plugin works at an extension point.
type HasPoint = fn(Plugin) -> bool;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PluginSet {
    enabled: Vec<Entry>,
    disabled: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    weight: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Points {
    multi_point: PluginSet,
    pre_enqueue: PluginSet,
    queue_sort: PluginSet,
    pre_filter: PluginSet,
    filter: PluginSet,
    post_filter: PluginSet,
    pre_score: PluginSet,
    score: PluginSet,
    reserve: PluginSet,
    permit: PluginSet,
    pre_bind: PluginSet,
    bind: PluginSet,
    post_bind: PluginSet,
}

pub fn apply(file: &ConfigurationFile, path: &str, value: &Value, profile: &mut Profile) -> Result<()> {
    let points: Points = file.read(path, value)?;
    let checked = |name: &str, set: &PluginSet, has_point: HasPoint| check(file, path, name, set, has_point);
    checked("multiPoint", &points.multi_point, |_| true)?;
    let everywhere = everywhere(&points.multi_point);
    let at = |set: &PluginSet, has_point: HasPoint| at_point(&everywhere, set, has_point);

    checked("filter", &points.filter, Plugin::is_filter)?;
    profile.filters = at(&points.filter, Plugin::is_filter).into_keys().collect();
    checked("score", &points.score, is_score)?;
    profile.scores = at(&points.score, is_score).into_iter().collect();
    checked("postFilter", &points.post_filter, is_post_filter)?;
    profile.can_preempt = at(&points.post_filter, is_post_filter).contains_key(&Plugin::DefaultPreemption);

    // What the scheduler cannot do without.
    let needed: [(&str, &PluginSet, HasPoint, Plugin); 3] = [
        ("preEnqueue", &points.pre_enqueue, is_gate, Plugin::SchedulingGates),
        ("queueSort", &points.queue_sort, |plugin| plugin == Plugin::PrioritySort, Plugin::PrioritySort),
        ("bind", &points.bind, |plugin| plugin == Plugin::DefaultBinder, Plugin::DefaultBinder),
    ];
    for (name, set, has_point, needed) in needed {
        checked(name, set, has_point)?;
        if !at(set, has_point).contains_key(&needed) {
            let why = format!("{} cannot be disabled: enable it here or in multiPoint", needed.name());
            return Err(file.wrong(&format!("{path}.{name}"), why));
        }
    }
    // Parts of filtering and scoring.
    let parts: [(&str, &PluginSet, HasPoint, &str); 4] = [
        ("preFilter", &points.pre_filter, Plugin::is_filter, "filter"),
        ("preScore", &points.pre_score, is_score, "score"),
        ("reserve", &points.reserve, prepares_binding, "filter"),
        ("preBind", &points.pre_bind, prepares_binding, "filter"),
    ];
    for (name, set, has_point, whole) in parts {
        checked(name, set, has_point)?;
        let has = at(set, has_point);
        let is_used = |plugin: Plugin| match whole {
            "score" => profile.weight(plugin) > 0,
            _ => profile.filters.contains(plugin),
        };
        let is_part = |plugin: &Plugin| has_point(*plugin) && is_used(*plugin) && !has.contains_key(plugin);
        if let Some(part) = Plugin::ALL.into_iter().find(is_part).filter(|part| set.disables(*part)) {
            let why = format!("{} cannot be partially disabled: also disable it in {whole}", part.name());
            return Err(file.wrong(&format!("{path}.{name}"), why));
        }
    }
    checked("permit", &points.permit, |_| false)?;
    checked("postBind", &points.post_bind, |_| false)
}

fn is_score(plugin: Plugin) -> bool {
    plugin.default_weight() > 0
}

fn is_gate(plugin: Plugin) -> bool {
    matches!(plugin, Plugin::SchedulingGates | Plugin::DefaultPreemption | Plugin::DynamicResources)
}

fn is_post_filter(plugin: Plugin) -> bool {
    matches!(plugin, Plugin::DefaultPreemption | Plugin::DynamicResources)
}

/// Whether it writes to claims before a pod is bound.
fn prepares_binding(plugin: Plugin) -> bool {
    matches!(plugin, Plugin::VolumeBinding | Plugin::DynamicResources)
}

/// Refuses names that are unknown, or that do nothing at this point.
fn check(file: &ConfigurationFile, path: &str, point: &str, set: &PluginSet, has_point: HasPoint) -> Result<()> {
    for (list, entries) in [("enabled", &set.enabled), ("disabled", &set.disabled)] {
        for (at, entry) in entries.iter().enumerate() {
            let path = format!("{path}.{point}.{list}[{at}]");
            let is_enabled = list == "enabled";
            match Plugin::named(&entry.name) {
                Some(plugin) if !is_enabled || has_point(plugin) => {}
                Some(_) => {
                    return Err(
                        file.wrong(&path, format!("{} does not implement the {point} extension point", entry.name))
                    );
                }
                None if !is_enabled && (entry.name == ALL || MISSING.contains(&entry.name.as_str())) => {}
                None => {
                    let names: Vec<&str> = Plugin::ALL.iter().map(|plugin| plugin.name()).collect();
                    let why = format!("unknown plugin {:?}; valid plugins: {}", entry.name, names.join(", "));
                    return Err(file.wrong(&path, why));
                }
            }
            if entry.weight.is_some_and(|weight| !(0..=i64::from(i32::MAX)).contains(&weight)) {
                return Err(file.wrong(&path, "the weight is negative or too large"));
            }
            if entries[..at].iter().any(|other| other.name == entry.name) {
                return Err(file.wrong(&path, format!("{} is listed twice", entry.name)));
            }
        }
    }
    Ok(())
}

impl Entry {
    /// As in Kubernetes, a plugin that is enabled without a weight has that of 1, whatever its default.
    fn weighted(&self) -> Option<(Plugin, i64)> {
        Some((Plugin::named(&self.name)?, self.weight.filter(|weight| *weight > 0).unwrap_or(1)))
    }
}

impl PluginSet {
    fn disables(&self, plugin: Plugin) -> bool {
        self.disabled.iter().any(|entry| entry.name == ALL || entry.name == plugin.name())
    }
}

/// The plugins enabled at all points, with their weights: the defaults, as far as they are not disabled, and those named.
fn everywhere(set: &PluginSet) -> BTreeMap<Plugin, i64> {
    let defaults = Plugin::ALL.into_iter().filter(|plugin| !set.disables(*plugin));
    let defaults = defaults.map(|plugin| (plugin, plugin.default_weight()));
    defaults.chain(set.enabled.iter().filter_map(Entry::weighted)).collect()
}

/// The plugins enabled at one point: what is said there comes before what is said for all.
fn at_point(everywhere: &BTreeMap<Plugin, i64>, set: &PluginSet, has_point: HasPoint) -> BTreeMap<Plugin, i64> {
    let general = everywhere.iter().map(|(plugin, weight)| (*plugin, *weight));
    let general = general.filter(|(plugin, _)| has_point(*plugin) && !set.disables(*plugin));
    general.chain(set.enabled.iter().filter_map(Entry::weighted)).collect()
}
