# Valid values, where a field's type does not tell one: by `Type.field`, by `Type`, or for strings and numbers by `field`.
ip: 192.0.2.1
hostIP: 192.0.2.1
podIP: 192.0.2.1
clusterIP: 10.96.0.77
clusterIPs: 10.96.0.77
externalIPs: 192.0.2.1
loadBalancerIP: 192.0.2.1
nameservers: 192.0.2.1
addresses: 192.0.2.1
ips: 192.0.2.1/24
cidr: 192.0.2.0/24
cidrs: 192.0.2.0/24
except: 192.0.2.0/28
podCIDR: 192.0.2.0/24
podCIDRs: 192.0.2.0/24
loadBalancerSourceRanges: 192.0.2.0/24
port: 80
containerPort: 80
hostPort: 80
endPort: 90
nodePort: 30007
healthCheckNodePort: 30008
expirationSeconds: 3600
nodeAllocatableUpdatePeriodSeconds: 60
progressDeadlineSeconds: 60
mountPath: /b
devicePath: /dev/a
fieldPath: metadata.name
conditionType: example.com/a
driver: a.example.com
signerName: example.com/a
managedBy: example.com/a
loadBalancerClass: example.com/a
controller: example.com/a
extendedResourceName: example.com/a
matchAttribute: example.com/a
distinctAttribute: example.com/a
error: example.com/a
expression: 'true'
rule: 'true'
messageExpression: '"a"'
valueExpression: '"a"'
timeZone: Etc/UTC
url: https://a.example.com/a
host: a.example.com
apiGroup: example.com
shareID: 11111111-1111-4111-8111-111111111111
targetPortal: 192.0.2.1:3260
iqn: iqn.2001-04.com.example:a
initiatorName: iqn.2001-04.com.example:b
succeededIndexes: '0'
completedIndexes: '0'
failedIndexes: '0'

Condition: {type: A, status: 'True', reason: A, message: a, lastTransitionTime: '2020-01-01T00:00:00Z'}
LabelSelector: {matchLabels: {a: a}}
LabelSelectorRequirement: {key: b, operator: In, values: [a]}
NodeSelectorRequirement: {key: b, operator: In, values: [a]}
NodeSelectorTerm: {matchExpressions: [{key: b, operator: In, values: [a]}]}
NodeSelectorTerm.matchFields: [{key: metadata.name, operator: In, values: [a]}]
LocalObjectReference: {name: a}
SecretReference: {name: a, namespace: a}
TypedLocalObjectReference: {apiGroup: example.com, kind: A, name: a}
TypedObjectReference: {apiGroup: example.com, kind: A, name: a}

Container: {name: b, image: 'web:1'}
EphemeralContainer: {name: e, image: 'web:1'}
Container.resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
Container.restartPolicy: Always
ContainerRestartRule: {action: Restart, exitCodes: {operator: In, values: [1]}}
EnvFromSource: {configMapRef: {name: a}}
EnvVarSource: {fieldRef: {fieldPath: metadata.name}}
ConfigMapEnvSource: {name: a}
SecretEnvSource: {name: a}
ConfigMapKeySelector: {name: a, key: a}
SecretKeySelector: {name: a, key: a}
ObjectFieldSelector.apiVersion: v1
ResourceFieldSelector: {resource: limits.cpu, containerName: a}
Probe: {exec: {command: [a]}}
LifecycleHandler: {exec: {command: [a]}}
ExecAction: {command: [a]}
VolumeDevice: {name: claim, devicePath: /dev/a}
SeccompProfile: {type: RuntimeDefault}
AppArmorProfile: {type: RuntimeDefault}
HostAlias: {ip: 192.0.2.1, hostnames: [a]}
PodOS: {name: linux}
PodDNSConfigOption: {name: a}
PodResourceClaim: {name: a, resourceClaimName: a}
PodAffinityTerm: {topologyKey: zone, labelSelector: {matchLabels: {c: a}}}
Toleration: {key: a, operator: Equal, effect: NoExecute}
TopologySpreadConstraint: {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {c: a}}}

ConfigMapVolumeSource: {name: a}
ConfigMapProjection: {name: a}
SecretProjection: {name: a}
SecretVolumeSource: {secretName: a}
VolumeProjection: {configMap: {name: a}}
ClusterTrustBundleProjection: {name: a, path: a}
PodCertificateProjection: {signerName: example.com/a, keyType: ED25519, credentialBundlePath: a}
DownwardAPIVolumeFile: {path: a, fieldRef: {fieldPath: metadata.name}}
EphemeralVolumeSource: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}
PersistentVolumeClaimSpec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
PersistentVolumeClaim: {metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
NFSVolumeSource: {server: a, path: /a}
HostPathVolumeSource: {path: /a}
ImageVolumeSource: {reference: 'a:1'}
FCVolumeSource: {targetWWNs: [a], lun: 1}
FlockerVolumeSource: {datasetName: a}
QuobyteVolumeSource: {registry: 'a:1', volume: a}
AzureDiskVolumeSource: {diskName: a, diskURI: 'https://a.example.com/a.vhd'}
ScaleIOVolumeSource: {gateway: a, system: a, volumeName: a, secretRef: {name: a}}
ScaleIOPersistentVolumeSource: {gateway: a, system: a, volumeName: a, secretRef: {name: a}}
StorageOSVolumeSource: {volumeName: a}
StorageOSPersistentVolumeSource: {volumeName: a}
VolumeNodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: b, operator: In, values: [a]}]}]}}
TopologySelectorTerm: {matchLabelExpressions: [{key: a, values: [a]}]}

PodFailurePolicyRule: {action: Ignore, onExitCodes: {operator: In, values: [1]}}
PodFailurePolicyOnPodConditionsPattern: {type: A, status: 'True'}
SuccessPolicyRule: {succeededCount: 1}
MetricSpec: {type: Resource, resource: {name: cpu, target: {type: AverageValue, averageValue: '1'}}}
MetricTarget: {type: AverageValue, averageValue: '1'}
ResourceMetricSource.name: cpu
ContainerResourceMetricSource.name: cpu
CrossVersionObjectReference: {apiVersion: apps/v1, kind: Deployment, name: a}
HPAScalingPolicy: {type: Pods, value: 1, periodSeconds: 60}

IngressBackend: {service: {name: a, port: {number: 80}}}
IngressServiceBackend: {name: a, port: {number: 80}}
HTTPIngressPath: {path: /a, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}
IngressClassParametersReference: {kind: A, name: a}
NetworkPolicyPeer: {podSelector: {}}
NetworkPolicyPort: {port: 80}
LoadBalancerIngress: {ip: 192.0.2.1}

ScopedResourceSelectorRequirement: {scopeName: PriorityClass, operator: In, values: [a]}
NodeAddress: {type: InternalIP, address: 192.0.2.1}
NodeConfigSource: {configMap: {namespace: a, name: a, kubeletConfigKey: a}}
CertificateSigningRequestCondition: {type: A, status: 'True'}
AggregationRule: {clusterRoleSelectors: [{matchLabels: {a: a}}]}

RuleWithOperations: {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [a]}
NamedRuleWithOperations: {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [a]}
ServiceReference: {name: a, namespace: a}
ServiceReference.path: /a
ParamKind: {apiVersion: v1, kind: ConfigMap}
ParamRef: {name: a, parameterNotFoundAction: Deny}
DeviceSelector: {cel: {expression: 'true'}}
DeviceAttribute: {int: 1}
DeviceSubRequest: {name: a, deviceClassName: a}
DeviceConstraint: {matchAttribute: example.com/a}
DeviceConstraint.requests: [card]
DeviceClaimConfiguration: {opaque: {driver: a.example.com, parameters: {a: b}}}
DeviceClaimConfiguration.requests: [card]
DeviceClassConfiguration: {opaque: {driver: a.example.com, parameters: {a: b}}}
DeviceToleration: {key: a, operator: Equal, effect: NoExecute}
DeviceRequestAllocationResult: {request: card, driver: a.example.com, pool: a, device: a}
