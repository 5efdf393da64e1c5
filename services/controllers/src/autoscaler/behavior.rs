//! How fast an autoscaler follows its metrics: bounds, stabilization windows and scaling policies. Pure.

use jiff::{SignedDuration, Timestamp};
use objects::reason;
use proto::k8s::autoscaling::v2::{HorizontalPodAutoscalerSpec, HpaScalingPolicy, HpaScalingRules};

/// The window of scaling down, where the autoscaler does not set one.
const DOWN_WINDOW_SECONDS: i32 = 300;
/// The period of the policies of an autoscaler that has none.
const PERIOD_SECONDS: i32 = 15;
/// No window is longer.
const WINDOW_MAX: SignedDuration = SignedDuration::from_secs(3600);

/// Recent recommendations and changes of an autoscaler.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// Replicas that the metrics asked for, before any limit.
    pub recommendations: Vec<(Timestamp, i32)>,
    /// Replicas added, or removed where negative.
    pub changes: Vec<(Timestamp, i32)>,
}

/// The number of replicas after all limits, with reason and message of two conditions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LimitedReplicas {
    pub replicas: i32,
    pub able_to_scale: (&'static str, &'static str),
    pub is_limited: bool,
    pub scaling_limited: (&'static str, &'static str),
}

/// The rules of one direction.
struct ScalingRules {
    window_seconds: i32,
    select: Select,
    policies: Vec<Policy>,
}

#[derive(Clone, Copy, PartialEq)]
enum Select {
    /// The policy that allows the most.
    Max,
    /// The policy that allows the least.
    Min,
    /// No scaling in this direction.
    Disabled,
}

struct Policy {
    step: Step,
    period_seconds: i32,
}

/// How far the number of replicas may go within a period, from the number at its beginning.
#[derive(Clone, Copy)]
enum Step {
    Pods(i32),
    Percent(i32),
    /// Up to this number, whatever it was.
    Total(i32),
}

impl History {
    /// Forgets what no window or period reaches.
    pub fn prune(&mut self, now: Timestamp) {
        self.recommendations.retain(|(at, _)| is_within(*at, WINDOW_MAX, now));
        self.changes.retain(|(at, _)| is_within(*at, WINDOW_MAX, now));
    }

    fn recommended(&self, window_seconds: i32, now: Timestamp) -> impl Iterator<Item = i32> {
        let window = SignedDuration::from_secs(window_seconds.into());
        self.recommendations.iter().filter(move |(at, _)| is_within(*at, window, now)).map(|(_, replicas)| *replicas)
    }

    /// The number of replicas at the beginning of a period that ends now.
    fn replicas_before(&self, period_seconds: i32, replicas: i32, now: Timestamp) -> i32 {
        let period = SignedDuration::from_secs(period_seconds.into());
        let changes = self.changes.iter().filter(|(at, _)| is_within(*at, period, now));
        changes.fold(replicas, |replicas, (_, change)| replicas.saturating_sub(*change))
    }
}

fn is_within(at: Timestamp, duration: SignedDuration, now: Timestamp) -> bool {
    now.duration_since(at) < duration
}

/// Brings the number of replicas that the metrics ask for within the limits of the spec.
pub fn normalize(
    spec: &HorizontalPodAutoscalerSpec,
    history: &History,
    current: i32,
    wanted: i32,
    now: Timestamp,
) -> LimitedReplicas {
    let (up, down) = rules(spec);
    let stable = if spec.behavior.is_some() {
        stabilize(history, &up, &down, current, wanted, now)
    } else {
        // A recent peak applies even if it is above the current size:
        // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/podautoscaler/horizontal.go
        history.recommended(down.window_seconds, now).fold(wanted, i32::max)
    };
    let able_to_scale = match stable {
        stable if stable == wanted => ("ReadyForNewScale", "recommended size matches current size"),
        _ if stable < wanted => (
            "ScaleUpStabilized",
            "recent recommendations were lower than current one, applying the lowest recent recommendation",
        ),
        _ => (
            "ScaleDownStabilized",
            "recent recommendations were higher than current one, applying the highest recent recommendation",
        ),
    };
    let min = spec.min_replicas.unwrap_or(1);
    let (bound, scaling_limited) = if stable > current {
        let limit = up.limit(history, current, now, Direction::Up).max(current);
        if spec.max_replicas > limit {
            let message = "the desired replica count is increasing faster than the maximum scale rate";
            (limit, ("ScaleUpLimit", message))
        } else {
            let message = "the desired replica count is more than the maximum replica count";
            (spec.max_replicas, (reason::TOO_MANY_REPLICAS, message))
        }
    } else {
        let limit = down.limit(history, current, now, Direction::Down).min(current);
        if min < limit {
            let message = "the desired replica count is decreasing faster than the maximum scale rate";
            (limit, ("ScaleDownLimit", message))
        } else {
            (min, (reason::TOO_FEW_REPLICAS, "the desired replica count is less than the minimum replica count"))
        }
    };
    let replicas = if stable > current { stable.min(bound) } else { stable.max(bound.min(current)) };
    let is_limited = replicas != stable;
    let within = ("DesiredWithinRange", "the desired count is within the acceptable range");
    let scaling_limited = if is_limited { scaling_limited } else { within };
    LimitedReplicas { replicas, able_to_scale, is_limited, scaling_limited }
}

/// Of all recent recommendations the one that changes least.
fn stabilize(
    history: &History,
    up: &ScalingRules,
    down: &ScalingRules,
    current: i32,
    wanted: i32,
    now: Timestamp,
) -> i32 {
    let lowest = history.recommended(up.window_seconds, now).fold(wanted, i32::min);
    let highest = history.recommended(down.window_seconds, now).fold(wanted, i32::max);
    current.max(lowest).min(highest)
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Up,
    Down,
}

impl ScalingRules {
    /// How far the policies let the number of replicas go now.
    fn limit(&self, history: &History, current: i32, now: Timestamp, direction: Direction) -> i32 {
        let reach = |policy: &Policy| {
            let before = i64::from(history.replicas_before(policy.period_seconds, current, now));
            let reach = match (policy.step, direction) {
                (Step::Pods(pods), Direction::Up) => before + i64::from(pods),
                (Step::Pods(pods), Direction::Down) => before - i64::from(pods),
                // Rounded up: few replicas could never become more.
                (Step::Percent(percent), Direction::Up) => (before * (100 + i64::from(percent)) + 99).div_euclid(100),
                (Step::Percent(percent), Direction::Down) => (before * (100 - i64::from(percent))).div_euclid(100),
                (Step::Total(total), _) => i64::from(total),
            };
            i32::try_from(reach.clamp(0, i32::MAX.into())).unwrap_or(i32::MAX)
        };
        let reaches = self.policies.iter().map(reach);
        let limit = match (self.select, direction) {
            (Select::Disabled, _) => None,
            (Select::Max, Direction::Up) | (Select::Min, Direction::Down) => reaches.max(),
            (Select::Max, Direction::Down) | (Select::Min, Direction::Up) => reaches.min(),
        };
        limit.unwrap_or(current)
    }
}

/// The rules for scaling up and down. Without `behavior` the number may double, or reach four, every 15 seconds.
fn rules(spec: &HorizontalPodAutoscalerSpec) -> (ScalingRules, ScalingRules) {
    let policy = |step| Policy { step, period_seconds: PERIOD_SECONDS };
    let all = || vec![policy(Step::Percent(100))];
    let Some(behavior) = &spec.behavior else {
        let up = vec![policy(Step::Percent(100)), policy(Step::Total(4))];
        return (
            ScalingRules { window_seconds: 0, select: Select::Max, policies: up },
            ScalingRules { window_seconds: DOWN_WINDOW_SECONDS, select: Select::Max, policies: all() },
        );
    };
    let up = vec![policy(Step::Pods(4)), policy(Step::Percent(100))];
    (
        one_direction(behavior.scale_up.as_ref(), 0, up),
        one_direction(behavior.scale_down.as_ref(), DOWN_WINDOW_SECONDS, all()),
    )
}

fn one_direction(rules: Option<&HpaScalingRules>, window_seconds: i32, policies: Vec<Policy>) -> ScalingRules {
    let Some(rules) = rules else { return ScalingRules { window_seconds, select: Select::Max, policies } };
    let policy = |policy: &HpaScalingPolicy| Policy {
        step: if policy.r#type == "Percent" { Step::Percent(policy.value) } else { Step::Pods(policy.value) },
        period_seconds: policy.period_seconds,
    };
    ScalingRules {
        window_seconds: rules.stabilization_window_seconds.unwrap_or(window_seconds),
        select: match rules.select_policy.as_deref() {
            Some("Disabled") => Select::Disabled,
            Some("Min") => Select::Min,
            _ => Select::Max,
        },
        policies: if rules.policies.is_empty() { policies } else { rules.policies.iter().map(policy).collect() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::now;

    /// The outcome for 20 replicas, with windows of one minute and a limit of 50% per minute.
    fn outcome(history: &History, wanted: i32) -> LimitedReplicas {
        let mut spec = HorizontalPodAutoscalerSpec { min_replicas: Some(9), max_replicas: 33, ..Default::default() };
        let policies = vec![HpaScalingPolicy { r#type: "Percent".into(), value: 50, period_seconds: 60 }];
        let rules = HpaScalingRules { stabilization_window_seconds: Some(60), policies, ..Default::default() };
        let behavior = spec.behavior.get_or_insert_default();
        (behavior.scale_up, behavior.scale_down) = (Some(rules.clone()), Some(rules));
        normalize(&spec, history, 20, wanted, now())
    }

    #[test]
    fn limits_count_from_the_size_at_the_start_of_the_period() {
        for (change, wanted, expected) in [
            (0, 30, (30, "DesiredWithinRange")),
            (5, 90, (23, "ScaleUpLimit")),
            (12, 90, (20, "ScaleUpLimit")),
            (-5, 90, (33, "TooManyReplicas")),
            (-5, 1, (12, "ScaleDownLimit")),
            (5, 1, (9, "TooFewReplicas")),
        ] {
            let limited = outcome(&History { changes: vec![(now(), change)], ..History::default() }, wanted);
            assert_eq!((limited.replicas, limited.scaling_limited.0), expected);
        }
    }

    #[test]
    fn windows_delay_a_change_but_never_reverse_it() {
        for (age, earlier, wanted, expected) in [
            (59, 22, 26, (22, "ScaleUpStabilized")),
            (59, 15, 26, (20, "ScaleUpStabilized")),
            (59, 17, 12, (17, "ScaleDownStabilized")),
            (60, 17, 12, (12, "ReadyForNewScale")),
        ] {
            let recommendations = vec![(now() - SignedDuration::from_secs(age), earlier)];
            let limited = outcome(&History { recommendations, ..History::default() }, wanted);
            assert_eq!((limited.replicas, limited.able_to_scale.0), expected);
        }
    }
}
