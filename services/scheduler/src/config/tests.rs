use expect_test::{Expect, expect};

use super::*;
use crate::{
    plugin::Plugin,
    profile::{DefaultSpread, ScoringStrategy},
    resources::ResourceName,
};

const HEAD: &str = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n";

fn parse(text: &str) -> Configuration {
    Configuration::parse(&format!("{HEAD}{text}"), "s.yaml").unwrap().0
}

fn refused(text: &str, expected: Expect) {
    expected.assert_eq(&Configuration::parse(&format!("{HEAD}{text}"), "s.yaml").unwrap_err().to_string());
}

#[test]
fn an_empty_file_says_what_is_the_default() {
    assert_eq!(parse(""), Configuration::default());
    assert_eq!(parse("profiles: [{schedulerName: default-scheduler}]"), Configuration::default());
}

#[test]
fn pods_choose_a_profile_by_its_name() {
    // From Kubernetes' documentation.
    let configuration = parse(
        "
profiles:
  - schedulerName: default-scheduler
  - schedulerName: no-scoring-scheduler
    plugins:
      preScore:
        disabled:
        - name: '*'
      score:
        disabled:
        - name: '*'
",
    );
    let scores = |name: &str| configuration.profile(name).map(|profile| profile.scores.len());
    assert_eq!((scores(""), scores("no-scoring-scheduler"), scores("other")), (Some(9), Some(0), None));
}

#[test]
fn plugins_are_enabled_and_weighted_for_all_points_or_one() {
    let weights = |plugins: &str| {
        let configuration = parse(&format!("profiles: [{{plugins: {plugins}}}]"));
        let weight = |plugin| configuration.profiles[0].weight(plugin);
        let is_filter = configuration.profiles[0].filters.contains(Plugin::TaintToleration);
        (weight(Plugin::TaintToleration), weight(Plugin::ImageLocality), is_filter)
    };
    assert_eq!(weights("{}"), (3, 1, true));
    assert_eq!(weights("{score: {enabled: [{name: TaintToleration, weight: 7}]}}"), (7, 1, true));
    assert_eq!(weights("{score: {disabled: [{name: TaintToleration}]}}"), (0, 1, true));
    assert_eq!(weights("{multiPoint: {disabled: [{name: TaintToleration}]}}"), (0, 1, false));
    let only =
        "[{name: PrioritySort}, {name: SchedulingGates}, {name: DefaultBinder}, {name: ImageLocality, weight: 4}]";
    assert_eq!(weights(&format!("{{multiPoint: {{disabled: [{{name: '*'}}], enabled: {only}}}}}")), (0, 4, false));
    let off = parse("profiles: [{plugins: {postFilter: {disabled: [{name: DefaultPreemption}]}}}]");
    assert!(!off.profiles[0].can_preempt);
}

#[test]
fn plugins_take_their_arguments() {
    let configuration = parse(
        "
percentageOfNodesToScore: 20
podMaxBackoffSeconds: 30
profiles:
- pluginConfig:
  - name: NodeResourcesFit
    args:
      apiVersion: kubescheduler.config.k8s.io/v1
      kind: NodeResourcesFitArgs
      ignoredResourceGroups: [example.com]
      scoringStrategy:
        type: RequestedToCapacityRatio
        resources: [{name: nvidia.com/gpu, weight: 3}, {name: cpu}]
        requestedToCapacityRatio: {shape: [{utilization: 0, score: 0}, {utilization: 100, score: 10}]}
  - name: PodTopologySpread
    args:
      defaultingType: List
      defaultConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}]
  - name: InterPodAffinity
    args: {hardPodAffinityWeight: 50}
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [a]}]}]
  - name: VolumeBinding
    args: {bindTimeoutSeconds: 60}
",
    );
    let profile = &configuration.profiles[0];
    let scoring = &profile.resource_scoring;
    assert_eq!(scoring.strategy, ScoringStrategy::RequestedToCapacityRatio(vec![(0, 0), (100, 100)]));
    assert_eq!(scoring.resources, [(ResourceName::Other("nvidia.com/gpu".to_owned()), 3), (ResourceName::Cpu, 1)]);
    let DefaultSpread::List(constraints) = &profile.default_spread else { panic!("{:?}", profile.default_spread) };
    assert_eq!((constraints.len(), constraints[0].max_skew, profile.has_required_default_spread()), (1, 1, true));
    assert_eq!((profile.required_affinity_weight, profile.volume_binding_timeout.as_secs()), (50, 60));
    assert!(profile.ignored_resources.contains("example.com/x"));
    assert!(
        profile
            .added_affinity
            .as_ref()
            .is_some_and(|it| it.required_during_scheduling_ignored_during_execution.is_some())
    );
    assert_eq!((profile.percentage_of_nodes, configuration.backoff.max.as_secs()), (Some(20), 30));
}

#[test]
fn fields_without_effect_are_reported() {
    let text = format!("{HEAD}leaderElection: {{leaderElect: true}}\nclientConnection: {{kubeconfig: /a}}\n");
    let (configuration, without_effect) = Configuration::parse(&text, "s.yaml").unwrap();
    let fields: Vec<&str> = without_effect.iter().map(|(field, _)| *field).collect();
    assert_eq!((configuration, fields), (Configuration::default(), vec!["leaderElection", "clientConnection"]));
}

#[test]
fn what_is_wrong_is_named_with_its_position() {
    refused(
        "profils: []",
        expect![
            "s.yaml:3:1: unknown field `profils`, expected one of `profiles`, `percentageOfNodesToScore`, `podInitialBackoffSeconds`, `podMaxBackoffSeconds`, `extenders`"
        ],
    );
    refused(
        "profiles:\n- plugins:\n    scor: {}",
        expect![
            "s.yaml:5:5: profiles[0].plugins: unknown field `scor`, expected one of `multiPoint`, `preEnqueue`, `queueSort`, `preFilter`, `filter`, `postFilter`, `preScore`, `score`, `reserve`, `permit`, `preBind`, `bind`, `postBind`"
        ],
    );
    refused(
        "profiles:\n- plugins: {score: {enabled: [{name: Fit}]}}",
        expect![[
            r#"s.yaml:4:31: profiles[0].plugins.score.enabled[0]: unknown plugin "Fit"; valid plugins: SchedulingGates, PrioritySort, NodeUnschedulable, NodeName, TaintToleration, NodeAffinity, NodePorts, NodeResourcesFit, VolumeRestrictions, NodeVolumeLimits, VolumeBinding, VolumeZone, PodTopologySpread, InterPodAffinity, DynamicResources, DefaultPreemption, NodeResourcesBalancedAllocation, NodeResourcesLeastUsed, ImageLocality, DefaultBinder"#
        ]],
    );
    refused(
        "profiles:\n- plugins: {score: {enabled: [{name: NodeName}]}}",
        expect![
            "s.yaml:4:31: profiles[0].plugins.score.enabled[0]: NodeName does not implement the score extension point"
        ],
    );
    refused(
        "profiles:\n- plugins: {bind: {disabled: [{name: '*'}]}}",
        expect![
            "s.yaml:4:13: profiles[0].plugins.bind: DefaultBinder cannot be disabled: enable it here or in multiPoint"
        ],
    );
    refused(
        "profiles:\n- plugins: {preFilter: {disabled: [{name: NodePorts}]}}",
        expect![
            "s.yaml:4:13: profiles[0].plugins.preFilter: NodePorts cannot be partially disabled: also disable it in filter"
        ],
    );
    refused(
        "profiles: [{schedulerName: a}, {schedulerName: a}]",
        expect![[r#"s.yaml:3:33: profiles[1].schedulerName: duplicate profile name "a": rename one of the profiles"#]],
    );
    refused(
        "profiles: [{schedulerName: a}, {}]",
        expect!["s.yaml:3:32: profiles[1]: schedulerName is missing: pods use it to select a profile"],
    );
    refused(
        "percentageOfNodesToScore: 101",
        expect!["s.yaml:3:1: percentageOfNodesToScore: 101 is not a percentage between 0 and 100"],
    );
    refused(
        "podInitialBackoffSeconds: 20",
        expect!["s.yaml:1:1: podMaxBackoffSeconds: must not be less than podInitialBackoffSeconds (20), but is 10"],
    );
    refused(
        "extenders: [{urlPrefix: 'http://a'}]",
        expect!["s.yaml:3:1: extenders: extenders are not supported: remove them"],
    );
    let args = |name: &str, args: &str| format!("profiles:\n- pluginConfig:\n  - name: {name}\n    args: {args}");
    refused(
        &args("InterPodAffinity", "{hardPodAffinityWeight: 101}"),
        expect!["s.yaml:6:12: profiles[0].pluginConfig[0].args.hardPodAffinityWeight: 101 is not between 0 and 100"],
    );
    refused(
        &args("NodeResourcesFit", "{scoringStrategy: {type: Best}}"),
        expect![[
            r#"s.yaml:6:30: profiles[0].pluginConfig[0].args.scoringStrategy.type: invalid value "Best"; must be LeastAllocated, MostAllocated or RequestedToCapacityRatio"#
        ]],
    );
    refused(
        &args("PodTopologySpread", "{defaultConstraints: [{}]}"),
        expect!["s.yaml:6:12: profiles[0].pluginConfig[0].args.defaultConstraints: requires `defaultingType: List`"],
    );
    refused(
        &args("NodeAffinity", "{addedAffinity: {required: 1}}"),
        expect![[r#"s.yaml:6:12: profiles[0].pluginConfig[0].args.addedAffinity: unknown field "required""#]],
    );
    refused(
        &args("NodeName", "{a: 1}"),
        expect!["s.yaml:6:5: profiles[0].pluginConfig[0].args: NodeName does not accept arguments"],
    );
    assert!(
        Configuration::parse("kind: Pod", "s.yaml").unwrap_err().to_string().contains("KubeSchedulerConfiguration")
    );
}
