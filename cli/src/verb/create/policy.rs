//! ResourceQuotas, PodDisruptionBudgets and PriorityClasses.

use anyhow::bail;
use serde_json::{Value, json};

use crate::verb::set::quantities;

/// Create a ResourceQuota. Example: `stay create quota team --hard=pods=10,requests.cpu=4`
#[derive(Debug, clap::Args)]
pub struct Quota {
    /// Name of the ResourceQuota
    pub name: String,
    /// Hard limits, such as pods=10,requests.cpu=4
    #[arg(long, default_value = "", value_name = "RESOURCES")]
    pub hard: String,
    /// Count only objects that match all of these scopes
    #[arg(long, value_delimiter = ',')]
    pub scopes: Vec<String>,
}

/// Create a PodDisruptionBudget. Example: `stay create pdb web --selector=app=web --min-available=2`
#[derive(Debug, clap::Args)]
pub struct Budget {
    /// Name of the PodDisruptionBudget
    pub name: String,
    /// Label selector for the pods to protect, such as key=value
    #[arg(long, required = true, value_delimiter = ',', value_name = "LABELS")]
    pub selector: Vec<String>,
    /// Minimum number or percentage of pods that must be available
    #[arg(long, required_unless_present = "max_unavailable", conflicts_with = "max_unavailable")]
    pub min_available: Option<String>,
    /// Maximum number or percentage of pods that can be unavailable
    #[arg(long)]
    pub max_unavailable: Option<String>,
}

/// Create a PriorityClass. Example: `stay create priorityclass high --value=1000`
#[derive(Debug, clap::Args)]
pub struct PriorityClass {
    /// Name of the PriorityClass
    pub name: String,
    /// Priority of pods in this class
    #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
    pub value: i32,
    /// Make this the default for pods without a priority class
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub global_default: bool,
    /// Description of when to use this class
    #[arg(long, default_value = "")]
    pub description: String,
    /// Whether pods in this class can preempt other pods
    #[arg(long, default_value = "PreemptLowerPriority", value_parser = ["PreemptLowerPriority", "Never"])]
    pub preemption_policy: String,
}

impl Quota {
    pub fn object(&self) -> anyhow::Result<Value> {
        let mut object = super::only_name("ResourceQuota", &self.name);
        object["spec"] = json!({"hard": quantities(&self.hard)?});
        if !self.scopes.is_empty() {
            object["spec"]["scopes"] = json!(self.scopes);
        }
        Ok(object)
    }
}

impl Budget {
    pub fn object(&self) -> anyhow::Result<Value> {
        let labels = crate::pairs::labels(&self.selector)?;
        let mut spec = json!({"selector": {"matchLabels": labels}});
        for (field, flag, amount) in [
            ("minAvailable", "min-available", &self.min_available),
            ("maxUnavailable", "max-unavailable", &self.max_unavailable),
        ] {
            let Some(amount) = amount else { continue };
            if amount.trim_end_matches('%').parse::<u32>().is_err() {
                bail!("invalid format specified for {flag}: use a number or a percentage, such as 2 or 50%");
            }
            spec[field] = amount.parse::<u32>().map_or_else(|_| amount.as_str().into(), Value::from);
        }
        let metadata = json!({"name": self.name});
        Ok(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata, "spec": spec}))
    }
}

impl PriorityClass {
    pub fn object(&self) -> Value {
        let mut object = json!({
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": {"name": self.name},
            "value": self.value,
            "preemptionPolicy": self.preemption_policy,
        });
        if self.global_default {
            object["globalDefault"] = true.into();
        }
        if !self.description.is_empty() {
            object["description"] = self.description.as_str().into();
        }
        object
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn budgets_quotas_and_priorities_are_created() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "create pdb web --selector=app=web --min-available=50% -o jsonpath={.spec}",
                expect![[r#"{"minAvailable":"50%","selector":{"matchLabels":{"app":"web"}}}"#]],
            )
            .await;
        fixture
            .check(
                "create quota team --hard=pods=10,requests.cpu=0.5 -o jsonpath={.spec}",
                expect![[r#"{"hard":{"pods":"10","requests.cpu":"500m"}}"#]],
            )
            .await;
        fixture.check("create pc high --value=1000", expect!["priorityclass.scheduling.k8s.io/high created\n"]).await;
        fixture
            .check(
                "create pdb web --selector=app=web --min-available=most",
                expect![[r#"
                    stderr: error: invalid format specified for min-available: use a number or a percentage, such as 2 or 50%
                    exit code 1
                "#]],
            )
            .await;
    }
}
