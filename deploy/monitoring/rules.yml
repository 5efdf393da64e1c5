# Rules for Prometheus. Names, labels and severities are those that dashboards and routes for Kubernetes and etcd know.
groups:
  - name: containers
    rules:
      - record: node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m
        expr: sum by (node, namespace, pod, container) (rate(container_cpu_usage_seconds_total{container!=""}[5m]))
      - record: node_namespace_pod_container:container_memory_working_set_bytes
        expr: sum by (node, namespace, pod, container) (container_memory_working_set_bytes{container!=""})
      - record: node_namespace_pod_container:container_memory_rss
        expr: sum by (node, namespace, pod, container) (container_memory_rss{container!=""})

      - alert: CPUThrottlingHigh
        expr: |
          sum by (namespace, pod, container) (increase(container_cpu_cfs_throttled_periods_total[5m]))
            / sum by (namespace, pod, container) (increase(container_cpu_cfs_periods_total[5m])) > 0.25
        for: 15m
        labels: {severity: info}
        annotations:
          summary: A container is throttled by its CPU limit.
          description: "{{ $labels.namespace }}/{{ $labels.pod }}, container {{ $labels.container }}: throttled in {{ $value | humanizePercentage }} of its CPU periods."

  - name: volumes
    rules:
      - alert: KubePersistentVolumeFillingUp
        expr: kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A claim has almost no space left.
          description: "{{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} of its space left."
      - alert: KubePersistentVolumeFillingUp
        expr: |
          kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes < 0.15
            and predict_linear(kubelet_volume_stats_available_bytes[6h], 4 * 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A claim will be full within four days.
          description: "{{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} of its space left, and is filling up."
      - alert: KubePersistentVolumeInodesFillingUp
        expr: kubelet_volume_stats_inodes_free / kubelet_volume_stats_inodes < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A claim has almost no inodes left.
          description: "{{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} of its inodes left."

  - name: targets
    rules:
      - alert: KubeAPIDown
        expr: absent(up{job="kube-apiserver"} == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No API server is responding.
          description: "Nothing can be changed in the cluster, and pods are not replaced. On a master: systemctl status forestay-master, stay doctor."
      - alert: KubeletDown
        expr: absent(up{job="kubelet"} == 1)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: No kubelet is responding.
          description: "The nodes are not responding on port 10250."
      - alert: TargetDown
        expr: up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A scrape target is down.
          description: "{{ $labels.job }} at {{ $labels.instance }} has not responded for ten minutes."

  - name: apiserver
    rules:
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        expr: histogram_quantile(0.99, sum by (le, resource) (rate(apiserver_request_sli_duration_seconds_bucket{verb=~"LIST|GET"}[5m]))) > 0
        labels: {verb: read, quantile: "0.99"}
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        expr: histogram_quantile(0.99, sum by (le, resource) (rate(apiserver_request_sli_duration_seconds_bucket{verb=~"POST|PUT|PATCH|DELETE"}[5m]))) > 0
        labels: {verb: write, quantile: "0.99"}

      - alert: KubeAPIErrorBudgetBurn
        # More than one of a hundred requests fails, or takes longer than a second.
        expr: |
          (
            sum(rate(apiserver_request_total{code=~"5..", verb!~"WATCH|CONNECT"}[5m])) or vector(0)
          ) / sum(rate(apiserver_request_total{verb!~"WATCH|CONNECT"}[5m])) > 0.01
          or
          1 - sum(rate(apiserver_request_sli_duration_seconds_bucket{le=~"1(\\.0)?", verb!~"WATCH|CONNECT"}[5m]))
            / sum(rate(apiserver_request_sli_duration_seconds_count{verb!~"WATCH|CONNECT"}[5m])) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: API requests are failing or slow.
          description: "{{ $value | humanizePercentage }} of the requests fail, or take longer than a second."
      - alert: KubeAggregatedAPIDown
        expr: max by (name) (aggregator_unavailable_apiservice) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An aggregated API server is unavailable.
          description: "The APIService {{ $labels.name }} is unavailable. kubectl describe apiservice {{ $labels.name }} says why."
      - alert: KubeAuditEventsLost
        expr: increase(apiserver_audit_error_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log is dropping events.
          description: "{{ $labels.instance }} has lost {{ $value | humanize }} events in five minutes. See its log for the cause."

  # In the masters' API servers.
  - name: controllers
    rules:
      - alert: KubeControllerManagerDown
        expr: absent(leader_election_master_status{name="kube-controller-manager"} == 1)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: The controllers have no leader.
          description: "Workloads are not being reconciled. On the masters: journalctl -u forestay-master."
      - alert: KubeSchedulerDown
        expr: absent(leader_election_master_status{name="kube-scheduler"} == 1)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: The scheduler has no leader.
          description: "New pods are not being scheduled. On the masters: journalctl -u forestay-master."
      - alert: KubeClientErrors
        expr: |
          sum by (instance) (rate(rest_client_requests_total{code=~"5.."}[5m]))
            / sum by (instance) (rate(rest_client_requests_total[5m])) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Requests from controllers or the scheduler are failing.
          description: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of their requests to the API server fail."

  # In masters, and in raft-store as a program of its own.
  - name: store
    rules:
      - alert: etcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member of the store has no leader.
          description: "{{ $labels.instance }} cannot accept writes. A majority of the members must be running and able to reach each other."
      - alert: etcdHighNumberOfLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The store's leader changes frequently.
          description: "{{ $labels.instance }} has seen {{ $value | humanize }} changes in 15 minutes. Common causes are slow disks, a busy machine or a bad network."
      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The store's disk is slow.
          description: "{{ $labels.instance }}: 1% of synced writes take {{ $value | humanizeDuration }} or longer."
      - alert: etcdMemberCommunicationSlow
        expr: histogram_quantile(0.99, sum by (instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Latency between store members is high.
          description: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for the member {{ $labels.To }}."
      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total[15m]) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Writes to the store are failing.
          description: "{{ $labels.instance }}: {{ $value | humanize }} a second."
      - alert: etcdDatabaseQuotaLowSpace
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.95
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The store is almost full.
          description: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota. Beyond it only reads and deletes succeed."

  - name: backups
    rules:
      - alert: ForestayBackupFailing
        expr: forestay_backup_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Scheduled backups are failing.
          description: "The last backup of {{ $labels.instance }} failed. `stay doctor` and its log say why."
