use expect_test::{Expect, expect};
use proto::k8s::batch::v1::{JobCondition, JobStatus, UncountedTerminatedPods};

use super::*;
use crate::kind::testing::objects;

const WORK: &str = "template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}";

/// The Jobs of a manifest as they are stored, each with the uid "u1". `WORK` stands for a valid template.
fn jobs(manifest: &str) -> Vec<Job> {
    let mut jobs = objects(&Jobs, &manifest.replace("WORK", WORK));
    for job in &mut jobs {
        job.meta_mut().uid = "u1".to_owned();
        Jobs.prepare_create(job, Time::default());
    }
    jobs
}

fn check(manifest: &str, expected: Expect) {
    let causes = |job: &Job| {
        let mut causes = Causes::default();
        crate::strategy::validate(&Jobs, job, None, &mut causes);
        causes.lines()
    };
    expected.assert_eq(&jobs(manifest).iter().map(causes).collect::<Vec<_>>().join("---\n"));
}

fn update(old: &Job, new: &Job) -> String {
    let mut causes = Causes::default();
    crate::strategy::validate(&Jobs, new, Some(old), &mut causes);
    causes.lines()
}

#[test]
fn a_job_selects_its_pods_by_its_uid() {
    let job = jobs("{metadata: {name: pi}, spec: {WORK}}").remove(0);
    let spec = job.spec.clone().unwrap();
    assert_eq!(spec.selector.unwrap().match_labels, [(CONTROLLER_UID.to_owned(), "u1".to_owned())].into());
    let labels = spec.template.unwrap().metadata.unwrap().labels;
    expect![[r#"
        {"batch.kubernetes.io/controller-uid": "u1", "batch.kubernetes.io/job-name": "pi", "controller-uid": "u1", "job-name": "pi"}"#]]
    .assert_eq(&format!("{labels:?}"));
    assert_eq!(job.meta().labels, labels);
    assert_eq!(
        (spec.parallelism, spec.completions, spec.backoff_limit, spec.pod_replacement_policy.as_deref()),
        (Some(1), Some(1), Some(6), Some("TerminatingOrFailed"))
    );
    let mut renamed = job;
    Jobs.rename(&mut renamed, "pi-2".to_owned());
    let mut causes = Causes::default();
    Jobs.validate(&renamed, &mut causes);
    assert_eq!(causes.lines(), "");
}

#[test]
fn mistakes_are_named_all_at_once() {
    check(
        "
        {metadata: {name: fine}, spec: {WORK}}
        ---
        {metadata: {name: restarts}, spec: {template: {spec: {containers: [{name: a, image: b}]}}}}
        ---
        {metadata: {name: numbers}, spec: {parallelism: -1, completions: -2, backoffLimit: -3, ttlSecondsAfterFinished: -4, WORK}}
        ---
        {metadata: {name: labels}, spec: {selector: {matchLabels: {app: x}}, template: {metadata: {labels: {job-name: other}}, spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}
        ---
        {metadata: {name: manual}, spec: {manualSelector: true, selector: {matchLabels: {app: x}}, WORK}}
        ---
        {metadata: {name: mode}, spec: {completionMode: Random, managedBy: me, podReplacementPolicy: Never, WORK}}
        ",
        expect![[r#"
            ---
            spec.template.spec.restartPolicy: Required value: valid values: "OnFailure", "Never"
            ---
            spec.parallelism: Invalid value: -1: must be greater than or equal to 0
            spec.completions: Invalid value: -2: must be greater than or equal to 0
            spec.backoffLimit: Invalid value: -3: must be greater than or equal to 0
            spec.ttlSecondsAfterFinished: Invalid value: -4: must be greater than or equal to 0
            ---
            spec.template.metadata.labels[job-name]: Invalid value: "other": must be 'labels'
            spec.selector: Invalid value: "app=x,batch.kubernetes.io/controller-uid=u1": `selector` not auto-generated
            spec.template.metadata.labels: Invalid value: {"batch.kubernetes.io/controller-uid":"u1","batch.kubernetes.io/job-name":"labels","controller-uid":"u1","job-name":"other"}: `selector` does not match template `labels`
            ---
            spec.template.metadata.labels: Invalid value: {}: `selector` does not match template `labels`
            ---
            spec.completionMode: Unsupported value: "Random": supported values: "NonIndexed", "Indexed"
            spec.managedBy: Invalid value: "me": must be a domain-prefixed path (such as "acme.io/foo")
            spec.podReplacementPolicy: Unsupported value: "Never": supported values: "Failed", "TerminatingOrFailed"
        "#]],
    );
}

#[test]
fn indexes_need_completions_and_their_own_limits() {
    check(
        "
        {metadata: {name: a}, spec: {completionMode: Indexed, parallelism: 200000, WORK}}
        ---
        {metadata: {name: b}, spec: {completionMode: Indexed, completions: 3, maxFailedIndexes: 4, WORK}}
        ---
        {metadata: {name: c}, spec: {backoffLimitPerIndex: 1, WORK}}
        ---
        {metadata: {name: d}, spec: {completionMode: Indexed, completions: 200000, parallelism: 20000, backoffLimitPerIndex: 1, WORK}}
        ---
        {metadata: {name: name.with.dots}, spec: {completionMode: Indexed, completions: 3, WORK}}
        ",
        expect![[r#"
            spec.completions: Required value: when completion mode is Indexed
            spec.parallelism: Invalid value: 200000: must be less than or equal to 100000 when completion mode is Indexed
            ---
            spec.backoffLimitPerIndex: Required value: when maxFailedIndexes is specified
            spec.maxFailedIndexes: Invalid value: 4: must be less than or equal to completions
            ---
            spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode
            ---
            spec.maxFailedIndexes: Required value: must be specified when completions is above 100000
            spec.parallelism: Invalid value: 20000: must be less than or equal to 10000 when completions are above 100000 and used with backoff limit per index
            ---
            metadata.name: Invalid value: "name.with.dots": will not able to create pod with invalid DNS label: name.with.dots-2
        "#]],
    );
}

#[test]
fn policies_say_what_they_match() {
    check(
        "
        metadata: {name: failures}
        spec:
          podReplacementPolicy: TerminatingOrFailed
          podFailurePolicy:
            rules:
            - {action: FailIndex, onExitCodes: {operator: In, containerName: c, values: [3, 0, 3]}}
            - {action: Ignore, onPodConditions: [{type: DisruptionTarget}, {type: '', status: Maybe}]}
            - {action: Retry}
            - {onExitCodes: {values: []}, onPodConditions: [{type: A}]}
          template: {spec: {restartPolicy: OnFailure, containers: [{name: a, image: b}]}}
        ---
        metadata: {name: success}
        spec:
          completionMode: Indexed
          completions: 5
          successPolicy: {rules: [{}, {succeededIndexes: '0-2', succeededCount: 4}, {succeededIndexes: '3,9'}, {succeededCount: 6}]}
          WORK
        ---
        {metadata: {name: unindexed}, spec: {successPolicy: {rules: [{succeededCount: 1}]}, WORK}}
        ",
        expect![[r#"
            spec.podFailurePolicy.rules[0].action: Invalid value: "FailIndex": requires the backoffLimitPerIndex to be set
            spec.podFailurePolicy.rules[0].onExitCodes.containerName: Invalid value: "c": must be one of the container or initContainer names in the pod template
            spec.podFailurePolicy.rules[0].onExitCodes.values[1]: Invalid value: 0: must not be 0 for the In operator
            spec.podFailurePolicy.rules[0].onExitCodes.values[2]: Duplicate value: 3
            spec.podFailurePolicy.rules[0].onExitCodes.values: Invalid value: [3,0,3]: must be ordered
            spec.podFailurePolicy.rules[1].onPodConditions[1].type: Invalid value: "": name part must be non-empty
            spec.podFailurePolicy.rules[1].onPodConditions[1].type: Invalid value: "": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
            spec.podFailurePolicy.rules[1].onPodConditions[1].status: Unsupported value: "Maybe": supported values: "False", "True", "Unknown"
            spec.podFailurePolicy.rules[2].action: Unsupported value: "Retry": supported values: "Count", "FailIndex", "FailJob", "Ignore"
            spec.podFailurePolicy.rules[2]: Invalid value: specifying one of OnExitCodes and OnPodConditions is required
            spec.podFailurePolicy.rules[3].action: Required value: valid values: ["Count" "FailIndex" "FailJob" "Ignore"]
            spec.podFailurePolicy.rules[3].onExitCodes.operator: Required value: valid values: ["In" "NotIn"]
            spec.podFailurePolicy.rules[3].onExitCodes.values: Invalid value: []: at least one value is required
            spec.podFailurePolicy.rules[3]: Invalid value: specifying both OnExitCodes and OnPodConditions is not supported
            spec.podReplacementPolicy: Unsupported value: "TerminatingOrFailed": supported values: "Failed"
            spec.template.spec.restartPolicy: Invalid value: "OnFailure": only "Never" is supported when podFailurePolicy is specified
            ---
            spec.successPolicy.rules[0]: Required value: at least one of succeededCount or succeededIndexes must be specified
            spec.successPolicy.rules[1].succeededCount: Invalid value: 4: must be less than or equal to 3 (the number of indexes in the specified succeededIndexes field)
            spec.successPolicy.rules[2].succeededIndexes: Invalid value: "3,9": error parsing succeededIndexes: too large index: "9"
            spec.successPolicy.rules[3].succeededCount: Invalid value: 6: must be less than or equal to 5 (the number of specified completions)
            ---
            spec.successPolicy: Invalid value: requires indexed completion mode
        "#]],
    );
}

#[test]
fn what_pods_were_made_of_stays() {
    let jobs = jobs(
        "
        {metadata: {name: a}, spec: {completions: 2, WORK}}
        ---
        {metadata: {name: a}, spec: {completions: 3, parallelism: 5, backoffLimit: 0, ttlSecondsAfterFinished: 9, activeDeadlineSeconds: 5, suspend: true, WORK}}
        ---
        {metadata: {name: a}, spec: {completions: 2, completionMode: Indexed, managedBy: example.org/me, template: {spec: {restartPolicy: Never, containers: [{name: a, image: c}]}}}}
        ",
    );
    expect![[r#"
        spec.completions: Invalid value: 3: field is immutable
        ---
        spec.template: Invalid value: field is immutable
        spec.completionMode: Invalid value: field is immutable
        spec.managedBy: Invalid value: field is immutable
    "#]]
    .assert_eq(&jobs[1..].iter().map(|job| update(&jobs[0], job)).collect::<Vec<_>>().join("---\n"));
}

#[test]
fn an_indexed_job_grows_and_shrinks_with_its_parallelism() {
    let jobs = jobs(
        "
        {metadata: {name: a}, spec: {completionMode: Indexed, completions: 2, parallelism: 2, WORK}}
        ---
        {metadata: {name: a}, spec: {completionMode: Indexed, completions: 4, parallelism: 4, WORK}}
        ---
        {metadata: {name: a}, spec: {completionMode: Indexed, completions: 4, parallelism: 2, WORK}}
        ",
    );
    expect![[r#"
        ---
        spec.completions: Invalid value: 4: can only be modified in tandem with spec.parallelism
    "#]]
    .assert_eq(&jobs[1..].iter().map(|job| update(&jobs[0], job)).collect::<Vec<_>>().join("---\n"));
}

#[test]
fn a_suspended_job_can_be_told_where_to_run() {
    let mut jobs = jobs(
        "
        {metadata: {name: a}, spec: {suspend: true, WORK}}
        ---
        metadata: {name: a}
        spec:
          template:
            metadata: {annotations: {queue: fast}}
            spec:
              restartPolicy: Never
              containers: [{name: a, image: b, resources: {requests: {cpu: 1}}}]
              nodeSelector: {disk: ssd}
              tolerations: [{key: gpu, operator: Exists}]
              affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: Exists}]}]}}}
        ---
        {metadata: {name: a}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: other}]}}}}
        ",
    );
    assert_eq!(update(&jobs[0], &jobs[1]), "");
    assert_eq!(update(&jobs[0], &jobs[2]), "spec.template.spec: Invalid value: field is immutable\n");
    jobs[0].status.get_or_insert_default().active = 1;
    assert_eq!(update(&jobs[0], &jobs[1]), "spec.template: Invalid value: field is immutable\n");
}

/// A version without rules for Jobs stored it as it was sent.
#[test]
fn a_job_stored_without_a_selector_gets_one() {
    let mut old = jobs("{metadata: {name: a}, spec: {WORK}}").remove(0);
    let spec = old.spec.as_mut().unwrap();
    (spec.selector, spec.parallelism, spec.backoff_limit) = (None, None, None);
    spec.template.as_mut().unwrap().metadata = None;
    old.meta_mut().labels.clear();
    assert_eq!(update(&old, &old), "", "it has no mistakes");
    let mut new = old.clone();
    Jobs.set_defaults(&mut new);
    Jobs.prepare_update(&mut new, &old);
    assert_eq!(update(&old, &new), "");
    assert_eq!(objects::job::spec(&new).selector.as_ref().unwrap().match_labels[CONTROLLER_UID], "u1");
}

#[test]
fn a_job_that_has_ended_stays_so() {
    let at = |seconds: i64| Some(Time { seconds, nanos: 0 });
    let job = jobs("{metadata: {name: a}, spec: {WORK}}").remove(0);
    let with = |conditions: &[&str], status: JobStatus| {
        let condition =
            |kind: &&str| JobCondition { r#type: (*kind).into(), status: "True".into(), ..Default::default() };
        Job {
            status: Some(JobStatus { conditions: conditions.iter().map(condition).collect(), ..status }),
            ..job.clone()
        }
    };
    let running = with(&[], JobStatus { active: 1, ready: Some(1), start_time: at(5), ..Default::default() });
    let done = with(
        &["SuccessCriteriaMet", "Complete"],
        JobStatus { succeeded: 1, start_time: at(5), completion_time: at(9), ..Default::default() },
    );
    let hasty = with(
        &["Complete", "Failed"],
        JobStatus {
            active: 1,
            ready: Some(2),
            terminating: Some(1),
            completed_indexes: "0".into(),
            failed_indexes: Some("0".into()),
            uncounted_terminated_pods: Some(UncountedTerminatedPods {
                succeeded: vec!["p".into()],
                failed: vec!["p".into(), String::new()],
            }),
            ..Default::default()
        },
    );
    let told = [(&running, &done), (&running, &hasty), (&done, &running)].map(|(old, new)| {
        let mut causes = Causes::default();
        Jobs.validate_status(new, old, &mut causes);
        causes.lines()
    });
    expect![[r#"
        ---
        status.uncountedTerminatedPods.failed[0]: Duplicate value: "p"
        status.uncountedTerminatedPods.failed[1]: Invalid value: "": must not be empty
        status.conditions: Invalid value: cannot set Complete=True and Failed=true conditions
        status.conditions: Invalid value: cannot set Failed=True condition without the FailureTarget=true condition
        status.conditions: Invalid value: cannot set Complete=True condition without the SuccessCriteriaMet=true condition
        status.completionTime: Required value: completionTime is required for Complete jobs
        status.startTime: Invalid value: field is immutable for unsuspended job once set
        status.ready: Invalid value: 2: cannot set more ready pods than active
        status.active: Invalid value: 1: active>0 is invalid for finished job
        status.startTime: Required value: startTime is required for finished job
        status.uncountedTerminatedPods: Invalid value: must be empty for finished job
        status.terminating: Invalid value: 1: terminating>0 is invalid for finished job
        status.completedIndexes: Invalid value: "0": cannot set non-empty completedIndexes when non-indexed completion mode
        status.failedIndexes: Invalid value: "0": cannot set non-null failedIndexes when backoffLimitPerIndex is null
        status.failedIndexes: Invalid value: "0": failedIndexes and completedIndexes overlap at index: 0
        ---
        status.conditions: Invalid value: cannot disable the terminal Complete=True condition
        status.conditions: Invalid value: cannot disable the SuccessCriteriaMet=True condition
        status.succeeded: Invalid value: 0: cannot decrease the succeeded counter
    "#]].assert_eq(&told.join("---\n"));
}
