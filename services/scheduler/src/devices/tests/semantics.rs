//! Kubernetes' rules for requests, one by one.

use std::sync::Arc;

use expect_test::expect;
use proto::k8s::resource::v1::{ResourceClaim, ResourceClaimConsumerReference};

use super::{claim, classes, cluster, place, publish};
use crate::{
    cache::ClusterCache,
    filter::devices::{assume, unused_claim},
    queueing_hints::{ClusterChanges, Retry},
    schedule::{Decision, NodeSample, schedule},
    testing::{ZONE, manifest, pod},
};

/// Three GPUs on n1, of two models on two buses; the last one is tainted.
const GPUS: &str = "
    spec:
      nodeName: n1
      devices:
      - {name: a, attributes: {model: {string: x}, bus: {int: 1}}, capacity: {memory: {value: 16Gi}}}
      - {name: b, attributes: {model: {string: z}, bus: {int: 1}}, capacity: {memory: {value: 40Gi}}}
      - {name: c, attributes: {model: {string: x}, bus: {int: 2}}, capacity: {memory: {value: 40Gi}}}
      - {name: t, attributes: {model: {string: x}, bus: {int: 2}}, taints: [{key: old, effect: NoSchedule}]}
";

/// What a claim with these devices gets of the slices.
fn get(slices: &str, devices: &str) -> String {
    let mut cache = cluster(slices);
    claim(&mut cache, "c", devices);
    place(&mut cache, pod("p").uses(&["c"]))
}

const NONE: &str = "0/2 nodes are available: 2 cannot allocate all claims.";

#[test]
fn requests_get_devices_that_are_selected_free_and_tolerated() {
    let select = |expression: &str| format!("selectors: [{{cel: {{expression: \"{expression}\"}}}}]");
    for (devices, expected) in [
        ("{requests: [{name: r, exactly: {deviceClassName: gpu}}]}", "n1: r=a"),
        ("{requests: [{name: r, exactly: {deviceClassName: gpu, count: 3}}]}", "n1: r=a r=b r=c"),
        ("{requests: [{name: r, exactly: {deviceClassName: gpu, count: 4}}]}", NONE),
        (
            &format!(
                "{{requests: [{{name: r, exactly: {{deviceClassName: gpu, {}}}}}]}}",
                select("device.attributes['d'].model == 'z'")
            ),
            "n1: r=b",
        ),
        (
            &format!(
                "{{requests: [{{name: r, exactly: {{deviceClassName: gpu, {}, allocationMode: All}}}}]}}",
                select("device.attributes['d'].model == 'x' && 'd' in device.capacity")
            ),
            "n1: r=a r=c",
        ),
        // All means those that are tainted too, which it cannot have.
        ("{requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}", NONE),
        (
            "{requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All, tolerations: [{operator: Exists}]}}]}",
            "n1: r=a r=b r=c r=t",
        ),
        ("{requests: [{name: r, exactly: {deviceClassName: gpu, capacity: {requests: {memory: 20Gi}}}}]}", "n1: r=b"),
        ("{requests: [{name: r, exactly: {deviceClassName: gpu, capacity: {requests: {cores: 1}}}}]}", NONE),
        (
            "{requests: [{name: r, firstAvailable: [{name: many, deviceClassName: gpu, count: 9}, {name: few, deviceClassName: gpu, count: 2}]}]}",
            "n1: r/few=a r/few=b",
        ),
        (
            "{requests: [{name: r, exactly: {deviceClassName: none}}]}",
            "0/2 nodes are available: request r: device class none does not exist.",
        ),
        (
            "{requests: [{name: r, exactly: {deviceClassName: gpu, count: 33}}]}",
            "0/2 nodes are available: claim default/c: number of requested devices 33 exceeds the claim limit of 32.",
        ),
    ] {
        assert_eq!(get(GPUS, devices), expected, "{devices}");
    }
}

#[test]
fn constraints_compare_the_devices_of_a_claim() {
    let two = "requests: [{name: r, exactly: {deviceClassName: gpu}}, {name: s, exactly: {deviceClassName: gpu}}]";
    for (constraint, expected) in [
        ("{matchAttribute: d/bus}", "n1: r=a s=b"),
        ("{matchAttribute: d/model}", "n1: r=a s=c"),
        ("{distinctAttribute: d/bus}", "n1: r=a s=c"),
        ("{distinctAttribute: d/model, requests: [r, s]}", "n1: r=a s=b"),
        ("{matchAttribute: d/missing}", NONE),
        ("{matchAttribute: d/missing, requests: [other]}", "n1: r=a s=b"),
        ("{matchAttribute: e/bus}", NONE),
    ] {
        assert_eq!(get(GPUS, &format!("{{{two}, constraints: [{constraint}]}}")), expected, "{constraint}");
    }
}

#[test]
fn a_wrong_selector_is_reported_though_another_node_fits() {
    let slices = "
        spec: {nodeName: n1, devices: [{name: a, attributes: {ok: {bool: true}}}]}
        ---
        spec: {nodeName: n2, devices: [{name: b}]}
    ";
    let devices = "{requests: [{name: r, exactly: {deviceClassName: gpu, selectors: [{cel: {expression: \"device.attributes['d'].ok\"}}]}}]}";
    expect!["0/2 nodes are available: claim default/c: selector #0: CEL runtime error: no such key: ok."]
        .assert_eq(&get(slices, devices));
}

#[test]
fn devices_are_used_where_their_slice_says() {
    let one = "{requests: [{name: r, exactly: {deviceClassName: gpu}}]}";
    let in_b = format!(
        "nodeSelector: {{nodeSelectorTerms: [{{matchExpressions: [{{key: {ZONE}, operator: In, values: [b]}}]}}]}}"
    );
    for (slices, expected) in [
        ("spec: {nodeName: n2, devices: [{name: a}]}".to_owned(), "n2: r=a"),
        ("spec: {allNodes: true, devices: [{name: a}]}".to_owned(), "n1: r=a"),
        (format!("spec: {{{in_b}, devices: [{{name: a}}]}}"), "n2: r=a"),
        (
            format!("spec: {{perDeviceNodeSelection: true, devices: [{{name: a, nodeName: n9}}, {{name: b, {in_b}}}]}}"),
            "n2: r=b",
        ),
        // Its driver has published one of two slices.
        ("spec: {nodeName: n1, pool: {name: p, resourceSliceCount: 2}, devices: [{name: a}]}".to_owned(), NONE),
        // Slices of an older generation no longer count.
        (
            "spec: {nodeName: n1, pool: {name: p}, devices: [{name: old}]}\n---\nspec: {nodeName: n1, pool: {name: p, generation: 2}, devices: [{name: new}]}"
                .to_owned(),
            "n1: r=new",
        ),
        (
            "spec: {allNodes: true, devices: [{name: a}, {name: a}]}".to_owned(),
            "0/2 nodes are available: 2 invalid resource pools were encountered.",
        ),
    ] {
        assert_eq!(get(&slices, one), expected, "{slices}");
    }
    let all = "{requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}";
    expect![
        "0/2 nodes are available: request r: asks for all devices, but resource pool d/p is currently being updated."
    ]
    .assert_eq(&get("spec: {nodeName: n1, pool: {name: p, resourceSliceCount: 2}, devices: [{name: a}]}", all));
}

#[test]
fn a_device_has_one_claim_but_administrators_look_at_all() {
    let mut cache = cluster("spec: {nodeName: n1, devices: [{name: a}, {name: b}]}");
    let one = "{requests: [{name: r, exactly: {deviceClassName: gpu}}]}";
    for name in ["c1", "c2", "c3"] {
        claim(&mut cache, name, one);
    }
    claim(
        &mut cache,
        "admin",
        "{requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All, adminAccess: true}}]}",
    );
    let placed = ["c1", "c2", "c3", "admin"].map(|name| place(&mut cache, pod(name).uses(&[name])));
    assert_eq!(placed, ["n1: r=a", "n1: r=b", NONE, "n1: r=a r=b"]);
    expect!["0/2 nodes are available: resource claim default/c1 is in the process of being allocated."]
        .assert_eq(&place(&mut cache, pod("second").uses(&["c1"])));
}

#[test]
fn partitions_take_of_what_their_device_has() {
    let slices = "
        spec: {nodeName: n1, pool: {name: p, resourceSliceCount: 2}, sharedCounters: [{name: gpu, counters: {memory: {value: 40Gi}}}]}
        ---
        spec:
          nodeName: n1
          pool: {name: p, resourceSliceCount: 2}
          devices:
          - {name: whole, consumesCounters: [{counterSet: gpu, counters: {memory: {value: 40Gi}}}]}
          - {name: half-0, consumesCounters: [{counterSet: gpu, counters: {memory: {value: 20Gi}}}]}
          - {name: half-1, consumesCounters: [{counterSet: gpu, counters: {memory: {value: 20Gi}}}]}
    ";
    let two = "{requests: [{name: r, exactly: {deviceClassName: gpu, count: 2}}]}";
    assert_eq!(get(slices, two), "n1: r=half-0 r=half-1");
    let mut cache = cluster(slices);
    for name in ["c1", "c2"] {
        claim(&mut cache, name, "{requests: [{name: r, exactly: {deviceClassName: gpu}}]}");
    }
    assert_eq!(["c1", "c2"].map(|name| place(&mut cache, pod(name).uses(&[name]))), ["n1: r=whole", NONE]);
}

#[test]
fn claims_share_a_device_as_long_as_its_capacity_lasts() {
    let mut cache = cluster(
        "
        spec:
          nodeName: n1
          devices:
          - name: nic
            allowMultipleAllocations: true
            capacity: {bandwidth: {value: 10G, requestPolicy: {default: 1G, validRange: {min: 1G, step: 1G, max: 8G}}}}
        ",
    );
    let wanting = |amount: &str| {
        format!(
            "{{requests: [{{name: r, exactly: {{deviceClassName: gpu, capacity: {{requests: {{bandwidth: {amount}}}}}}}}}]}}"
        )
    };
    for (name, amount) in [("a", "5500M"), ("b", "4G"), ("c", "1"), ("d", "9G")] {
        claim(&mut cache, name, &wanting(amount));
    }
    // 5.5G count as 6G: then nothing is left for c.
    let placed = ["a", "b", "c", "d"].map(|name| place(&mut cache, pod(name).uses(&[name])));
    assert_eq!(placed, ["n1: r=nic", "n1: r=nic", NONE, NONE]);
}

#[test]
fn an_allocation_has_the_settings_of_class_and_claim_and_its_nodes() {
    let mut cache = cluster("spec: {nodeName: n1, devices: [{name: a}, {name: b}]}");
    classes(&mut cache, "{metadata: {name: gpu}, spec: {config: [{opaque: {driver: d, parameters: {from: class}}}]}}");
    claim(
        &mut cache,
        "c",
        "{requests: [{name: r, exactly: {deviceClassName: gpu}}, {name: s, firstAvailable: [{name: x, deviceClassName: gpu}]}],
          config: [{requests: [s], opaque: {driver: d, parameters: {from: claim}}}, {requests: [s/y], opaque: {driver: d, parameters: {}}}]}",
    );
    let pod = pod("p").uses(&["c"]).requirements();
    let allocation = assume(&mut cache, &pod, "n1").unwrap().remove(0).allocation.unwrap();
    let config = &allocation.devices.as_ref().unwrap().config;
    let shown: Vec<String> = config.iter().map(|one| format!("{} {}", one.source, one.requests.join(","))).collect();
    assert_eq!(shown, ["FromClass r,s/x", "FromClaim s"]);
    let field = &allocation.node_selector.as_ref().unwrap().node_selector_terms[0].match_fields[0];
    assert_eq!((field.key.as_str(), field.values.as_slice()), ("metadata.name", &["n1".to_owned()][..]));
}

/// A claim with the device a, which n1 has; a pod has reserved it.
fn allocated(cache: &mut ClusterCache, consumer: &str) {
    let text = "
        metadata: {name: c, namespace: default, uid: c, resourceVersion: '5'}
        status:
          allocation:
            devices: {results: [{request: r, driver: d, pool: n1, device: a}]}
            nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n1]}]}]}
    ";
    let mut claim = manifest::<ResourceClaim>(text).remove(0);
    let consumer = ResourceClaimConsumerReference { uid: consumer.to_owned(), ..Default::default() };
    claim.status.as_mut().unwrap().reserved_for.push(consumer);
    cache.devices.observe_claim("default/c", Some(Arc::new(claim)));
}

#[test]
fn pods_go_where_their_claim_has_devices_unless_nobody_else_uses_it() {
    let mut cache = cluster("spec: {nodeName: n1, devices: [{name: a}]}");
    allocated(&mut cache, "other");
    assert_eq!(place(&mut cache, pod("p").uses(&["c"])), "n1: -");
    let elsewhere = pod("q").uses(&["c"]).node_selector(ZONE, "b").requirements();
    let refused = |cache: &ClusterCache| match schedule(cache, &elsewhere, NodeSample::default()) {
        Decision::Unschedulable(error) => error,
        Decision::Bind { node, .. } => panic!("{node} has no such device"),
    };
    let error = refused(&cache);
    expect!["0/2 nodes are available: 1 node(s) didn't match Pod's node affinity/selector, 1 resourceclaim not available on the node."]
        .assert_eq(&error.to_string());
    assert_eq!(unused_claim(&cache, &elsewhere, &error), None);
    allocated(&mut cache, "uid-q");
    let unused = unused_claim(&cache, &elsewhere, &refused(&cache)).unwrap();
    assert_eq!(unused.claim, "default/c");
}

#[test]
fn assumed_devices_are_free_again_once_their_binding_has_failed() {
    let mut cache = cluster("spec: {nodeName: n1, devices: [{name: a}]}");
    for name in ["c1", "c2"] {
        claim(&mut cache, name, "{requests: [{name: r, exactly: {deviceClassName: gpu}}]}");
    }
    let first = pod("p").uses(&["c1"]).requirements();
    let mut bindings = assume(&mut cache, &first, "n1").unwrap();
    assert_eq!(place(&mut cache, pod("q").uses(&["c2"])), NONE);
    // It was written, and the cache has not seen that yet.
    bindings[0].written = Some(7);
    cache.devices.settle(&bindings);
    assert_eq!(place(&mut cache, pod("q").uses(&["c2"])), NONE);
    bindings[0].written = None;
    cache.devices.settle(&bindings);
    assert_eq!(place(&mut cache, pod("q").uses(&["c2"])), "n1: r=a");
}

#[test]
fn changes_wake_the_pods_that_they_may_help() {
    let mut cache = cluster("spec: {nodeName: n1, devices: []}");
    claim(&mut cache, "c", "{requests: [{name: r, exactly: {deviceClassName: gpu}}]}");
    let (user, plain) = (pod("p").uses(&["c"]).requirements(), pod("q").requirements());
    let (mut devices, mut own) = (ClusterChanges::default(), ClusterChanges::default());
    devices.devices();
    own.resource_claim("default/c".to_owned());
    assert_eq!((devices.retry(&cache, &user), devices.retry(&cache, &plain)), (Retry::AfterBackoff, Retry::No));
    assert_eq!((own.retry(&cache, &user), own.retry(&cache, &plain)), (Retry::Now, Retry::No));
    assert_eq!(place(&mut cache, pod("p").uses(&["c"])), NONE);
    publish(&mut cache, "spec: {nodeName: n1, devices: [{name: late}]}");
    assert_eq!(place(&mut cache, pod("p").uses(&["c"])), "n1: r=late");
}

/// A search that tried every combination would not end.
#[test]
fn a_node_with_too_few_devices_does_not_keep_the_pod_from_the_next_one() {
    let devices = |prefix: &str, count: usize| {
        (0..count).map(|at| format!("{{name: {prefix}{at}}}")).collect::<Vec<_>>().join(", ")
    };
    let slices = format!(
        "spec: {{nodeName: n1, devices: [{}]}}\n---\nspec: {{nodeName: n2, devices: [{}]}}",
        devices("a", 31),
        devices("b", 32)
    );
    let requests = (0..32).map(|at| format!("{{name: r{at}, exactly: {{deviceClassName: gpu}}}}"));
    let requests = requests.collect::<Vec<_>>().join(", ");
    assert!(get(&slices, &format!("{{requests: [{requests}]}}")).starts_with("n2: r0=b0"));
    let many = "{requests: [{name: r, exactly: {deviceClassName: gpu, count: 32}}]}";
    assert!(get(&slices, many).starts_with("n2: r=b0"));
}

#[test]
fn request_for_all_devices_skips_those_with_too_little_capacity() {
    let exactly = "{deviceClassName: gpu, allocationMode: All, capacity: {requests: {memory: 20Gi}}}";
    assert_eq!(get(GPUS, &format!("{{requests: [{{name: r, exactly: {exactly}}}]}}")), "n1: r=b r=c");
}
