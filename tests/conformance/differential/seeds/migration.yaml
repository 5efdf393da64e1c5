seed: basic
object: {apiVersion: storagemigration.k8s.io/v1beta1, kind: StorageVersionMigration, spec: {resource: {group: apps, resource: deployments}}}
values: {status.resourceVersion: ['0', '7', '07', '-1', '99999999999999999999999']}
---
seed: running
object: {apiVersion: storagemigration.k8s.io/v1beta1, kind: StorageVersionMigration, spec: {resource: {resource: secrets}}}
status:
  resourceVersion: '7'
  conditions: [{type: Running, status: 'True', reason: Running, message: a, lastTransitionTime: '2020-01-01T00:00:00Z'}]
only: '^status'
---
seed: zero
object:
  apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  spec:
    minReplicas: 0
    maxReplicas: 3
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: one}
    metrics: [{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: '10'}}}]
only: '^spec\.(minReplicas|maxReplicas|metrics$)'
