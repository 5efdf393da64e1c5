- case: the whole path of a request works
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": accepted}

- case: another pod finds the Service and gets to it
  why: Service/web
  with: [node, service, client]
  ports: {"web-1:8080": accepted}
  reach: {"client web.shop.svc": 10.96.0.12, "client 10.96.0.12:80": ""}

- case: the DNS of a node does not answer
  why: Service/web
  with: [node, service, client]
  ports: {"web-1:8080": accepted}
  reach: {"client web.shop.svc": "!the DNS server 10.96.0.10 does not answer", "client 10.96.0.12:80": ""}

- case: a node does not forward connections to a Service
  why: Service/web
  with: [node, service, client]
  ports: {"web-1:8080": accepted}
  reach: {"client web.shop.svc": 10.96.0.12, "client 10.96.0.12:80": "!no answer", "client 10.1.0.7:8080": ""}

- case: packets between two nodes are lost
  why: Service/web
  with: [node, service, client]
  ports: {"web-1:8080": accepted}
  reach: {"client web.shop.svc": 10.96.0.12, "client 10.96.0.12:80": "!no answer", "client 10.1.0.7:8080": "!no answer"}

- case: a policy keeps out the pod that asks
  why: Service/web
  from: client
  with: [node, service, client]
  ports: {"web-1:8080": accepted}
  reach: {"client web.shop.svc": 10.96.0.12, "client 10.96.0.12:80": "!no answer"}
  objects:
    Pod/front: {metadata: {labels: {app: frontend}}}
    NetworkPolicy/web:
      spec:
        podSelector: {matchLabels: {app: web}}
        ingress: [{from: [{podSelector: {matchLabels: {app: frontend}}}]}]

- case: nothing listens on the target port
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": refused}

- case: a program listens on localhost only
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": localhost}

- case: the target port is not that of the container
  why: Service/web
  with: [node, service]
  objects:
    Service/web: {spec: {ports: [{port: 80, targetPort: 80, protocol: TCP}]}}

- case: the target port has a name that no container has
  why: Service/web
  with: [node, service]
  objects:
    Service/web: {spec: {ports: [{port: 80, targetPort: http, protocol: TCP}]}}

- case: the selector has a typing error
  why: Service/web
  with: [node, service]
  objects:
    Service/web: {spec: {selector: {app: wbe}}}

- case: the workload of a Service is scaled to 0
  why: Service/web
  with: [service]
  objects:
    Pod/web-1: null
    Deployment/web:
      spec: {replicas: 0, template: {metadata: {labels: {app: web}}}}
      status: {observedGeneration: 1}

- case: no pod of a Service is ready
  why: Service/web
  with: [node, service]
  objects:
    Pod/web-1:
      status:
        conditions: [{type: Ready, status: "False"}]
        containerStatuses:
        - name: web
          state: {waiting: {reason: ErrImagePull, message: 'Failed to pull image "web:1": manifest unknown'}}

- case: a policy lets nobody in
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": accepted}
  objects:
    NetworkPolicy/deny-all: {spec: {podSelector: {}, policyTypes: [Ingress]}}

- case: a policy lets only pods in that do not exist
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": accepted}
  objects:
    NetworkPolicy/web:
      spec:
        podSelector: {matchLabels: {app: web}}
        ingress: [{from: [{podSelector: {matchLabels: {app: frontend}}}], ports: [{port: 8080}]}]

- case: a Service has no external address
  why: Service/web
  with: [node, service]
  ports: {"web-1:8080": accepted}
  objects:
    Service/web:
      spec: {type: LoadBalancer, ports: [{port: 80, targetPort: 8080, protocol: TCP, nodePort: 31080}]}
      status:
        conditions:
        - type: forestay.dev/LoadBalancerAddressAllocated
          status: "False"
          reason: AllocationFailed
          message: all addresses of --load-balancer-addresses are in use

- case: a Service without selector has no endpoints
  why: Service/db
  objects:
    Service/db: {spec: {type: ClusterIP, clusterIP: 10.96.0.20, ports: [{port: 5432}]}}

- case: an external name is an address
  why: Service/db
  objects:
    Service/db: {spec: {type: ExternalName, externalName: 192.0.2.7}}

- case: an Ingress leads to a Service that does not exist
  why: Ingress/shop
  objects:
    Ingress/shop:
      spec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}

- case: no Ingress controller is installed
  why: Ingress/shop
  with: [node, service]
  ports: {"web-1:8080": accepted}
  objects:
    Ingress/shop:
      spec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}

- case: an Ingress lacks its certificate
  why: Ingress/shop
  with: [node, service]
  objects:
    Ingress/shop:
      spec:
        tls: [{secretName: shop-tls}]
        rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
