//! LimitRanger admission: default requests and limits of containers, and the bounds that containers, pods and claims have to
//! keep.

use std::sync::Arc;

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use objects::resources::{Amount, Quantities, Resources, pod_limits, pod_requests};
use proto::k8s::core::v1::{Container, LimitRange, LimitRangeItem, PersistentVolumeClaim, Pod};

use super::pod_resize::is_resized;
use crate::rule::Attempt;

const CONTAINER: &str = "Container";
const POD: &str = "Pod";
const CLAIM: &str = "PersistentVolumeClaim";
/// On a pod: what was filled in.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    for range in attempt.cluster.cache.list::<LimitRange>(&pod.meta().namespace) {
        set_defaults(&range, pod);
    }
    Ok(())
}

pub(super) async fn validate_pod(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind::<Pod>() else { return Ok(()) };
    // Later changes of its resources are those of the subresource resize.
    if attempt.old_as().is_some_and(|old| !is_resized(pod, old)) {
        return Ok(());
    }
    attempt.forbid_any(pod, &violations_of_pod(&attempt.cluster.cache.list(&pod.meta().namespace), pod))
}

pub(super) async fn validate_claim(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(claim) = object.as_kind::<PersistentVolumeClaim>() else { return Ok(()) };
    attempt.forbid_any(claim, &violations_of_claim(&attempt.cluster.cache.list(&claim.meta().namespace), claim))
}

/// Fills in the requests and limits that a pod's containers do not have.
fn set_defaults(range: &LimitRange, pod: &mut Pod) {
    let (mut requests, mut limits) = (Quantities::new(), Quantities::new());
    for item in items(range, CONTAINER) {
        requests.extend(item.default_request.clone());
        limits.extend(item.default.clone());
    }
    let spec = pod.spec.get_or_insert_default();
    let mut changes = Vec::new();
    let containers = spec.containers.iter_mut().map(|container| ("container", container));
    for (role, container) in containers.chain(spec.init_containers.iter_mut().map(|it| ("init container", it))) {
        let own = container.resources.get_or_insert_default();
        for (kind, own, defaults) in [("request", &mut own.requests, &requests), ("limit", &mut own.limits, &limits)] {
            let missing: Vec<&str> =
                defaults.keys().filter(|name| !own.contains_key(*name)).map(String::as_str).collect();
            if !missing.is_empty() {
                changes.push(format!("{} {kind} for {role} {}", missing.join(", "), container.name));
            }
            for (name, amount) in defaults {
                own.entry(name.clone()).or_insert_with(|| amount.clone());
            }
        }
    }
    if !changes.is_empty() {
        let text = format!("LimitRanger plugin set: {}", changes.join("; "));
        pod.metadata.get_or_insert_default().annotations.insert(ANNOTATION.to_owned(), text);
    }
}

/// What a new pod breaks of the ranges, a sentence each.
fn violations_of_pod(ranges: &[Arc<LimitRange>], pod: &Pod) -> Vec<String> {
    let mut found = Violations::default();
    let spec = objects::pod::spec(pod);
    for range in ranges {
        for item in items(range, CONTAINER) {
            for container in spec.containers.iter().chain(&spec.init_containers) {
                found.check(item, &Usage::of_container(container));
            }
        }
        for item in items(range, POD) {
            found.check(item, &Usage::of_pod(pod));
        }
    }
    found.0
}

/// What a new or changed claim breaks of the ranges. Only its request counts.
fn violations_of_claim(ranges: &[Arc<LimitRange>], claim: &PersistentVolumeClaim) -> Vec<String> {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let requests = resources.map(|resources| Resources::of(&resources.requests)).unwrap_or_default();
    let mut found = Violations::default();
    for item in ranges.iter().flat_map(|range| items(range, CLAIM)) {
        for (name, min) in Resources::of(&item.min).0 {
            found.check_min(&item.r#type, &name, min, requests.0.get(&name), None);
        }
        for (name, max) in Resources::of(&item.max).0 {
            let problem = match requests.0.get(&name) {
                None => ".  No request is specified".to_owned(),
                Some(request) if *request > max => format!(", but request is {request}"),
                Some(_) => continue,
            };
            found.add(format!("maximum {name} usage per {} is {max}{problem}", item.r#type));
        }
    }
    found.0
}

fn items<'a>(range: &'a LimitRange, kind: &'a str) -> impl Iterator<Item = &'a LimitRangeItem> {
    range.spec.iter().flat_map(|spec| &spec.limits).filter(move |item| item.r#type == kind)
}

/// What a container or a pod requests, and how much it may use.
struct Usage {
    requests: Resources,
    limits: Resources,
}

impl Usage {
    fn of_container(container: &Container) -> Self {
        let own = container.resources.clone().unwrap_or_default();
        Self { requests: Resources::of(&own.requests), limits: Resources::of(&own.limits) }
    }

    /// The sum of its containers; the overhead of its runtime is not the user's.
    fn of_pod(pod: &Pod) -> Self {
        let mut pod = pod.clone();
        pod.spec.get_or_insert_default().overhead.clear();
        Self { requests: pod_requests(&pod), limits: pod_limits(&pod) }
    }
}

/// Sentences about broken limits, each once.
#[derive(Default)]
struct Violations(Vec<String>);

impl Violations {
    fn add(&mut self, text: String) {
        if !self.0.contains(&text) {
            self.0.push(text);
        }
    }

    fn check(&mut self, item: &LimitRangeItem, usage: &Usage) {
        let kind = &item.r#type;
        for (name, min) in Resources::of(&item.min).0 {
            self.check_min(kind, &name, min, usage.requests.0.get(&name), usage.limits.0.get(&name));
        }
        for (name, max) in Resources::of(&item.max).0 {
            let problem = match (usage.limits.0.get(&name), usage.requests.0.get(&name)) {
                (None, _) => ".  No limit is specified".to_owned(),
                (Some(limit), _) if *limit > max => format!(", but limit is {limit}"),
                (_, Some(request)) if *request > max => format!(", but request is {request}"),
                _ => continue,
            };
            self.add(format!("maximum {name} usage per {kind} is {max}{problem}"));
        }
        for (name, ratio) in Resources::of(&item.max_limit_request_ratio).0 {
            self.check_ratio(kind, &name, ratio, usage);
        }
    }

    fn check_min(&mut self, kind: &str, name: &str, min: Amount, request: Option<&Amount>, limit: Option<&Amount>) {
        let problem = match (request, limit) {
            (None, _) => ".  No request is specified".to_owned(),
            (Some(request), _) if *request < min => format!(", but request is {request}"),
            (_, Some(limit)) if *limit < min => format!(", but limit is {limit}"),
            _ => return,
        };
        self.add(format!("minimum {name} usage per {kind} is {min}{problem}"));
    }

    fn check_ratio(&mut self, kind: &str, name: &str, ratio: Amount, usage: &Usage) {
        let (request, limit) = (usage.requests.get(name), usage.limits.get(name));
        let problem = if request.is_zero() {
            "no request is specified or request is 0".to_owned()
        } else if limit.is_zero() {
            "no limit is specified or limit is 0".to_owned()
        } else {
            let found = limit.ratio_to(request);
            if found <= ratio.ratio_to(Amount::count(1)) {
                return;
            }
            format!("provided ratio is {found:.6}")
        };
        self.add(format!("{name} max limit to request ratio per {kind} is {ratio}, but {problem}"));
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::codec;
    use serde_json::{Value, json};

    use super::*;

    fn object<K: proto::Kind>(value: Value) -> K {
        let message = codec::schema().message(K::MESSAGE).unwrap();
        let decoded = codec::value_to_proto(message, &value).unwrap();
        assert_eq!(decoded.issues, []);
        K::decode(decoded.bytes.as_slice()).unwrap()
    }

    fn range(limits: Value) -> Vec<Arc<LimitRange>> {
        vec![Arc::new(object(json!({ "spec": { "limits": limits } })))]
    }

    fn pod(containers: Value) -> Pod {
        object(json!({ "spec": { "containers": containers } }))
    }

    fn check(limits: Value, containers: Value, expected: Expect) {
        expected.assert_eq(&(violations_of_pod(&range(limits), &pod(containers)).join("\n") + "\n"));
    }

    #[test]
    fn containers_get_what_they_do_not_say_themselves() {
        let limits = json!([{
            "type": "Container", "default": { "cpu": "500m", "memory": "256Mi" },
            "defaultRequest": { "cpu": "100m", "memory": "64Mi" },
        }]);
        let resources = json!({ "requests": { "cpu": "200m" }, "limits": { "cpu": "1" } });
        let mut pod = pod(json!([{ "name": "silent" }, { "name": "own", "resources": resources }]));
        set_defaults(&range(limits)[0], &mut pod);
        let shown = pod.spec.as_ref().unwrap().containers.iter().map(|container| {
            let Usage { requests, limits } = Usage::of_container(container);
            format!("{}: {:?} {:?}\n", container.name, texts(&requests), texts(&limits))
        });
        expect![[r#"
            silent: ["cpu=100m", "memory=64Mi"] ["cpu=500m", "memory=256Mi"]
            own: ["cpu=200m", "memory=64Mi"] ["cpu=1", "memory=256Mi"]
        "#]]
        .assert_eq(&shown.collect::<String>());
        expect![[r#"LimitRanger plugin set: cpu, memory request for container silent; cpu, memory limit for container silent; memory request for container own; memory limit for container own"#]]
            .assert_eq(&pod.metadata.unwrap().annotations[ANNOTATION]);
    }

    fn texts(resources: &Resources) -> Vec<String> {
        resources.0.iter().map(|(name, amount)| format!("{name}={amount}")).collect()
    }

    #[test]
    fn everything_beyond_the_bounds_is_named() {
        check(
            json!([
                { "type": "Container", "min": { "cpu": "100m" }, "max": { "memory": "1Gi" },
                  "maxLimitRequestRatio": { "cpu": "2" } },
                { "type": "Pod", "max": { "cpu": "1" } },
            ]),
            json!([
                { "name": "a", "resources": { "requests": { "cpu": "50m" }, "limits": { "cpu": "150m", "memory": "8Gi" } } },
                { "name": "b", "resources": { "requests": { "cpu": "900m" }, "limits": { "cpu": "900m" } } },
            ]),
            expect![[r#"
                minimum cpu usage per Container is 100m, but request is 50m
                maximum memory usage per Container is 1Gi, but limit is 8Gi
                cpu max limit to request ratio per Container is 2, but provided ratio is 3.000000
                maximum memory usage per Container is 1Gi.  No limit is specified
                maximum cpu usage per Pod is 1, but limit is 1050m
            "#]],
        );
    }

    #[test]
    fn pod_bounds_apply_to_effective_totals() {
        let range = range(json!([{ "type": "Pod", "min": { "cpu": "3" }, "max": { "cpu": "5" } }]));
        let cpu = |amount: &str| json!({ "requests": { "cpu": amount }, "limits": { "cpu": amount } });
        for (mut spec, violations) in [
            (json!({}), 1),
            (json!({ "overhead": { "cpu": "2" } }), 1),
            (json!({ "initContainers": [{ "resources": cpu("5") }] }), 0),
            (json!({ "initContainers": [{ "resources": cpu("5"), "restartPolicy": "Always" }] }), 1),
            (json!({ "resources": cpu("3") }), 0),
            (json!({ "resources": cpu("6") }), 1),
        ] {
            spec["containers"] = json!([{ "resources": cpu("2") }]);
            assert_eq!(violations_of_pod(&range, &object(json!({ "spec": spec }))).len(), violations, "{spec}");
        }
    }

    #[test]
    fn last_item_provides_the_default() {
        let item = |cpu: &str| json!({ "type": "Container", "default": { "cpu": cpu } });
        let mut pod = pod(json!([{ "name": "app" }]));
        set_defaults(&range(json!([item("3"), item("7")]))[0], &mut pod);
        assert_eq!(texts(&Usage::of_pod(&pod).limits), ["cpu=7"]);
    }

    #[test]
    fn claims_keep_the_bounds_of_storage() {
        let range = range(json!([{
            "type": "PersistentVolumeClaim", "min": { "storage": "1Gi" }, "max": { "storage": "5Gi" },
        }]));
        let claim = |size: &str| object(json!({ "spec": { "resources": { "requests": { "storage": size } } } }));
        assert_eq!(violations_of_claim(&range, &claim("2Gi")), Vec::<String>::new());
        assert_eq!(
            violations_of_claim(&range, &claim("6Gi")),
            ["maximum storage usage per PersistentVolumeClaim is 5Gi, but request is 6Gi"]
        );
        assert_eq!(
            violations_of_claim(&range, &claim("10Mi")),
            ["minimum storage usage per PersistentVolumeClaim is 1Gi, but request is 10Mi"]
        );
    }
}
