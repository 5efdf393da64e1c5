# A step that can fail a pod has a quiet period that is longer than the Job's backoff.
# Pods ignore SIGTERM, so that both controllers see them terminating before they fail.
parts: [&work Job/work]
first:
- create:
  - kind: Job
    metadata: {name: work}
    spec:
      parallelism: {$one: [1, 2]}
      backoffLimit: {$one: [0, 1]}
      podReplacementPolicy: {$maybe: Failed}
      $merge:
      - $one:
        - {}
        - {completions: {$one: [1, 3]}}
        - {completions: 2, completionMode: Indexed, backoffLimitPerIndex: {$maybe: 0}, successPolicy: {$maybe: {rules: [{succeededIndexes: "0"}]}}}
      podFailurePolicy: {$maybe: {rules: [{action: {$one: [Ignore, FailJob, Count]}, onExitCodes: {operator: In, values: [3]}}]}}
      template:
        spec: {restartPolicy: Never, terminationGracePeriodSeconds: 5, containers: [{name: main, image: "probe:1", env: [{name: ON_TERM, value: ignore}]}]}
changes:
- {exec: echo 0 >/tmp/exit}
- {exec: echo $JOB_COMPLETION_INDEX; echo 0 >/tmp/exit}
- {exec: echo 3 >/tmp/exit, quiet: 24}
- {target: Pod/*, $merge: [{$one: [{delete: {}}, {evict: true}]}], quiet: 24}
- {target: *work, patch: {spec: {parallelism: {$one: [0, 3]}}}}
- [{target: *work, patch: {spec: {suspend: true}}}, {$often: {target: *work, patch: {spec: {suspend: false}}, quiet: 24}}]
- {target: *work, patch: {spec: {backoffLimit: 2}}}
last:
- $maybe: {target: *work, patch: {spec: {activeDeadlineSeconds: 1}}, age: 2}
- $one:
  - {target: *work, patch: {spec: {ttlSecondsAfterFinished: 0}}}
  - {target: *work, patch: {metadata: {finalizers: {$maybe: [example.com/hold]}}}, delete: {propagationPolicy: {$one: [Background, Orphan]}}}
