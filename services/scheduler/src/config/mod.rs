//! Reads kube-scheduler's configuration file: `KubeSchedulerConfiguration` of `kubescheduler.config.k8s.io/v1`.

mod arguments;
mod document;
mod plugins;
#[cfg(test)]
mod tests;

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use proto::k8s::core::v1::Pod;
use serde::Deserialize;
use serde_json::Value;
use tracing::warn;

use crate::{
    profile::{DEFAULT_SCHEDULER_NAME, Profile},
    queue::Backoff,
    requirements::PodRequirements,
};
use document::ConfigurationFile;

/// What the scheduler does with which pods.
#[derive(Clone, Debug, PartialEq)]
pub struct Configuration {
    /// Each has a name of its own.
    pub profiles: Vec<Arc<Profile>>,
    pub backoff: Backoff,
    /// The file's fields that have an effect, in JSON, for those who place pods as the scheduler would. `None` for the default
    /// profile alone.
    pub published: Option<String>,
}

/// Only the default profile.
impl Default for Configuration {
    fn default() -> Self {
        Self { profiles: vec![Profile::shared_default().clone()], backoff: Backoff::default(), published: None }
    }
}

/// The leader's lease has to stay a valid object, and a small one.
const PUBLISHED_BYTES_MAX: usize = 32 << 10;

/// Fields of other parts of kube-scheduler, and why they change nothing.
const WITHOUT_EFFECT: [(&str, &str); 6] = [
    ("parallelism", "scheduling is single-threaded"),
    ("leaderElection", "leader election always uses the lease kube-system/kube-scheduler"),
    ("clientConnection", "the API server connection is configured by forestay's flags"),
    ("enableProfiling", "profiling endpoints are not supported"),
    ("enableContentionProfiling", "profiling endpoints are not supported"),
    ("delayCacheUntilActive", "standby schedulers always keep their caches in sync"),
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    #[serde(default)]
    profiles: Vec<Value>,
    percentage_of_nodes_to_score: Option<i64>,
    pod_initial_backoff_seconds: Option<i64>,
    pod_max_backoff_seconds: Option<i64>,
    #[serde(default)]
    extenders: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ProfileFields {
    scheduler_name: Option<String>,
    percentage_of_nodes_to_score: Option<i64>,
    #[serde(default)]
    plugins: Value,
    #[serde(default)]
    plugin_config: Vec<Value>,
}

impl Configuration {
    /// Reads a file, and logs which of its fields have no effect.
    ///
    /// # Errors
    /// Names the file, the position and the field of what is wrong.
    pub fn read(path: &Path) -> Result<Self> {
        let text = user_files::text::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let (configuration, without_effect) = Self::parse(&text, &path.display().to_string())?;
        for (field, why) in without_effect {
            warn!(file = %path.display(), field, why, "a scheduler configuration field has no effect");
        }
        Ok(configuration)
    }

    /// As [`Self::read`], from the text of the file `source`. Also returns the fields without effect, and why they have none.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn parse(text: &str, source: &str) -> Result<(Self, Vec<(&'static str, &'static str)>)> {
        let mut file = ConfigurationFile::parse(text, source)?;
        let without_effect = WITHOUT_EFFECT.into_iter().filter(|(field, _)| file.take(field)).collect();
        let fields: Fields = file.read("", file.root())?;
        if !fields.extenders.is_empty() {
            let why = "extenders are not supported: remove them";
            return Err(file.wrong("extenders", why));
        }
        let percentage = percentage(&file, "percentageOfNodesToScore", fields.percentage_of_nodes_to_score)?;
        let mut profiles: Vec<Arc<Profile>> = Vec::new();
        for (at, value) in fields.profiles.iter().enumerate() {
            let path = format!("profiles[{at}]");
            let profile = profile(&file, &path, value, percentage, fields.profiles.len())?;
            if profiles.iter().any(|other| other.scheduler_name == profile.scheduler_name) {
                let why = format!("duplicate profile name {:?}: rename one of the profiles", profile.scheduler_name);
                return Err(file.wrong(&format!("{path}.schedulerName"), why));
            }
            profiles.push(Arc::new(profile));
        }
        if profiles.is_empty() {
            profiles.push(Arc::new(Profile { percentage_of_nodes: percentage, ..Profile::default() }));
        }
        let seconds = |seconds: Option<i64>, default: Duration| seconds.unwrap_or(default.as_secs() as i64);
        let default = Backoff::default();
        let initial = seconds(fields.pod_initial_backoff_seconds, default.initial);
        let max = seconds(fields.pod_max_backoff_seconds, default.max);
        if initial <= 0 {
            return Err(file.wrong("podInitialBackoffSeconds", format!("must be greater than 0, but is {initial}")));
        }
        if max < initial {
            let why = format!("must not be less than podInitialBackoffSeconds ({initial}), but is {max}");
            return Err(file.wrong("podMaxBackoffSeconds", why));
        }
        let duration = |seconds: i64| Duration::from_secs(seconds.unsigned_abs());
        let backoff = Backoff { initial: duration(initial), max: duration(max) };
        let published = (profiles != Self::default().profiles).then(|| file.to_json());
        let published =
            published.map(|json| if json.len() > PUBLISHED_BYTES_MAX { "too large".to_owned() } else { json });
        Ok((Self { profiles, backoff, published }, without_effect))
    }

    /// The profile for pods with this `schedulerName`; `None` if another scheduler has to schedule them.
    pub fn profile(&self, scheduler_name: &str) -> Option<&Arc<Profile>> {
        let name = if scheduler_name.is_empty() { DEFAULT_SCHEDULER_NAME } else { scheduler_name };
        self.profiles.iter().find(|profile| profile.scheduler_name == name)
    }

    /// What a pod requires, by its profile; by the default one if another scheduler has to schedule it.
    pub fn requirements(&self, pod: &Pod) -> PodRequirements {
        let profile = self.profile(&objects::pod::spec(pod).scheduler_name);
        let requirements = PodRequirements::of(pod);
        PodRequirements { profile: profile.cloned().unwrap_or_else(|| requirements.profile.clone()), ..requirements }
    }
}

fn profile(
    file: &ConfigurationFile,
    path: &str,
    value: &Value,
    percentage_of_all: Option<u8>,
    profiles: usize,
) -> Result<Profile> {
    let fields: ProfileFields = file.read(path, value)?;
    // Kubernetes' default is for a single profile only.
    let name = fields.scheduler_name.or_else(|| (profiles == 1).then(|| DEFAULT_SCHEDULER_NAME.to_owned()));
    let name = name.filter(|name| !name.is_empty());
    let name = name.ok_or_else(|| file.wrong(path, "schedulerName is missing: pods use it to select a profile"))?;
    let own = percentage(file, &format!("{path}.percentageOfNodesToScore"), fields.percentage_of_nodes_to_score)?;
    let mut profile =
        Profile { scheduler_name: name, percentage_of_nodes: own.or(percentage_of_all), ..Profile::default() };
    if !fields.plugins.is_null() {
        plugins::apply(file, &format!("{path}.plugins"), &fields.plugins, &mut profile)?;
    }
    arguments::apply(file, &format!("{path}.pluginConfig"), &fields.plugin_config, &mut profile)?;
    Ok(profile)
}

fn percentage(file: &ConfigurationFile, path: &str, given: Option<i64>) -> Result<Option<u8>> {
    let checked = |given| u8::try_from(given).ok().filter(|given| *given <= 100);
    match given.map(|given| checked(given).ok_or(given)) {
        None => Ok(None),
        Some(Ok(percentage)) => Ok(Some(percentage)),
        Some(Err(given)) => Err(file.wrong(path, format!("{given} is not a percentage between 0 and 100"))),
    }
}
