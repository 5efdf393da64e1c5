// The types of the console's data.

/** What is shown, as view/dom.js makes it. */
declare namespace Dom {
  interface Props {
    // eslint-disable-next-line @typescript-eslint/no-explicit-any -- attributes and handlers of every element
    [name: string]: any;
    key?: string;
  }

  interface ElementView {
    tag: string;
    props: Props;
    children: View[];
  }

  type View = ElementView | string | number | boolean | null | undefined | View[];
}

/** The parts of Kubernetes' objects that the console reads. */
declare namespace K8s {
  type Enums = typeof import("./assets/js/api/status.js");
  type ValueOf<T> = T[keyof T];
  type PodPhase = ValueOf<Enums["PodPhase"]>;
  type ConditionStatus = ValueOf<Enums["ConditionStatus"]>;
  type EventType = ValueOf<Enums["EventType"]>;
  type Outcome = ValueOf<Enums["Outcome"]>;

  type Labels = { [key: string]: string };
  type Quantities = { [resource: string]: string };

  interface OwnerReference {
    kind: string;
    name: string;
    uid: string;
    controller?: boolean;
  }

  interface Metadata {
    name: string;
    namespace?: string;
    uid?: string;
    resourceVersion?: string;
    generation?: number;
    creationTimestamp?: string | null;
    deletionTimestamp?: string;
    labels?: Labels;
    annotations?: Labels;
    ownerReferences?: OwnerReference[];
    managedFields?: ManagedFields[];
  }

  interface ManagedFields {
    manager?: string;
    operation?: string;
    time?: string;
    subresource?: string;
    fieldsV1?: FieldSet;
    /** What api/collection.js keeps of `fieldsV1`: whether kubernetes.io/change-cause is among them. */
    ownsCause?: boolean;
  }

  /** The fields that a manager owns: "f:NAME" leads to those within. */
  interface FieldSet {
    [field: string]: FieldSet | undefined;
  }

  interface Any {
    apiVersion?: string;
    kind?: string;
    metadata: Metadata;
    /** Set by api/past.js: it is from the history, and has no status. */
    isPast?: boolean;
  }

  interface List<T> {
    metadata: { resourceVersion?: string; continue?: string; remainingItemCount?: number };
    items?: T[];
  }

  interface Status {
    message?: string;
    reason?: string;
    code?: number;
    details?: { causes?: { field?: string; message?: string; reason?: string }[] };
  }

  interface Condition {
    type: string;
    status: ConditionStatus;
    reason?: string;
    message?: string;
    lastTransitionTime?: string;
  }

  interface Selector {
    matchLabels?: Labels;
    matchExpressions?: { key: string; operator: string; values?: string[] }[];
  }

  interface ContainerPort {
    name?: string;
    containerPort: number;
    protocol?: string;
  }

  interface VariableSource {
    configMapKeyRef?: { name: string; key: string };
    secretKeyRef?: { name: string; key: string };
    fieldRef?: { fieldPath: string };
    resourceFieldRef?: { resource: string };
  }

  interface Container {
    name: string;
    image?: string;
    command?: string[];
    env?: { name: string; value?: string; valueFrom?: VariableSource }[];
    envFrom?: { prefix?: string; configMapRef?: { name: string }; secretRef?: { name: string } }[];
    ports?: ContainerPort[];
    restartPolicy?: string;
    resources?: { requests?: Quantities; limits?: Quantities };
  }

  interface ContainerState {
    waiting?: { reason?: string; message?: string };
    running?: { startedAt?: string };
    terminated?: { exitCode: number; signal?: number; reason?: string; message?: string; finishedAt?: string };
  }

  interface ContainerStatus {
    name: string;
    ready?: boolean;
    started?: boolean;
    restartCount?: number;
    state?: ContainerState;
    lastState?: ContainerState;
  }

  interface PodSpec {
    nodeName?: string;
    containers: Container[];
    initContainers?: Container[];
    ephemeralContainers?: Container[];
    serviceAccountName?: string;
  }

  interface Pod extends Any {
    spec?: PodSpec;
    status?: {
      phase?: PodPhase;
      reason?: string;
      message?: string;
      podIP?: string;
      qosClass?: string;
      conditions?: Condition[];
      containerStatuses?: ContainerStatus[];
      initContainerStatuses?: ContainerStatus[];
    };
  }

  interface PodTemplate {
    metadata?: { labels?: Labels; annotations?: Labels };
    spec?: PodSpec;
  }

  interface Node extends Any {
    spec?: { unschedulable?: boolean; taints?: { key: string; value?: string; effect: string }[]; podCIDR?: string };
    status?: {
      conditions?: Condition[];
      capacity?: Quantities;
      allocatable?: Quantities;
      addresses?: { type: string; address: string }[];
      nodeInfo?: {
        kubeletVersion?: string;
        kernelVersion?: string;
        osImage?: string;
        containerRuntimeVersion?: string;
        architecture?: string;
      };
    };
  }

  /** Deployment, ReplicaSet, StatefulSet, DaemonSet, Job and CronJob. */
  interface Workload extends Any {
    spec?: {
      replicas?: number;
      paused?: boolean;
      suspend?: boolean;
      schedule?: string;
      completions?: number;
      parallelism?: number;
      selector?: Selector;
      template?: PodTemplate;
      timeZone?: string;
      volumeClaimTemplates?: Any[];
      jobTemplate?: { metadata?: PodTemplate["metadata"]; spec?: { template?: PodTemplate } };
    };
    status?: {
      observedGeneration?: number;
      replicas?: number;
      readyReplicas?: number;
      updatedReplicas?: number;
      availableReplicas?: number;
      currentRevision?: string;
      updateRevision?: string;
      desiredNumberScheduled?: number;
      numberReady?: number;
      updatedNumberScheduled?: number;
      numberAvailable?: number;
      active?: number | unknown[];
      succeeded?: number;
      failed?: number;
      lastScheduleTime?: string;
      lastSuccessfulTime?: string;
      conditions?: Condition[];
    };
  }

  interface ControllerRevision extends Any {
    revision: number;
    data?: { spec?: { template?: PodTemplate & { $patch?: string } } };
  }

  interface ServicePort {
    name?: string;
    port: number;
    targetPort?: number | string;
    nodePort?: number;
    protocol?: string;
    appProtocol?: string;
  }

  interface Service extends Any {
    spec?: {
      type?: string;
      clusterIP?: string;
      externalName?: string;
      externalIPs?: string[];
      selector?: Labels;
      ports?: ServicePort[];
      sessionAffinity?: string;
      internalTrafficPolicy?: string;
      externalTrafficPolicy?: string;
      publishNotReadyAddresses?: boolean;
    };
    status?: { loadBalancer?: { ingress?: { ip?: string; hostname?: string }[] } };
  }

  interface Endpoint {
    addresses: string[];
    conditions?: { ready?: boolean; serving?: boolean; terminating?: boolean };
    nodeName?: string;
    targetRef?: { kind?: string; name?: string; namespace?: string };
  }

  interface EndpointSlice extends Any {
    endpoints?: Endpoint[] | null;
    ports?: { name?: string; port?: number; protocol?: string }[] | null;
  }

  interface RouteRule {
    host?: string;
    http?: { paths: { path?: string; backend: { service?: { name: string } } }[] };
    matches?: { path?: { value?: string } }[];
    backendRefs?: { group?: string; kind?: string; namespace?: string; name: string; weight?: number }[];
  }

  /** Ingress, HTTPRoute, GRPCRoute and TLSRoute. */
  interface Route extends Any {
    spec?: {
      ingressClassName?: string;
      defaultBackend?: { service?: { name: string } };
      tls?: { hosts?: string[] }[];
      hostnames?: string[];
      parentRefs?: { namespace?: string; name: string; sectionName?: string; port?: number }[];
      rules?: RouteRule[];
    };
    status?: Service["status"] & { parents?: { conditions?: Condition[] }[] };
  }

  interface Gateway extends Any {
    spec?: { listeners?: { name: string; protocol: string; port: number }[] };
  }

  interface Claim extends Any {
    spec?: { storageClassName?: string; volumeName?: string; resources?: { requests?: Quantities } };
    status?: { phase?: string; conditions?: { type: string; message?: string }[] };
  }

  interface Autoscaler extends Any {
    spec: {
      scaleTargetRef: { kind: string; name: string };
      minReplicas?: number;
      maxReplicas: number;
      metrics?: { resource?: { name: string; target: { averageUtilization?: number } } }[];
    };
    status?: { conditions?: Condition[]; currentMetrics?: { resource?: { name: string; current: { averageUtilization?: number } } }[] | null };
  }

  interface Event extends Any {
    type?: EventType;
    reason?: string;
    message?: string;
    count?: number;
    firstTimestamp?: string | null;
    lastTimestamp?: string | null;
    eventTime?: string | null;
    series?: { count?: number; lastObservedTime?: string };
    involvedObject: { apiVersion?: string; kind?: string; name?: string; namespace?: string };
    source?: { component?: string; host?: string };
    reportingComponent?: string;
  }

  interface NodeMetrics extends Any {
    usage: Quantities;
  }

  interface FileSystem {
    capacityBytes?: number;
    availableBytes?: number;
    inodes?: number;
    inodesFree?: number;
  }

  /** Of a kubelet's `/stats/summary`. */
  interface NodeStats {
    fs?: FileSystem;
    runtime?: { imageFs?: FileSystem };
  }

  interface PodMetrics extends Any {
    containers: { name: string; usage: Quantities }[];
  }

  interface ConfigMap extends Any {
    data?: Labels;
  }

  interface UserInfo {
    username?: string;
    groups?: string[];
  }

  /** A kind that the server has. */
  interface Resource {
    group: string;
    version: string;
    plural: string;
    kind: string;
    isNamespaced: boolean;
  }
}

/** What `GET /ui/api/why` answers. */
declare namespace Why {
  interface ObjectRef {
    apiVersion: string;
    kind: string;
    namespace?: string;
    name: string;
  }

  type Verdict = "working" | "unknown" | "warning" | "failing";

  interface ObjectVerdict {
    object: ObjectRef;
    verdict: Verdict;
    requests?: Verdict;
  }

  interface Diagnosis extends ObjectVerdict {
    steps: { object: ObjectRef; finding: string; isProblem: boolean; evidence?: string[] }[];
    cause: string;
    remedies: { text: string; command?: string }[];
    unreadable: string[];
    changes?: Past.Change[];
    readyUntil?: number;
    warnings?: string[];
    deletedPods?: { name: string; uid: string; deleted: number; cause: string }[];
  }

  interface WeakPoint {
    what: string;
    remedy: Diagnosis["remedies"][number];
  }

  interface Survey {
    problems: Diagnosis[];
    warnings?: Diagnosis[];
    unverified?: ObjectRef[];
    verdicts?: ObjectVerdict[];
    unreadable: string[];
  }
}

/** What `/ui/api/changes`, `/ui/api/history` and `/ui/api/undo` answer. */
declare namespace Past {
  interface Change {
    revision: number;
    time: number;
    user: string;
    program: string;
    verb: string;
    object: Why.ObjectRef;
    diff: string[];
    note: string;
    undo?: boolean;
    helm?: Helm;
    /** Only in a plan. */
    id?: string;
  }

  interface Helm {
    namespace: string;
    release: string;
    action: string;
    revision: number;
    outcome: string;
    change: number;
  }

  interface Entry extends Pick<Change, "revision" | "time" | "user" | "program" | "undo" | "helm"> {
    title: string;
    summary: string;
    wholeCommand: boolean;
    changes: Change[];
  }

  interface Entries {
    entries: Entry[];
    next: number;
    hidden: number;
  }

  interface Page {
    changes: Change[];
    next: number;
  }

  interface Plan {
    steps: Change[];
    conflicts: string[];
    warnings: string[];
    omissions: string[];
    subject: string;
    time: number;
    summary: string;
    excluded: string[];
    deferred: Why.ObjectRef[];
  }

  interface Outcome {
    verdict: "ready" | "notReady" | "unverified";
    workloads: Why.ObjectRef[];
  }
}

/** The responses of `/ui/api/deleted-pods`, `/ui/api/traffic` and `/ui/api/usage`. */
declare namespace NodeHistory {
  type Selector = Partial<Record<"namespace" | "name" | "uid" | "labels" | "owner" | "node", string>>;
  type Field = "cpu" | "memory" | "volume" | "restarts" | "ready";

  interface SkippedNode {
    name: string;
    reason: string;
  }

  interface DeletedPod {
    pod: K8s.Pod;
    statusBeforeDeletion: K8s.Pod["status"] | null;
    node: string;
    deleted: number;
    logs: { container: string; previous: boolean; truncated: boolean }[];
  }

  interface DeletedPods {
    pods: DeletedPod[];
    skippedNodes: SkippedNode[];
    truncated: boolean;
  }

  interface Series {
    volumeCapacity: number;
    points: Record<Field | "time", number>[];
  }

  type Totals = Record<"requests" | "clientErrors" | "serverErrors", number> & Record<"p50Ms" | "p99Ms", number | null>;

  interface Traffic {
    stepSeconds: number;
    totals: Totals;
    points: { time: number; totals: Totals }[];
    lastSuccess: number | null;
    errors: { time: number; text: string }[];
    skippedNodes: SkippedNode[];
  }

  interface Usage {
    stepSeconds: number;
    series: Series[];
    skippedNodes: SkippedNode[];
    truncated: boolean;
  }
}

/** What `POST /ui/api/plan` answers. */
declare namespace Plan {
  interface Pod {
    name?: string;
    node?: string;
    evicts?: string[];
    problem?: string;
  }

  interface Answer {
    objects: { object: Why.ObjectRef; pods?: Pod[]; replaced: number; isPeriodic: boolean }[];
    isPlaced: boolean;
    unreadable: string[];
  }
}

/** What `GET /ui/api/masters` answers. */
declare namespace Masters {
  interface Member {
    name: string;
    urls: string[];
    leads: boolean;
    votes: boolean;
    answeredSeconds: number;
    silence: string;
  }

  interface Store {
    term: number;
    lastIndex: number;
    appliedIndex: number;
    revision: number;
    sizeBytes: number;
    quotaBytes: number;
    errors: string[];
    syncSecondsP50: number;
    syncSecondsP99: number;
    members: Member[];
  }

  interface Master {
    name?: string;
    address?: string;
    /** Why it did not answer. */
    silence?: string;
    version?: string;
    kernel?: string;
    certificates?: { name: string; issued: number; ends: number }[];
    store?: Store | null;
  }
}
