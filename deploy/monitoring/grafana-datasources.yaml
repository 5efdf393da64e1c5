apiVersion: 1
datasources:
  # timeInterval is the scrape_interval of prometheus.yml: Grafana takes rates over at least four of them.
  - {name: Prometheus, type: prometheus, access: proxy, url: http://prometheus:9090, isDefault: true, jsonData: {timeInterval: 30s}}
