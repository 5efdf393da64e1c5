# Warnings and updates of Endpoints, EndpointSlices and the kinds of networking.k8s.io.
values:
  slices: /apis/discovery.k8s.io/v1/namespaces/$(ns)/endpointslices
  ingresses: /apis/networking.k8s.io/v1/namespaces/$(ns)/ingresses
  ranges: /apis/networking.k8s.io/v1/servicecidrs
steps:
- name: Endpoints of $(who)
  post: /api/v1/namespaces/$(ns)/endpoints?dryRun=All
  body:
    metadata: {name: a, labels: $(labels)}
    subsets: [{addresses: [{ip: '2001:DB8::1'}], notReadyAddresses: [{ip: '2001:db8:0::2'}]}]
  each: [{who: a user, labels: {}}, {who: the controller, labels: {endpoints.kubernetes.io/managed-by: endpoint-controller}}]
- name: a read of Endpoints is warned about too
  get: /api/v1/namespaces/$(ns)/endpoints/none

- name: a slice of $(type) with $(address)
  post: $(slices)?dryRun=All
  body: {metadata: {name: a}, addressType: $(type), endpoints: [{addresses: [$(address)]}]}
  each:
  - {type: IPv6, address: '2001:DB8::1'}
  - {type: IPv6, address: '::ffff:192.0.2.1'}
  - {type: IPv4, address: 192.0.2.01}
  - {type: FQDN, address: 192.0.2.01}
  - {type: FQDN, address: ''}
- name: a slice loses its topology
  post: $(slices)
  body: &slice
    metadata: {name: a}
    addressType: FQDN
    endpoints: [{addresses: [a.example.com], deprecatedTopology: {kubernetes.io/hostname: n1, 'not a label': x}}]
- name: also on update, which is a new generation
  put: $(slices)/a
  body: *slice

- name: an Ingress with the class annotation
  post: $(ingresses)
  body: &ingress
    metadata: {name: a, annotations: {kubernetes.io/ingress.class: one}}
    spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}
- name: its update may name another class
  put: $(ingresses)/a
  body: *ingress
  merge: {spec: {ingressClassName: two}}
- name: its status has an unusual address
  patch: $(ingresses)/a/status
  type: merge
  body: {status: {loadBalancer: {ingress: [{hostname: a.example.com}, {ip: '2001:DB8::1'}]}}}
- name: a host that is an address with a leading zero
  post: $(ingresses)?dryRun=All
  body: {metadata: {name: b}, spec: {rules: [{host: 192.0.2.01}]}}

- name: a policy for $(cidr) except $(except)
  post: /apis/networking.k8s.io/v1/namespaces/$(ns)/networkpolicies?dryRun=All
  body: {metadata: {name: a}, spec: {egress: [{to: [{podSelector: {}}, {ipBlock: {cidr: $(cidr), except: [$(except)]}}]}]}}
  each:
  - {cidr: '2001:DB8::/32', except: '2001:db8:0::/64'}
  - {cidr: 010.0.0.0/8, except: 11.0.0.0/16}

- name: an IPAddress in another form
  post: /apis/networking.k8s.io/v1/ipaddresses?dryRun=All
  body: {metadata: {name: '2001:DB8::1'}, spec: {parentRef: {resource: a, name: a}}}

# Of IPv6, so that the Services of other suites get none of its addresses.
- name: a ServiceCIDR
  post: $(ranges)
  body: {metadata: {name: $(ns)}, spec: {cidrs: ['2001:db8:2::/112']}}
- name: its ranges become $(cidrs)
  patch: $(ranges)/$(ns)?dryRun=All
  type: merge
  body: {spec: {cidrs: $(cidrs)}}
  each:
  - cidrs: ['2001:db8:2::/112', 203.0.113.0/24]
  - cidrs: ['2001:db8:2::/112', '2001:db8:3::/112']
  - cidrs: [203.0.113.0/24, '2001:db8:2::/112']
  - cidrs: ['2001:db8:2::/113']
  - cidrs: []
- name: a ServiceCIDR in another form
  post: $(ranges)?dryRun=All
  body: {metadata: {name: $(ns)-other}, spec: {cidrs: ['2001:DB8::/112']}}
- name: its status changes no labels
  patch: $(ranges)/$(ns)/status
  type: merge
  body: {metadata: {labels: {a: b}}}
