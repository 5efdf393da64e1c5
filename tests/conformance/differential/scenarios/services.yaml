# Services: defaults, warnings, node ports, and changes of the type. The node ports that steps name are among those that are
# picked last.
values:
  services: /api/v1/namespaces/$(ns)/services
steps:
- name: create $(name)
  post: $(services)
  body: {metadata: {name: $(name)}, spec: $(spec)}
  each:
  - name: two-ports
    spec: {type: NodePort, ports: [{name: a, port: 80, nodePort: 30041}, {name: b, port: 81, nodePort: 30042}]}
  - name: shared-request
    spec: {type: NodePort, ports: [{name: tcp, port: 53}, {name: udp, port: 53, protocol: UDP, nodePort: 30043}]}
  - name: shared-by-two-numbers
    spec: {type: NodePort, ports: [{name: a, port: 1, nodePort: 30044}, {name: b, port: 2, protocol: UDP, nodePort: 30044}]}
  - name: taken
    spec: {type: NodePort, ports: [{port: 80, nodePort: 30041}]}
  - name: outside-of-the-range
    spec: {type: NodePort, sessionAffinity: Some, ports: [{name: a, port: 80, nodePort: 80}, {name: b, port: 81, nodePort: 81}]}
  - name: balanced
    spec:
      type: LoadBalancer
      loadBalancerClass: example.com/lb
      externalTrafficPolicy: Local
      healthCheckNodePort: 30046
      ports: [{port: 80, nodePort: 30045}]
  - name: without-node-ports
    spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{name: a, port: 80, nodePort: 30047}, {name: b, port: 81}]}
  - name: alias
    spec: {type: ExternalName, externalName: a.example.com., internalTrafficPolicy: Local, ports: [{port: 80, nodePort: 30041}]}
  - name: plain
    spec: {selector: {app: web}, ports: [{port: 80, targetPort: ''}]}
  - name: external
    spec: {externalIPs: [192.0.2.7], externalTrafficPolicy: Local, ports: [{port: 80}]}
  - name: headless
    spec: {clusterIP: None}

- name: a port keeps its node port by its name
  put: $(services)/two-ports?dryRun=All
  body: {metadata: {name: two-ports}, spec: {type: NodePort, ports: [{name: b, port: 90}, {name: a, port: 91}]}}
- name: the node ports are still as they were
  get: $(services)/two-ports
- name: $(name) to $(to)
  patch: $(services)/$(name)?dryRun=All
  type: merge
  body: {spec: $(spec)}
  each:
  - {name: two-ports, to: ClusterIP, spec: {type: ClusterIP}}
  - {name: two-ports, to: ClusterIP with external IPs, spec: {type: ClusterIP, externalIPs: [192.0.2.8]}}
  - name: two-ports
    to: ClusterIP with a new node port
    spec: {type: ClusterIP, ports: [{name: a, port: 80, nodePort: 30041}, {name: b, port: 81, nodePort: 30049}]}
  - name: two-ports
    to: exchanged node ports
    spec: {ports: [{name: a, port: 80, nodePort: 30042}, {name: b, port: 81, nodePort: 30041}]}
  - {name: two-ports, to: ExternalName, spec: {type: ExternalName, externalName: a.example.com}}
  - {name: two-ports, to: LoadBalancer without node ports, spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false}}
  - {name: balanced, to: NodePort, spec: {type: NodePort}}
  - {name: balanced, to: ClusterIP, spec: {type: ClusterIP}}
  - {name: balanced, to: ClusterIP with another policy, spec: {type: ClusterIP, externalTrafficPolicy: Cluster}}
  - {name: balanced, to: ClusterIP with another class, spec: {type: ClusterIP, loadBalancerClass: example.com/other}}
  - {name: balanced, to: another class, spec: {loadBalancerClass: example.com/other}}
  - {name: balanced, to: no class, spec: {loadBalancerClass: null}}
  - {name: balanced, to: another health port, spec: {healthCheckNodePort: 30050}}
  - {name: balanced, to: no health port, spec: {healthCheckNodePort: null}}
  - {name: balanced, to: the policy Cluster, spec: {externalTrafficPolicy: Cluster}}
  - {name: without-node-ports, to: another selector, spec: {selector: {app: other}}}
  - {name: without-node-ports, to: no node port, spec: {ports: [{name: a, port: 80}]}}
  - {name: alias, to: ClusterIP, spec: {type: ClusterIP}}
  - {name: alias, to: headless, spec: {type: ClusterIP, clusterIP: None, externalName: null, ports: null}}
  - {name: plain, to: headless, spec: {clusterIP: None}}
  - {name: plain, to: ExternalName, spec: {type: ExternalName, externalName: a.example.com}}
  - {name: plain, to: ExternalName without clusterIP, spec: {type: ExternalName, externalName: a.example.com, clusterIP: null}}
  - {name: plain, to: ExternalName without clusterIPs, spec: {type: ExternalName, externalName: a.example.com, clusterIPs: null}}
  - {name: external, to: no external IPs, spec: {externalIPs: null}}
  - {name: headless, to: NodePort, spec: {type: NodePort, ports: [{port: 80}]}}
  - {name: headless, to: ExternalName, spec: {type: ExternalName, externalName: a.example.com}}

- name: status $(name)
  patch: $(services)/balanced/status
  type: merge
  body: {status: {loadBalancer: {ingress: $(ingress)}}}
  each:
  - {name: with a mode and no address, ingress: [{hostname: a.example.com, ipMode: VIP}]}
  - {name: with an unknown mode, ingress: [{ip: 192.0.2.1, ipMode: Direct}]}
  - {name: with an address as a name, ingress: [{hostname: 192.0.2.01}]}
  - {name: with addresses, ingress: [{ip: 192.0.2.1}, {ip: '2001:DB8::1', ipMode: Proxy}, {hostname: a.example.com}]}
- name: another type clears the addresses of the load balancer
  patch: $(services)/balanced
  type: merge
  body: {spec: {type: NodePort}}
- name: status of another type
  patch: $(services)/balanced/status
  type: merge
  body: {status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}

- name: $(name)
  post: $(services)?dryRun=All
  body: {metadata: {name: tried}, spec: {ports: [{port: 80}]}}
  merge: $(change)
  each:
  - name: fields that a headless Service ignores
    change: {spec: {clusterIP: None, loadBalancerIP: 192.0.2.01, externalIPs: ['2001:DB8::1'], sessionAffinity: ClientIP}}
  - {name: external IPs of an alias, change: {spec: {type: ExternalName, externalName: a.example.com, externalIPs: [192.0.2.1]}}}
  - {name: an external name without its type, change: {spec: {externalName: a.example.com}}}
  - {name: an external name with two dots, change: {spec: {type: ExternalName, externalName: a.example.com..}}}
  - {name: PreferClose, change: {spec: {trafficDistribution: PreferClose}}}
  - {name: PreferSameNode, change: {spec: {trafficDistribution: PreferSameNode}}}
  - {name: clusterIPs alone, change: {spec: {clusterIPs: [None]}}}
  - {name: a wrong family hides other errors, change: {spec: {ipFamilies: [IPX], sessionAffinity: Some}}}
  - name: the former topology annotation
    change: {metadata: {annotations: {service.kubernetes.io/topology-aware-hints: Auto}}}
  - name: topology annotations that differ
    change: {metadata: {annotations: {service.kubernetes.io/topology-aware-hints: Auto, service.kubernetes.io/topology-mode: 'No'}}}
  - name: source ranges that are written unusually
    change: {spec: {type: LoadBalancer, loadBalancerSourceRanges: [' 10.0.0.0/8 ', '2001:DB8::/64']}}
  - {name: a source range with host bits, change: {spec: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.1/8]}}}
  - name: source ranges as an annotation
    change: {metadata: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: '10.0.0.0/8, x'}}}

- name: the protocols of one port number get one node port
  post: $(services)
  body: {metadata: {name: dns}, spec: {type: NodePort, ports: [{name: tcp, port: 53}, {name: udp, port: 53, protocol: UDP}]}}
  save: dns
- name: so that the second has that of the first
  patch: $(services)/dns?dryRun=All
  type: json
  body: [{op: test, path: /spec/ports/1/nodePort, value: $(dns.spec.ports.0.nodePort)}]
  compare: [code]
