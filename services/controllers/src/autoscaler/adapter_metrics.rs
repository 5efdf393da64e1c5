//! The metrics that adapters serve: what each asks for. Pure.

use objects::{reason, resources::Amount, selector::Labels};
use proto::k8s::{
    autoscaling::v2::{
        ExternalMetricStatus, MetricIdentifier, MetricSpec, MetricStatus, MetricTarget, MetricValueStatus,
        ObjectMetricStatus, PodsMetricStatus,
    },
    resource::Quantity,
};

use super::{
    adapter::{MetricValue, Values},
    metrics::{Failure, Proposal},
    replica_calculator::{PodUsage, recommend_by_share, recommend_by_total, recommend_by_values},
};

/// What was read of an autoscaler's metrics.
pub struct Adapters<'a> {
    pub namespace: &'a str,
    pub values: &'a [(MetricSpec, Values)],
}

/// What a total value asks for.
struct Scaled {
    replicas: i32,
    current: MetricValueStatus,
}

impl Adapters<'_> {
    /// What a metric of an adapter asks for, and its value.
    pub(super) fn measure(
        &self,
        metric: &MetricSpec,
        usage: &PodUsage<'_>,
    ) -> Result<(Proposal, MetricStatus), Failure> {
        let status = MetricStatus { r#type: metric.r#type.clone(), ..MetricStatus::default() };
        if let Some(source) = &metric.pods {
            let identifier = source.metric.clone().unwrap_or_default();
            let found = self.of_pods(metric, &identifier.name, source.target.as_ref(), usage);
            let (replicas, current) = found.map_err(|error| Failure {
                reason: reason::FAILED_GET_PODS_METRIC,
                error,
                context: "failed to get pods metric value".to_owned(),
            })?;
            let proposal = Proposal { replicas, metric: format!("pods metric {}", identifier.name) };
            let pods = Some(PodsMetricStatus { metric: Some(identifier), current: Some(current) });
            return Ok((proposal, MetricStatus { pods, ..status }));
        }
        if let Some(source) = &metric.object {
            let identifier = source.metric.clone().unwrap_or_default();
            let target = source.target.clone().unwrap_or_default();
            let (proposal, current) = self.of_object(metric, &identifier, &target, usage)?;
            let described_object = source.described_object.clone();
            let object =
                Some(ObjectMetricStatus { described_object, metric: Some(identifier), current: Some(current) });
            return Ok((proposal, MetricStatus { object, ..status }));
        }
        if let Some(source) = &metric.external {
            let identifier = source.metric.clone().unwrap_or_default();
            let target = source.target.clone().unwrap_or_default();
            let (proposal, current) = self.of_external(metric, &identifier, &target, usage)?;
            let external = Some(ExternalMetricStatus { metric: Some(identifier), current: Some(current) });
            return Ok((proposal, MetricStatus { external, ..status }));
        }
        let error = format!("unknown metric source type {:?}", metric.r#type);
        Err(Failure { reason: "InvalidMetricSourceType", error, context: "failed to get a metric value".into() })
    }

    fn of_pods(
        &self,
        metric: &MetricSpec,
        name: &str,
        target: Option<&MetricTarget>,
        usage: &PodUsage<'_>,
    ) -> Result<(i32, MetricValueStatus), String> {
        let values = self.values(metric, "custom").map_err(|error| format!("unable to get metric {name}: {error}"))?;
        let average = target.and_then(|target| milli(target.average_value.as_ref())).unwrap_or(0);
        let found = recommend_by_values(usage, values, average)?;
        Ok((found.replicas, of_average(found.average_milli)))
    }

    fn of_object(
        &self,
        metric: &MetricSpec,
        identifier: &MetricIdentifier,
        target: &MetricTarget,
        usage: &PodUsage<'_>,
    ) -> Result<(Proposal, MetricValueStatus), Failure> {
        let name = &identifier.name;
        let object = metric.object.as_ref().and_then(|source| source.described_object.clone()).unwrap_or_default();
        let failure = |error: String, detail: &str| Failure {
            reason: reason::FAILED_GET_OBJECT_METRIC,
            error,
            context: format!("failed to get object metric value{detail}"),
        };
        let value = || {
            let values = self.values(metric, "custom").and_then(|values| match values {
                [value] => Ok(value.milli),
                _ => Err(unfetched(
                    "custom",
                    &format!(
                        "the custom metrics API server returned {} results when we asked for exactly one",
                        values.len()
                    ),
                )),
            });
            let place = format!("{} {}/{}", object.kind, self.namespace, object.name);
            values.map_err(|error| format!("unable to get metric {name}: {error} on {place}"))
        };
        if let (Some(total), true) = (milli(target.value.as_ref()), target.r#type != "AverageValue") {
            let scaled = value().and_then(|value| by_total(usage, value, total)).map_err(|error| failure(error, ""))?;
            return Ok(scaled.proposal(format!("{} metric {name}", object.kind)));
        }
        if let Some(average) = milli(target.average_value.as_ref()) {
            let detail = format!(": failed to get {name} object metric");
            let scaled =
                value().map(|value| by_share(usage, value, average)).map_err(|error| failure(error, &detail))?;
            return Ok(scaled.proposal(format!("external metric {name}({})", shown(identifier))));
        }
        let error = "invalid object metric source: neither a value target nor an average value target was set";
        Err(failure(error.to_owned(), ""))
    }

    fn of_external(
        &self,
        metric: &MetricSpec,
        identifier: &MetricIdentifier,
        target: &MetricTarget,
        usage: &PodUsage<'_>,
    ) -> Result<(Proposal, MetricValueStatus), Failure> {
        let name = &identifier.name;
        let failure = |error: String, detail: &str| Failure {
            reason: reason::FAILED_GET_EXTERNAL_METRIC,
            error,
            context: format!("failed to get {name} external metric value{detail}"),
        };
        let value = || {
            let values = self.values(metric, "external").map_err(|error| {
                format!("unable to get external metric {}/{name}/{}: {error}", self.namespace, shown(identifier))
            })?;
            Ok(values.iter().fold(0_i64, |sum, value| sum.saturating_add(value.milli)))
        };
        let named = format!("external metric {name}({})", shown(identifier));
        if let Some(average) = milli(target.average_value.as_ref()) {
            let detail = format!(": failed to get {name} external metric");
            let scaled =
                value().map(|value| by_share(usage, value, average)).map_err(|error| failure(error, &detail))?;
            return Ok(scaled.proposal(named));
        }
        if let Some(total) = milli(target.value.as_ref()) {
            let detail = format!(": failed to get external metric {name}");
            let scaled = value().and_then(|value| by_total(usage, value, total));
            return Ok(scaled.map_err(|error| failure(error, &detail))?.proposal(named));
        }
        let error = "invalid external metric source: neither a value target nor an average value target was set";
        Err(failure(error.to_owned(), ""))
    }

    /// The values of a metric, at least one.
    fn values(&self, metric: &MetricSpec, api: &str) -> Result<&[MetricValue], String> {
        let read = self.values.iter().find(|(read, _)| read == metric).map(|(_, values)| values);
        match read {
            Some(Ok(values)) if !values.is_empty() => Ok(values),
            Some(Ok(_)) => Err(format!("no metrics returned from {api} metrics API")),
            Some(Err(error)) => Err(unfetched(api, error)),
            None => Err(unfetched(api, "the metric has not been fetched yet")),
        }
    }
}

fn unfetched(api: &str, error: &str) -> String {
    format!("unable to fetch metrics from {api} metrics API: {error}")
}

impl Scaled {
    fn proposal(self, metric: String) -> (Proposal, MetricValueStatus) {
        (Proposal { replicas: self.replicas, metric }, self.current)
    }
}

fn by_total(usage: &PodUsage<'_>, value: i64, target: i64) -> Result<Scaled, String> {
    let current = MetricValueStatus { value: Some(Amount::milli(value).quantity()), ..MetricValueStatus::default() };
    Ok(Scaled { replicas: recommend_by_total(usage, value, target)?, current })
}

fn by_share(usage: &PodUsage<'_>, value: i64, average: i64) -> Scaled {
    let (replicas, share) = recommend_by_share(usage, value, average);
    Scaled { replicas, current: of_average(share) }
}

fn of_average(milli: i64) -> MetricValueStatus {
    MetricValueStatus { average_value: Some(Amount::milli(milli).quantity()), ..MetricValueStatus::default() }
}

fn milli(quantity: Option<&Quantity>) -> Option<i64> {
    quantity.and_then(Amount::of).map(|amount| amount.milli_value())
}

/// The labels that select the values, or "nil".
fn shown(identifier: &MetricIdentifier) -> String {
    let selector = identifier.selector.as_ref().and_then(|selector| Labels::of(Some(selector)).ok());
    selector.map_or_else(|| "nil".to_owned(), |selector| selector.to_string())
}
