use expect_test::expect;
use jiff::SignedDuration;
use proptest::prelude::*;
use proto::k8s::{
    autoscaling::{
        v1::{Scale, ScaleSpec, ScaleStatus},
        v2::{
            ExternalMetricSource, HorizontalPodAutoscalerBehavior, HpaScalingPolicy, HpaScalingRules, MetricIdentifier,
            MetricSpec, MetricTarget, ObjectMetricSource, PodsMetricSource, ResourceMetricSource,
        },
    },
    core::v1::{Container, ResourceRequirements},
    meta::v1::{Duration, Time},
    metrics::v1beta1::ContainerMetrics,
    resource::Quantity,
};

use super::{
    adapter::{MetricValue, Values},
    *,
};
use crate::testing::{ago, check, named, now, pod, ready, running};

fn quantity(text: impl Into<String>) -> Quantity {
    Quantity { string: text.into() }
}

fn cpu(target: MetricTarget) -> MetricSpec {
    let resource = ResourceMetricSource { name: "cpu".into(), target: Some(target) };
    MetricSpec { r#type: "Resource".into(), resource: Some(resource), ..Default::default() }
}

fn percent(percent: i32) -> MetricTarget {
    MetricTarget { r#type: "Utilization".into(), average_utilization: Some(percent), ..Default::default() }
}

/// Keeps the pods of "web" at half of the CPU they request.
fn autoscaler(min: i32, max: i32) -> HorizontalPodAutoscaler {
    let mut autoscaler: HorizontalPodAutoscaler = named("web");
    let spec = autoscaler.spec.get_or_insert_default();
    (spec.min_replicas, spec.max_replicas, spec.metrics) = (Some(min), max, vec![cpu(percent(50))]);
    autoscaler
}

/// A pod that requests 100m, and has been ready for an hour.
fn web(name: &str) -> Pod {
    let mut pod = ready(running(pod(name, &[("app", "web")]), "n1", "10.0.0.1"), 3600);
    let mut resources = ResourceRequirements::default();
    resources.requests.insert("cpu".into(), quantity("100m"));
    let container = Container { name: "c".into(), resources: Some(resources), ..Default::default() };
    pod.spec.as_mut().unwrap().containers = vec![container];
    pod.status.as_mut().unwrap().start_time = Some(ago(3610));
    pod
}

fn uses(name: &str, milli: i64, now: Timestamp) -> PodMetrics {
    let usage = [("cpu".to_owned(), quantity(format!("{milli}m")))].into();
    PodMetrics {
        timestamp: Some(Time { seconds: now.as_second(), nanos: 0 }),
        window: Some(Duration { duration: 15_000_000_000 }),
        containers: vec![ContainerMetrics { name: "c".into(), usage }],
        ..named(name)
    }
}

/// An autoscaler, its target, and the time.
struct Simulation {
    autoscaler: HorizontalPodAutoscaler,
    replicas: i32,
    /// What adapters serve.
    adapters: Vec<(MetricSpec, Values)>,
    memory: AutoscalerState,
    now: Timestamp,
}

impl Simulation {
    fn of(autoscaler: HorizontalPodAutoscaler, replicas: i32) -> Self {
        Self { autoscaler, replicas, adapters: Vec::new(), memory: AutoscalerState::default(), now: now() }
    }

    fn snapshot(&self, pods: impl IntoIterator<Item = Pod>, usage: Result<Vec<PodMetrics>, String>) -> Snapshot {
        let scale = Scale {
            spec: Some(ScaleSpec { replicas: self.replicas }),
            status: Some(ScaleStatus { replicas: self.replicas, selector: "app=web".into() }),
            ..named_scale()
        };
        let (name, subresource) = ("web".into(), "scale".into());
        let target = Target { resource: "deployments".into(), name, subresource, ..Default::default() };
        Snapshot {
            autoscaler: Arc::new(self.autoscaler.clone()),
            target: TargetState { scale: Ok(ScaleTarget { target, scale }), usage, adapters: self.adapters.clone() },
            pods: pods.into_iter().map(Arc::new).collect(),
            rivals: Vec::new(),
            memory: self.memory.clone(),
            now: self.now,
        }
    }

    /// Does what is planned at one moment, as the API would.
    fn act(&mut self, snapshot: impl Fn(&Self) -> Snapshot) -> Vec<Action> {
        let mut done = Vec::new();
        for _ in 0..3 {
            let snapshot = snapshot(self);
            let actions = plan(&snapshot);
            for action in &actions {
                match action {
                    Action::Update(write) => {
                        self.replicas = write.object.decode_as::<Scale>().unwrap().spec.unwrap().replicas;
                    }
                    Action::UpdateStatus(write) => self.autoscaler = write.object.decode_as().unwrap(),
                    _ => {}
                }
            }
            self.memory = remember(&snapshot, None);
            done.extend(actions.into_iter().filter(|action| !matches!(action, Action::WakeAt(_))));
        }
        done
    }

    /// All pods are ready and share a load, in millicores. Then 15 seconds pass.
    fn share(&mut self, load: i64) -> Vec<Action> {
        let done = self.act(|this| {
            let names: Vec<String> = (0..this.replicas).map(|at| format!("web-{at}")).collect();
            let each = load / i64::from(this.replicas.max(1));
            let usage = names.iter().map(|name| uses(name, each, this.now)).collect();
            this.snapshot(names.iter().map(|name| web(name)), Ok(usage))
        });
        self.now += SignedDuration::from_secs(15);
        done
    }

    fn condition(&self, kind: &str) -> String {
        let status = self.autoscaler.status.clone().unwrap_or_default();
        let found = objects::condition::find(&status.conditions, kind).cloned().unwrap_or_default();
        format!("{} {}: {}", found.status, found.reason, found.message)
    }
}

fn named_scale() -> Scale {
    let mut scale = Scale::default();
    (scale.meta_mut().namespace, scale.meta_mut().name) = ("default".into(), "web".into());
    scale
}

#[test]
fn load_adds_replicas_at_once_and_its_end_removes_them_after_five_minutes() {
    let mut simulation = Simulation::of(autoscaler(1, 10), 1);
    check(
        simulation.share(300),
        expect![[r#"
        scale scale/web New size: 4; reason: cpu resource utilization (percentage of request) above target
        status horizontalpodautoscaler/web current=1 desired=4 AbleToScale=True/SucceededRescale ScalingActive=True/ValidMetricFound ScalingLimited=True/ScaleUpLimit
    "#]],
    );
    check(
        simulation.share(300),
        expect![[r#"
        scale scale/web New size: 6; reason: cpu resource utilization (percentage of request) above target
        status horizontalpodautoscaler/web current=4 desired=6 AbleToScale=True/SucceededRescale ScalingActive=True/ValidMetricFound ScalingLimited=False/DesiredWithinRange
    "#]],
    );
    let last_needed = simulation.now;
    check(
        simulation.share(300),
        expect![[r#"
        status horizontalpodautoscaler/web current=6 desired=6 AbleToScale=True/ReadyForNewScale ScalingActive=True/ValidMetricFound ScalingLimited=False/DesiredWithinRange
    "#]],
    );
    check(
        simulation.share(50),
        expect![[r#"
        status horizontalpodautoscaler/web current=6 desired=6 AbleToScale=True/ScaleDownStabilized ScalingActive=True/ValidMetricFound ScalingLimited=False/DesiredWithinRange
    "#]],
    );
    let mut looked = simulation.now;
    while simulation.replicas == 6 {
        looked = simulation.now;
        simulation.share(50);
    }
    assert_eq!((looked.duration_since(last_needed).as_secs(), simulation.replicas), (300, 1));
}

#[test]
fn load_that_has_just_moved_to_a_new_pod_counts_once() {
    let first = |name| PodMetrics { window: Some(Duration { duration: 1_000_000_000 }), ..uses(name, 100, now()) };
    let replicas = |usage: Vec<PodMetrics>| {
        let mut simulation = Simulation::of(autoscaler(1, 10), 2);
        simulation.act(|this| this.snapshot([web("a"), web("b")], Ok(usage.clone())));
        simulation.replicas
    };
    assert_eq!(replicas(vec![uses("a", 100, now()), first("b")]), 2);
    assert_eq!(replicas(vec![first("a"), first("b")]), 4);
}

#[test]
fn a_small_difference_changes_nothing() {
    let mut simulation = Simulation::of(autoscaler(1, 10), 4);
    for load in [220, 181] {
        simulation.share(load);
        assert_eq!(simulation.replicas, 4, "{load}");
    }
    simulation.share(224);
    assert_eq!(simulation.replicas, 5);
    // A tolerance of its own.
    let mut strict = autoscaler(1, 10);
    let rules = HpaScalingRules { tolerance: Some(quantity("0.5")), ..Default::default() };
    strict.spec.as_mut().unwrap().behavior =
        Some(HorizontalPodAutoscalerBehavior { scale_up: Some(rules), scale_down: None });
    let mut simulation = Simulation::of(strict, 4);
    simulation.share(290);
    assert_eq!(simulation.replicas, 4);
}

#[test]
fn pods_without_metrics_are_idle_before_scaling_up_and_busy_before_scaling_down() {
    let plan_for = |milli: i64| {
        let mut simulation = Simulation::of(autoscaler(1, 10), 3);
        let usage = vec![uses("a", milli, now())];
        simulation.act(|this| this.snapshot([web("a"), web("b"), web("c")], Ok(usage.clone())));
        (simulation.replicas, simulation.condition("ScalingActive"))
    };
    let found = "True ValidMetricFound: the HPA was able to successfully calculate a replica count from cpu resource \
                 utilization (percentage of request)";
    // 300 %, 0 % and 0 % are 100 % on average: twice the target.
    assert_eq!(plan_for(300), (6, found.to_owned()));
    // 120 % would ask for more, and is below the target with two idle pods.
    assert_eq!(plan_for(120), (3, found.to_owned()));
    assert_eq!(plan_for(10), (3, found.to_owned()));
}

#[test]
fn a_pod_that_starts_does_not_count_by_its_cpu_time() {
    let mut starting = web("b");
    let status = starting.status.as_mut().unwrap();
    (status.start_time, status.conditions[0].status) = (Some(ago(60)), "False".into());
    let mut simulation = Simulation::of(autoscaler(1, 10), 2);
    let usage = vec![uses("a", 50, now()), uses("b", 900, now())];
    simulation.act(|this| this.snapshot([web("a"), starting.clone()], Ok(usage.clone())));
    assert_eq!(simulation.replicas, 2);
}

#[test]
fn without_metrics_it_says_why_and_scales_nothing() {
    let mut simulation = Simulation::of(autoscaler(1, 10), 2);
    check(
        simulation.act(|this| this.snapshot([web("a")], Ok(Vec::new()))),
        expect![[r#"
        event horizontalpodautoscaler/web Warning FailedGetResourceMetric: failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned from resource metrics API
        event horizontalpodautoscaler/web Warning FailedComputeMetricsReplicas: invalid metrics (1 invalid out of 1), first error is: failed to get cpu resource metric value: failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned from resource metrics API
        status horizontalpodautoscaler/web current=2 desired=0 AbleToScale=True/SucceededGetScale ScalingActive=False/FailedGetResourceMetric
    "#]],
    );
    let mut requestless = web("a");
    requestless.spec.as_mut().unwrap().containers[0].resources = None;
    let mut simulation = Simulation::of(autoscaler(1, 10), 2);
    simulation.act(|this| this.snapshot([requestless.clone()], Ok(vec![uses("a", 50, now())])));
    expect!["False FailedGetResourceMetric: the HPA was unable to compute the replica count: failed to get cpu utilization: missing request for cpu in container c of Pod a"].assert_eq(&simulation.condition("ScalingActive"));
}

#[test]
fn a_metric_without_an_adapter_may_keep_replicas_but_not_remove_any() {
    let mut mixed = autoscaler(1, 10);
    let requests = requests("Pods", average("10"));
    mixed.spec.as_mut().unwrap().metrics.push(requests.clone());
    let mut simulation = Simulation::of(mixed, 2);
    simulation.adapters = vec![(requests, Err("no custom metrics API (custom.metrics.k8s.io) registered".into()))];
    check(
        simulation.share(20),
        expect![[r#"
        event horizontalpodautoscaler/web Warning FailedGetPodsMetric: unable to get metric requests: unable to fetch metrics from custom metrics API: no custom metrics API (custom.metrics.k8s.io) registered
        event horizontalpodautoscaler/web Warning FailedComputeMetricsReplicas: invalid metrics (1 invalid out of 2), first error is: failed to get pods metric value: unable to get metric requests: unable to fetch metrics from custom metrics API: no custom metrics API (custom.metrics.k8s.io) registered
        status horizontalpodautoscaler/web current=2 desired=0 AbleToScale=True/SucceededGetScale ScalingActive=False/FailedGetPodsMetric
    "#]],
    );
    simulation.share(200);
    assert_eq!(simulation.replicas, 4);
}

fn average(value: &str) -> MetricTarget {
    MetricTarget { r#type: "AverageValue".into(), average_value: Some(quantity(value)), ..Default::default() }
}

fn total(value: &str) -> MetricTarget {
    MetricTarget { r#type: "Value".into(), value: Some(quantity(value)), ..Default::default() }
}

/// The metric "requests" of pods, of an Ingress, or of something outside of the cluster.
fn requests(kind: &str, target: MetricTarget) -> MetricSpec {
    let (metric, target) = (Some(MetricIdentifier { name: "requests".into(), selector: None }), Some(target));
    let mut spec = MetricSpec { r#type: kind.into(), ..Default::default() };
    match kind {
        "Pods" => spec.pods = Some(PodsMetricSource { metric, target }),
        "Object" => {
            let described_object = Some(CrossVersionObjectReference {
                api_version: "networking.k8s.io/v1".into(),
                kind: "Ingress".into(),
                name: "main".into(),
            });
            spec.object = Some(ObjectMetricSource { described_object, metric, target });
        }
        _ => spec.external = Some(ExternalMetricSource { metric, target }),
    }
    spec
}

#[test]
fn metrics_of_adapters_scale_by_pod_by_total_and_by_share() {
    let mut shown = String::new();
    for (kind, target, values) in [
        // The mean is 15 for a target of 10.
        ("Pods", average("10"), vec![("a", 20), ("b", 10)]),
        ("Pods", average("10"), vec![("a", 20)]),
        ("Object", total("100"), vec![("main", 250)]),
        ("Object", average("100"), vec![("main", 450)]),
        ("External", total("100"), vec![("", 50), ("", 55)]),
        ("External", average("100"), vec![("", 500), ("", 1)]),
        ("External", average("100"), Vec::new()),
    ] {
        let metric = requests(kind, target);
        let mut scaled = autoscaler(1, 10);
        let spec = scaled.spec.as_mut().unwrap();
        spec.metrics = vec![metric.clone()];
        spec.behavior =
            Some(HorizontalPodAutoscalerBehavior { scale_up: Some(rules("Pods", 9, 1, 0)), scale_down: None });
        let mut simulation = Simulation::of(scaled, 2);
        let value = |(object, value): &(&str, i64)| MetricValue { object: (*object).to_owned(), milli: value * 1000 };
        simulation.adapters = vec![(metric, Ok(values.iter().map(value).collect()))];
        simulation.act(|this| this.snapshot([web("a"), web("b")], Ok(Vec::new())));
        let current = simulation.autoscaler.status.clone().unwrap_or_default().current_metrics.remove(0);
        let current = [
            current.pods.and_then(|found| found.current),
            current.object.and_then(|found| found.current),
            current.external.and_then(|found| found.current),
        ];
        let current = current.into_iter().flatten().next().unwrap_or_default();
        let value = current.value.or(current.average_value).unwrap_or_default().string;
        shown +=
            &format!("{kind} {values:?} {value:?} {} {}\n", simulation.replicas, simulation.condition("ScalingActive"));
    }
    expect![[r#"
        Pods [("a", 20), ("b", 10)] "15" 3 True ValidMetricFound: the HPA was able to successfully calculate a replica count from pods metric requests
        Pods [("a", 20)] "20" 2 True ValidMetricFound: the HPA was able to successfully calculate a replica count from pods metric requests
        Object [("main", 250)] "250" 5 True ValidMetricFound: the HPA was able to successfully calculate a replica count from Ingress metric requests
        Object [("main", 450)] "225" 5 True ValidMetricFound: the HPA was able to successfully calculate a replica count from external metric requests(nil)
        External [("", 50), ("", 55)] "105" 2 True ValidMetricFound: the HPA was able to successfully calculate a replica count from external metric requests(nil)
        External [("", 500), ("", 1)] "250500m" 6 True ValidMetricFound: the HPA was able to successfully calculate a replica count from external metric requests(nil)
        External [] "" 2 False FailedGetExternalMetric: the HPA was unable to compute the replica count: unable to get external metric default/requests/nil: no metrics returned from external metrics API
    "#]]
    .assert_eq(&shown);
}

#[test]
fn replicas_out_of_bounds_are_corrected_and_none_are_left_alone() {
    let mut simulation = Simulation::of(autoscaler(2, 5), 9);
    check(
        simulation.share(0),
        expect![[r#"
        scale scale/web New size: 5; reason: Current number of replicas above Spec.MaxReplicas
        status horizontalpodautoscaler/web current=9 desired=5 AbleToScale=True/SucceededRescale
    "#]],
    );
    simulation.replicas = 1;
    simulation.share(0);
    assert_eq!(simulation.replicas, 2);
    simulation.replicas = 0;
    simulation.share(0);
    assert_eq!(simulation.replicas, 0);
    expect!["False ScalingDisabled: scaling is disabled since the replica count of the target is zero"]
        .assert_eq(&simulation.condition("ScalingActive"));
}

/// One replica that may become none, by the length of a queue.
fn of_queue(target: MetricTarget) -> Simulation {
    let mut scaled = autoscaler(0, 10);
    let spec = scaled.spec.as_mut().unwrap();
    spec.metrics = vec![requests("External", target)];
    spec.behavior = Some(HorizontalPodAutoscalerBehavior { scale_up: None, scale_down: Some(rules("Pods", 9, 1, 0)) });
    Simulation::of(scaled, 1)
}

impl Simulation {
    /// The queue has this length for ten minutes. Returns what is done.
    fn queue(&mut self, length: i64) -> Vec<Action> {
        let metric = self.autoscaler.spec.as_ref().unwrap().metrics[0].clone();
        self.adapters = vec![(metric, Ok(vec![MetricValue { object: String::new(), milli: length * 1000 }]))];
        let done = self.share(0);
        self.now += SignedDuration::from_secs(600);
        done
    }
}

#[test]
fn an_empty_queue_removes_the_last_replica_and_work_brings_it_back() {
    for target in [total("100"), average("100")] {
        let mut simulation = of_queue(target);
        // The condition comes first: the process may end after any write.
        let done = simulation.queue(0);
        assert!(matches!(done[..], [Action::UpdateStatus(_), Action::Update(_), Action::UpdateStatus(_)]), "{done:?}");
        assert!(done[0].to_string().ends_with("ScaledToZero=True/ScaledToZero"), "{}", done[0]);
        simulation.memory = AutoscalerState::default();
        simulation.queue(0);
        assert_eq!(simulation.replicas, 0);
        assert!(simulation.condition("ScalingActive").starts_with("True"));
        simulation.queue(200);
        assert_eq!(simulation.replicas, 2);
        assert!(simulation.condition("ScaledToZero").starts_with("False NotScaledToZero"));
        let status = simulation.autoscaler.status.clone().unwrap();
        let current = status.current_metrics[0].external.clone().unwrap().current.unwrap();
        assert_eq!(current.value.or(current.average_value), Some(quantity("200")));
    }
}

#[test]
fn a_workload_that_a_user_has_scaled_to_zero_stays_there() {
    let mut simulation = of_queue(average("100"));
    simulation.queue(0);
    simulation.replicas = 1;
    simulation.queue(100);
    simulation.replicas = 0;
    simulation.queue(500);
    assert_eq!(simulation.replicas, 0);
    assert!(simulation.condition("ScalingActive").starts_with("False ScalingDisabled"));
}

#[test]
fn a_raised_minimum_starts_a_workload_that_the_autoscaler_has_scaled_to_zero() {
    let mut simulation = of_queue(average("100"));
    simulation.queue(0);
    simulation.autoscaler.spec = autoscaler(2, 10).spec;
    simulation.share(0);
    assert_eq!(simulation.replicas, 2);
}

#[test]
fn a_refused_change_is_told_and_tried_again_later() {
    let mut simulation = Simulation::of(autoscaler(2, 5), 1);
    let snapshot = |this: &Simulation| this.snapshot([web("a")], Ok(vec![uses("a", 50, this.now)]));
    let first = snapshot(&simulation);
    check(
        plan(&first),
        expect![[r#"
        scale scale/web New size: 2; reason: Current number of replicas below Spec.MinReplicas
        wake at 1970-01-12T13:46:40Z
    "#]],
    );
    simulation.memory = remember(&first, Some("exceeded quota"));
    check(
        plan(&snapshot(&simulation)),
        expect![[r#"
        status horizontalpodautoscaler/web current=1 desired=0 AbleToScale=False/FailedUpdateScale
        wake at 1970-01-12T13:46:55Z
    "#]],
    );
    simulation.memory = remember(&snapshot(&simulation), None);
    check(
        plan(&snapshot(&simulation)),
        expect![[r#"
        wake at 1970-01-12T13:46:55Z
    "#]],
    );
}

#[test]
fn pods_of_two_autoscalers_are_scaled_by_none() {
    let mut simulation = Simulation::of(autoscaler(1, 10), 1);
    simulation.act(|this| Snapshot {
        rivals: vec!["default/shop".into(), "default/web".into()],
        ..this.snapshot([web("a")], Ok(vec![uses("a", 100, this.now)]))
    });
    assert_eq!(simulation.replicas, 1);
    expect![
        "False AmbiguousSelector: pods by selector app=web are controlled by multiple HPAs: [default/shop default/web]"
    ]
    .assert_eq(&simulation.condition("ScalingActive"));
}

fn rules(kind: &str, value: i32, periods: usize, window: i32) -> HpaScalingRules {
    let period_seconds = i32::try_from(periods).unwrap() * 15;
    HpaScalingRules {
        policies: vec![HpaScalingPolicy { r#type: kind.into(), value, period_seconds }],
        stabilization_window_seconds: Some(window),
        ..Default::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Whatever the load does, within min and max, and no faster than the policies allow.
    #[test]
    fn limits_always_hold(
        loads in proptest::collection::vec(0i64..3000, 1..60),
        (min, span) in (1i32..5, 0i32..30),
        (pods, up_periods, up_window) in (1i32..6, 1usize..6, 0i32..90),
        (percent, down_periods, down_window) in (1i32..101, 1usize..6, 0i32..90),
    ) {
        let mut autoscaler = autoscaler(min, min + span);
        autoscaler.spec.as_mut().unwrap().behavior = Some(HorizontalPodAutoscalerBehavior {
            scale_up: Some(rules("Pods", pods, up_periods, up_window)),
            scale_down: Some(rules("Percent", percent, down_periods, down_window)),
        });
        let mut simulation = Simulation::of(autoscaler, min + span / 2);
        let mut replicas = vec![simulation.replicas];
        for load in loads {
            simulation.share(load);
            let (now, last) = (simulation.replicas, *replicas.last().unwrap());
            prop_assert!((min..=min + span).contains(&now));
            // The number at the beginning of a period that ends now.
            let before = |periods: usize| replicas[replicas.len().saturating_sub(periods)];
            if now > last {
                prop_assert!(now <= before(up_periods) + pods, "{replicas:?} {now}");
            }
            if now < last {
                prop_assert!(now >= before(down_periods) * (100 - percent) / 100, "{replicas:?} {now}");
            }
            replicas.push(now);
        }
    }
}

#[test]
fn recent_peak_is_restored_only_without_behavior() {
    for (behavior, expected) in [(None, 4), (Some(HorizontalPodAutoscalerBehavior::default()), 2)] {
        let mut simulation = Simulation::of(autoscaler(1, 10), 6);
        simulation.autoscaler.spec.as_mut().unwrap().behavior = behavior;
        simulation.share(300);
        simulation.replicas = 2;
        simulation.share(100);
        assert_eq!(simulation.replicas, expected);
    }
}

#[test]
fn rejected_status_is_reported_in_an_event() {
    let actions = Simulation::of(autoscaler(1, 10), 1).share(50);
    let [Action::UpdateStatus(write)] = actions.as_slice() else { panic!("{actions:?}") };
    assert_eq!(write.telling.as_ref().unwrap().failed.0, "FailedUpdateStatus");
}

#[test]
fn huge_usage_does_not_overflow() {
    let mut usage = uses("a", i64::MAX / 3 * 2, now());
    usage.containers.extend_from_within(..);
    let mut simulation = Simulation::of(autoscaler(1, 3), 1);
    simulation.act(|this| this.snapshot([web("a")], Ok(vec![usage.clone()])));
    assert_eq!(simulation.replicas, 3);
}

#[test]
fn failed_and_terminating_pods_are_ignored() {
    let (mut failed, mut terminating) = (web("b"), web("b"));
    failed.status.as_mut().unwrap().phase = "Failed".into();
    terminating.meta_mut().deletion_timestamp = Some(ago(1));
    for ignored in [failed, terminating] {
        let mut simulation = Simulation::of(autoscaler(1, 10), 1);
        let usage = vec![uses("a", 100, now()), uses("b", 700, now())];
        simulation.act(|this| this.snapshot([web("a"), ignored.clone()], Ok(usage.clone())));
        assert_eq!(simulation.replicas, 2);
    }
}

#[test]
fn select_policy_chooses_among_the_limits() {
    for (select, expected) in [("Max", 8), ("Min", 6), ("Disabled", 5)] {
        let mut up = HpaScalingRules { select_policy: Some(select.into()), ..rules("Pods", 1, 1, 0) };
        up.policies.extend(rules("Percent", 50, 1, 0).policies);
        let mut simulation = Simulation::of(autoscaler(1, 30), 5);
        simulation.autoscaler.spec.as_mut().unwrap().behavior =
            Some(HorizontalPodAutoscalerBehavior { scale_up: Some(up), scale_down: None });
        simulation.share(1000);
        assert_eq!(simulation.replicas, expected, "{select}");
    }
}
