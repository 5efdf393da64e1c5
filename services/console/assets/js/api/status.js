// The phases, conditions and reasons that the console decides by, as the API spells them.

export const PodPhase = Object.freeze({
  Pending: "Pending",
  Running: "Running",
  Succeeded: "Succeeded",
  Failed: "Failed",
  Unknown: "Unknown",
});

export const ConditionStatus = Object.freeze({
  True: "True",
  False: "False",
  Unknown: "Unknown",
});

/** Of pods, nodes and workloads. */
export const ConditionType = Object.freeze({
  Complete: "Complete",
  DiskPressure: "DiskPressure",
  Failed: "Failed",
  PodScheduled: "PodScheduled",
  Ready: "Ready",
  ReplicaFailure: "ReplicaFailure",
});

/** Of conditions, pods and the states of containers. */
export const Reason = Object.freeze({
  Completed: "Completed",
  ContainerCreating: "ContainerCreating",
  NodeLost: "NodeLost",
  PodInitializing: "PodInitializing",
  ProgressDeadlineExceeded: "ProgressDeadlineExceeded",
  SchedulingGated: "SchedulingGated",
  Unschedulable: "Unschedulable",
});

export const EventType = Object.freeze({
  Normal: "Normal",
  Warning: "Warning",
});

/** The `status` of a Status. */
export const Outcome = Object.freeze({
  Success: "Success",
  Failure: "Failure",
});
