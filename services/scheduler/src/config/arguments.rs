//! The arguments of plugins: `pluginConfig`.

use std::time::Duration;

use anyhow::Result;
use prost::Message;
use proto::{
    codec::{schema, value_to_proto},
    k8s::core::v1::{NodeAffinity, Pod, TopologySpreadConstraint},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::document::{API_VERSION, ConfigurationFile};
use crate::{
    plugin::Plugin,
    profile::{DefaultSpread, IgnoredResources, Profile, ResourceScoring, ScoringStrategy},
    resources::ResourceName,
    spread::{DO_NOT_SCHEDULE, SCHEDULE_ANYWAY},
};

/// Scores in a file go to 10, here to 100.
const SCORE_FACTOR: i64 = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PluginConfig {
    name: String,
    #[serde(default)]
    args: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DefaultPreemptionArgs {
    min_candidate_nodes_percentage: Option<i64>,
    min_candidate_nodes_absolute: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct InterPodAffinityArgs {
    hard_pod_affinity_weight: Option<i64>,
    #[serde(default)]
    ignore_preferred_terms_of_existing_pods: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NodeAffinityArgs {
    #[serde(default)]
    added_affinity: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BalancedAllocationArgs {
    #[serde(default)]
    resources: Vec<Resource>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct FitArgs {
    #[serde(default)]
    ignored_resources: Vec<String>,
    #[serde(default)]
    ignored_resource_groups: Vec<String>,
    scoring_strategy: Option<Strategy>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Strategy {
    r#type: Option<String>,
    #[serde(default)]
    resources: Vec<Resource>,
    requested_to_capacity_ratio: Option<Ratio>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Resource {
    name: String,
    weight: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Ratio {
    #[serde(default)]
    shape: Vec<Point>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Point {
    utilization: i64,
    score: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SpreadArgs {
    #[serde(default)]
    default_constraints: Vec<Value>,
    defaulting_type: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct VolumeBindingArgs {
    bind_timeout_seconds: Option<i64>,
}

pub fn apply(file: &ConfigurationFile, path: &str, configs: &[Value], profile: &mut Profile) -> Result<()> {
    let mut names: Vec<String> = Vec::new();
    for (at, config) in configs.iter().enumerate() {
        let path = format!("{path}[{at}]");
        let PluginConfig { name, args } = file.read(&path, config)?;
        if names.contains(&name) {
            return Err(file.wrong(&path, format!("the arguments for {name} are specified twice")));
        }
        let args = Arguments { file, path: format!("{path}.args"), value: args };
        args.without_kind(&name)?.apply(&name, profile)?;
        names.push(name);
    }
    Ok(())
}

/// The arguments of one plugin.
struct Arguments<'a> {
    file: &'a ConfigurationFile,
    path: String,
    value: Value,
}

impl Arguments<'_> {
    /// They may say what they are.
    fn without_kind(mut self, plugin: &str) -> Result<Self> {
        if self.value.is_null() {
            self.value = json!({});
        }
        let kind = format!("{plugin}Args");
        for (field, expected) in [("apiVersion", API_VERSION), ("kind", kind.as_str())] {
            let found = self.value.as_object_mut().and_then(|fields| fields.shift_remove(field));
            if found.is_some_and(|found| found != expected) {
                return Err(self.wrong(field, format!("must be {expected:?} or omitted")));
            }
        }
        Ok(self)
    }

    fn wrong(&self, field: &str, why: impl std::fmt::Display) -> anyhow::Error {
        self.file.wrong(&format!("{}.{field}", self.path), why)
    }

    /// A number within limits.
    fn number(&self, field: &str, given: Option<i64>, default: i64, min: i64, max: i64) -> Result<i64> {
        match given.unwrap_or(default) {
            number if (min..=max).contains(&number) => Ok(number),
            number => Err(self.wrong(field, format!("{number} is not between {min} and {max}"))),
        }
    }

    fn apply(&self, plugin: &str, profile: &mut Profile) -> Result<()> {
        match Plugin::named(plugin) {
            Some(Plugin::DefaultPreemption) => self.preemption(profile),
            Some(Plugin::InterPodAffinity) => {
                let args: InterPodAffinityArgs = self.file.read(&self.path, &self.value)?;
                let weight = self.number("hardPodAffinityWeight", args.hard_pod_affinity_weight, 1, 0, 100)?;
                profile.required_affinity_weight = weight;
                profile.ignores_preferences_of_others = args.ignore_preferred_terms_of_existing_pods;
                Ok(())
            }
            Some(Plugin::NodeAffinity) => {
                let args: NodeAffinityArgs = self.file.read(&self.path, &self.value)?;
                profile.added_affinity = self.node_affinity(&args.added_affinity)?;
                Ok(())
            }
            Some(Plugin::NodeResourcesBalancedAllocation) => {
                let args: BalancedAllocationArgs = self.file.read(&self.path, &self.value)?;
                if args.resources.iter().any(|resource| resource.weight.unwrap_or(1) > 1) {
                    return Err(self.wrong("resources", "all resources are weighted equally: omit the weights"));
                }
                if !args.resources.is_empty() {
                    let resources = self.resources("resources", &args.resources)?;
                    profile.balanced_resources = resources.into_iter().map(|(resource, _)| resource).collect();
                }
                Ok(())
            }
            Some(Plugin::NodeResourcesFit) => self.fit(profile),
            Some(Plugin::PodTopologySpread) => self.spread(profile),
            Some(Plugin::VolumeBinding) => {
                let args: VolumeBindingArgs = self.file.read(&self.path, &self.value)?;
                let seconds = self.number("bindTimeoutSeconds", args.bind_timeout_seconds, 600, 0, i64::MAX)?;
                profile.volume_binding_timeout = Duration::from_secs(seconds.unsigned_abs());
                Ok(())
            }
            Some(_) if self.value == json!({}) => Ok(()),
            Some(_) => Err(self.file.wrong(&self.path, format!("{plugin} does not accept arguments"))),
            None => Err(self.file.wrong(&self.path, format!("unknown plugin {plugin:?}"))),
        }
    }

    fn preemption(&self, profile: &mut Profile) -> Result<()> {
        let args: DefaultPreemptionArgs = self.file.read(&self.path, &self.value)?;
        let share = args.min_candidate_nodes_percentage;
        let share = self.number("minCandidateNodesPercentage", share, 10, 0, 100)?;
        let min = args.min_candidate_nodes_absolute;
        let min = self.number("minCandidateNodesAbsolute", min, 100, 0, i64::from(i32::MAX))?;
        if share == 0 && min == 0 {
            let why = "this field and minCandidateNodesPercentage are both 0, so no node can be selected: set at least one of them to a positive value";
            return Err(self.wrong("minCandidateNodesAbsolute", why));
        }
        (profile.preemption_nodes_percentage, profile.preemption_nodes_min) = (share as usize, min as usize);
        Ok(())
    }

    /// Resources with their weights.
    fn resources(&self, field: &str, resources: &[Resource]) -> Result<Vec<(ResourceName, i64)>> {
        let mut read = Vec::new();
        for (at, resource) in resources.iter().enumerate() {
            // As in Kubernetes, 0 stands for the default.
            let weight = resource.weight.filter(|weight| *weight != 0);
            let weight = self.number(&format!("{field}[{at}].weight"), weight, 1, 1, 100)?;
            if resources[..at].iter().any(|other| other.name == resource.name) {
                return Err(self.wrong(&format!("{field}[{at}]"), format!("{} is listed twice", resource.name)));
            }
            read.push((ResourceName::of(&resource.name), weight));
        }
        Ok(read)
    }

    fn fit(&self, profile: &mut Profile) -> Result<()> {
        let args: FitArgs = self.file.read(&self.path, &self.value)?;
        if let Some(group) = args.ignored_resource_groups.iter().find(|group| group.contains('/')) {
            return Err(
                self.wrong("ignoredResourceGroups", format!("{group:?}: specify only the part before the slash"))
            );
        }
        profile.ignored_resources =
            IgnoredResources { names: args.ignored_resources, groups: args.ignored_resource_groups };
        let Some(strategy) = args.scoring_strategy else { return Ok(()) };
        let shape = strategy.requested_to_capacity_ratio.map(|ratio| ratio.shape);
        let field = "scoringStrategy.requestedToCapacityRatio";
        let chosen = match (strategy.r#type.as_deref(), shape) {
            (Some("RequestedToCapacityRatio"), Some(shape)) => self.shape(&format!("{field}.shape"), &shape)?,
            (Some("RequestedToCapacityRatio"), None) => return Err(self.wrong(field, "a shape is required")),
            (_, Some(_)) => return Err(self.wrong(field, "this field is valid only for type RequestedToCapacityRatio")),
            (None | Some("LeastAllocated"), None) => ScoringStrategy::LeastAllocated,
            (Some("MostAllocated"), None) => ScoringStrategy::MostAllocated,
            (Some(other), None) => {
                let why = format!(
                    "invalid value {other:?}; must be LeastAllocated, MostAllocated or RequestedToCapacityRatio"
                );
                return Err(self.wrong("scoringStrategy.type", why));
            }
        };
        let resources = match strategy.resources.as_slice() {
            [] => profile.resource_scoring.resources.clone(),
            given => self.resources("scoringStrategy.resources", given)?,
        };
        profile.resource_scoring = ResourceScoring { strategy: chosen, resources };
        Ok(())
    }

    fn shape(&self, field: &str, shape: &[Point]) -> Result<ScoringStrategy> {
        if shape.is_empty() {
            return Err(self.wrong(field, "at least one point is required"));
        }
        let mut points: Vec<(i64, i64)> = Vec::new();
        for (at, point) in shape.iter().enumerate() {
            let utilization = self.number(&format!("{field}[{at}].utilization"), Some(point.utilization), 0, 0, 100)?;
            let score = self.number(&format!("{field}[{at}].score"), Some(point.score), 0, 0, 10)?;
            if points.last().is_some_and(|(before, _)| *before >= utilization) {
                return Err(self.wrong(&format!("{field}[{at}].utilization"), "points must be sorted by utilization"));
            }
            points.push((utilization, score * SCORE_FACTOR));
        }
        Ok(ScoringStrategy::RequestedToCapacityRatio(points))
    }

    fn spread(&self, profile: &mut Profile) -> Result<()> {
        let args: SpreadArgs = self.file.read(&self.path, &self.value)?;
        let is_list = match args.defaulting_type.as_deref() {
            None | Some("System") => false,
            Some("List") => true,
            Some(other) => {
                return Err(self.wrong("defaultingType", format!("invalid value {other:?}; must be System or List")));
            }
        };
        if !is_list && !args.default_constraints.is_empty() {
            return Err(self.wrong("defaultConstraints", "requires `defaultingType: List`"));
        }
        let constraints = self.constraints(&args.default_constraints)?;
        profile.default_spread = if is_list { DefaultSpread::List(constraints) } else { DefaultSpread::System };
        Ok(())
    }

    fn constraints(&self, values: &[Value]) -> Result<Vec<TopologySpreadConstraint>> {
        let spec = json!({ "topologySpreadConstraints": values });
        let constraints = self.pod("defaultConstraints", &spec)?.spec.unwrap_or_default().topology_spread_constraints;
        for (at, constraint) in constraints.iter().enumerate() {
            let is_repeated = constraints[..at].iter().any(|other| {
                other.topology_key == constraint.topology_key
                    && other.when_unsatisfiable == constraint.when_unsatisfiable
            });
            let is_effect = [DO_NOT_SCHEDULE, SCHEDULE_ANYWAY].contains(&constraint.when_unsatisfiable.as_str());
            for (field, is_wrong, why) in [
                ("maxSkew", constraint.max_skew <= 0, "must be greater than 0"),
                ("topologyKey", constraint.topology_key.is_empty(), "must be a node label key"),
                ("whenUnsatisfiable", !is_effect, "must be DoNotSchedule or ScheduleAnyway"),
                (
                    "labelSelector",
                    constraint.label_selector.is_some(),
                    "must be omitted: the selector is derived from each pod",
                ),
                ("topologyKey", is_repeated, "another constraint has the same key and whenUnsatisfiable value"),
            ] {
                if is_wrong {
                    return Err(self.wrong(&format!("defaultConstraints[{at}].{field}"), why));
                }
            }
        }
        Ok(constraints)
    }

    fn node_affinity(&self, value: &Value) -> Result<Option<NodeAffinity>> {
        if value.is_null() {
            return Ok(None);
        }
        let pod = self.pod("addedAffinity", &json!({ "affinity": { "nodeAffinity": value } }))?;
        Ok(pod.spec.and_then(|spec| spec.affinity).and_then(|affinity| affinity.node_affinity))
    }

    /// Reads fields of the core API as those of a pod, which has them too.
    fn pod(&self, field: &str, spec: &Value) -> Result<Pod> {
        let message = schema().resource("", "pods").map(|resource| resource.message);
        let message = message.ok_or_else(|| self.wrong(field, "the schema does not define the Pod type"))?;
        let decoded = value_to_proto(message, &json!({ "spec": spec })).map_err(|error| self.wrong(field, error))?;
        if let Some(issue) = decoded.issues.first() {
            return Err(self.wrong(field, format!("unknown field {:?}", issue.name)));
        }
        Pod::decode(bytes::Bytes::from(decoded.bytes)).map_err(|error| self.wrong(field, error))
    }
}
