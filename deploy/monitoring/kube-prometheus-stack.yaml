# Values for the chart kube-prometheus-stack: helm install monitoring CHART --values kube-prometheus-stack.yaml
# The chart looks for pods of the scheduler, the controllers and etcd. Here they report through the API server of their process.
kubeScheduler: &in-api-server
  service: {enabled: false}
  serviceMonitor: {enabled: false}
kubeControllerManager: *in-api-server
kubeEtcd: *in-api-server

# The service proxy and its DNS server have no metrics.
kubeProxy: {enabled: false}
coreDns: {enabled: false}

prometheus:
  additionalServiceMonitors:
    - name: forestay-control-plane
      namespaceSelector: {matchNames: [default]}
      selector: {matchLabels: {component: apiserver, provider: kubernetes}}
      endpoints:
        - &api-server
          port: https
          scheme: https
          bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
          tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, serverName: kubernetes}
          relabelings: [{targetLabel: job, replacement: kube-controller-manager}]
          metricRelabelings: [{sourceLabels: [__name__], regex: (workqueue|rest_client|leader_election|process)_.*, action: keep}]
        - <<: *api-server
          relabelings: [{targetLabel: job, replacement: kube-scheduler}]
          metricRelabelings: [{sourceLabels: [__name__], regex: (rest_client|process)_.*, action: keep}]
        - <<: *api-server
          relabelings: [{targetLabel: job, replacement: kube-etcd}]
          metricRelabelings: [{sourceLabels: [__name__], regex: (etcd|process)_.*, action: keep}]
