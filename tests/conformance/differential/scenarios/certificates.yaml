# ClusterTrustBundles and PodCertificateRequests: their content, who may write them, and their tables. The private keys were
# thrown away. A recording cannot have a certificate of the present, so none is issued here.
values:
  bundles: /apis/certificates.k8s.io/v1beta1/clustertrustbundles
  requests: /apis/certificates.k8s.io/v1beta1/namespaces/$(ns)/podcertificaterequests
  rbac: /apis/rbac.authorization.k8s.io/v1
  core: /api/v1/namespaces/$(ns)
  time: '2020-01-01T00:00:00Z'
  begin: "-----BEGIN CERTIFICATE-----\n"
  end: "\n-----END CERTIFICATE-----\n"
  authority: MIHAMHSgAwIBAgIBATAFBgMrZXAwADAeFw0yMDAxMDEwMDAwMDBaFw0yMDAxMDIwMDAwMDBaMAAwKjAFBgMrZXADIQDCham9L1opY4k+2H58qnb41zPpFfpeyscLJrx9DrbVb6MTMBEwDwYDVR0TAQH/BAUwAwEB/zAFBgMrZXADQQCbIBNazl3cGYGNGoE8EBArFo+dj4F/USTwJkXrlHcuuQFoHdCFB3gxC40zY90of8ktFO7Y3ccSr0HpC6NNc9sK
  leaf: MIGrMF+gAwIBAgIBATAFBgMrZXAwADAeFw0yMDAxMDEwMDAwMDBaFw0yMDAxMDIwMDAwMDBaMAAwKjAFBgMrZXADIQCOwJDSt3ialAVDqPqDxDJkd/cskPx0k21X9cP8EuaWvzAFBgMrZXADQQAO/YiCQTFQbmHvkY1r9UvOlY6OizdnYCnLaWQtkspX4tna+HaffeWvbBMVjezw1sXjzJtiGsfGQon0/jYgDbMN
  dotted: MIHDMHegAwIBAgIBATAFBgMrZXAwADAeFw0yMDAxMDEwMDAwMDBaFw0yMDAxMDIwMDAwMDBaMAAwKjAFBgMrZXADIQCOwJDSt3ialAVDqPqDxDJkd/cskPx0k21X9cP8EuaWv6MWMBQwEgYDVR0RAQH/BAgwBoIEYS4uYjAFBgMrZXADQQATlxYvukrR24V0nrg5Xz9fpadS55mO7ICpPdhd242FXJM1BkIgD+1EWynjuaT46zMS6nwYhsNu/2Cjzz4WzDYD
  mailed: MIHAMHSgAwIBAgIBATAFBgMrZXAwADAeFw0yMDAxMDEwMDAwMDBaFw0yMDAxMDIwMDAwMDBaMAAwKjAFBgMrZXADIQCOwJDSt3ialAVDqPqDxDJkd/cskPx0k21X9cP8EuaWv6MTMBEwDwYDVR0RAQH/BAUwA4EBYTAFBgMrZXADQQD9N0t+2js/GuagVWL2qL3Vr2Kqs1fZwxShjTda8ek4uwg5EMWs3N5AlNmc2XmE5Ea3HqUu1vQbNJ+2n2aiTuUK
  stub: MH8wMwIBADAAMCowBQYDK2VwAyEAjsCQ0rd4mpQFQ6j6g8QyZHf3LJD8dJNtV/XD/BLmlr+gADAFBgMrZXADQQBg/y8LRJs+I9nuXKncud8t3C83LoHjVNB8Kij2bCCKwrdSqN4Dc0MCSszo67xz8E6ugTTcd9eIuT/LLAxz5IUC
steps:
- name: bundle with $(case)
  post: $(bundles)?dryRun=All
  body: {metadata: {name: $(ns)}, spec: {trustBundle: $(text)}}
  compare: [message]
  each:
  - {case: text around it, text: "a\n$(begin)$(authority)$(end)b"}
  - {case: a malformed block beside it, text: "$(begin)!$(end)$(begin)$(authority)$(end)"}
  - {case: no block, text: a}
  - {case: one twice, text: "$(begin)$(authority)$(end)$(begin)$(authority)$(end)"}
  - {case: a leaf, text: "$(begin)$(authority)$(end)$(begin)$(leaf)$(end)"}
  - {case: headers, text: "$(begin)A: b\n\n$(authority)$(end)"}
  - {case: no certificate, text: "$(begin)eA==$(end)"}
  - {case: a key, text: "-----BEGIN KEY-----\neA==\n-----END KEY-----\n"}
- name: bundle $(name) of $(signer)
  post: $(bundles)?dryRun=All
  body: {metadata: {name: $(name)}, spec: {signerName: $(signer), trustBundle: &anchor "$(begin)$(authority)$(end)"}}
  each:
  - {name: 'example.com:a:$(ns)', signer: example.com/a}
  - {name: 'example.com:a:$(ns)', signer: ''}
  - {name: 'example.com:a:$(ns)', signer: example.com/b}
  - {name: 'example.com:a:', signer: example.com/a}
  - {name: 'example.com:a:b:c', signer: example.com/a}
  - {name: 'kubernetes.io:legacy-unknown:a', signer: kubernetes.io/legacy-unknown}

- name: a role for one signer, and for all of a domain
  post: $(rbac)/clusterroles
  body:
    metadata: {name: $(ns)}
    rules:
    - {apiGroups: [certificates.k8s.io], resources: [clustertrustbundles, podcertificaterequests, podcertificaterequests/status], verbs: ['*']}
    - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [example.com/a, example.org/*], verbs: [attest, sign]}
  compare: [nothing]
- name: its binding
  post: $(rbac)/clusterrolebindings
  body: {metadata: {name: $(ns)}, roleRef: {kind: ClusterRole, name: $(ns)}, subjects: [{kind: User, name: $(ns)}]}
  compare: [nothing]
- {name: the role holds, get: $(requests), as: $(ns), until: 200, compare: [code]}
- name: attest for $(domain)/$(path)
  post: $(bundles)?fieldManager=one
  as: $(ns)
  body: {metadata: {name: '$(domain):$(path):$(ns)'}, spec: {signerName: $(domain)/$(path), trustBundle: *anchor}}
  compare: [message, managedFields]
  each: [{domain: example.com, path: a}, {domain: example.org, path: $(ns)}, {domain: example.com, path: b}]
- name: a bundle of another signer
  post: $(bundles)
  body: {metadata: {name: 'example.com:b:$(ns)'}, spec: {signerName: example.com/b, trustBundle: *anchor}}
  save: foreign
- {name: replace it, put: '$(bundles)/example.com:b:$(ns)', as: $(ns), body: $(foreign), merge: {spec: {trustBundle: "$(begin)$(authority)$(end)\n"}}}
- name: change its $(case)
  patch: '$(bundles)/example.com:b:$(ns)'
  type: merge
  as: $(ns)
  body: $(change)
  each:
  - {case: labels, change: {metadata: {labels: {a: b}}}}
  - {case: signer, change: {spec: {signerName: example.com/a}}}
  - {case: finalizers, change: {metadata: {finalizers: [example.com/a]}}}
- {name: replace it without a version, put: '$(bundles)/example.com:b:$(ns)', body: $(foreign), merge: {metadata: {resourceVersion: null}}}
- name: table of a signer's bundles
  get: $(bundles)
  query: {fieldSelector: spec.signerName=example.org/$(ns)}
  headers: &table {Accept: 'application/json;as=Table;v=v1;g=meta.k8s.io'}
  ignore: &text [columnDefinitions.*.description, metadata]
- name: $(user) reads a bundle
  get: '$(bundles)/example.com:a:$(ns)'
  as: $(user)
  compare: [code]
  each: [{user: 'system:serviceaccount:$(ns):default'}, {user: nobody}]
- name: role $(name)
  get: $(rbac)/clusterroles/system:$(name)
  select: rules
  each:
  - {name: cluster-trust-bundle-discovery}
  - {name: 'controller:kube-apiserver-serving-clustertrustbundle-publisher'}
  - {name: 'controller:podcertificaterequestcleaner'}
  - {name: node}

- name: request $(name)
  post: $(requests)
  body:
    metadata: {name: $(name)}
    spec: &spec {signerName: example.com/$(name), podName: $(name), podUID: p, serviceAccountName: default, serviceAccountUID: s,
      nodeName: n1, nodeUID: node, stubPKCS10Request: $(stub), unverifiedUserAnnotations: {example.com/a: b}}
  each: [{name: a}, {name: b}]
- name: issue $(case)
  patch: $(requests)/a/status
  type: merge
  body:
    status:
      conditions: [&issued {type: Issued, status: 'True', reason: A, message: '', lastTransitionTime: $(time)}]
      certificateChain: "$(begin)$(leaf)$(end)"
      notBefore: $(time)
      beginRefreshAt: '2020-01-01T12:00:00Z'
      notAfter: '2020-01-02T00:00:00Z'
  merge: {status: $(change)}
  each:
  - {case: long ago, change: {}}
  - {case: nothing, change: {certificateChain: a}}
  - {case: no certificate, change: {certificateChain: "$(begin)eA==$(end)"}}
  - {case: to another key, change: {certificateChain: *anchor}}
  - {case: a name with two dots, change: {certificateChain: "$(begin)$(dotted)$(end)"}}
  - {case: an address without a domain, change: {certificateChain: "$(begin)$(mailed)$(end)"}}
  - {case: without times, change: {notBefore: null, beginRefreshAt: null, notAfter: null}}
  - {case: with another beginning, change: {notBefore: '2020-01-01T00:00:01Z'}}
  - {case: and deny, change: {conditions: [*issued, &denied {type: Denied, status: 'True', reason: A, message: '', lastTransitionTime: $(time)}]}}
  - {case: but deny, change: {conditions: [*denied]}}
  - {case: without a condition, change: {conditions: null}}
- name: deny $(name)
  patch: $(requests)/$(name)/status?fieldManager=two
  type: merge
  as: $(ns)
  body: {metadata: {labels: {a: b}}, status: {conditions: [*denied]}}
  compare: [message]
  each: [{name: a}, {name: b}]
- {name: take the denial back, patch: $(requests)/a/status, type: merge, body: {status: {conditions: null}}}
- name: table of requests with $(selector)
  get: $(requests)
  query: {fieldSelector: $(selector)}
  headers: *table
  ignore: *text
  each: [{selector: spec.podName=a}, {selector: spec.signerName=example.com/b}, {selector: spec.nodeName=n2}, {selector: spec.podUID=p}]

- {name: a node, post: /api/v1/nodes, body: {metadata: {name: $(ns)}}, save: node, compare: [nothing]}
- {name: an account, get: $(core)/serviceaccounts/default, save: account, compare: [nothing]}
- name: a pod on it
  post: $(core)/pods
  body: {metadata: {name: own}, spec: {nodeName: $(ns), containers: &containers [{name: a, image: b}]}}
  save: own
  compare: [nothing]
- {name: a pod elsewhere, post: $(core)/pods, body: {metadata: {name: other}, spec: {nodeName: n1, containers: *containers}}, save: other, compare: [nothing]}
- name: a mirror pod
  post: $(core)/pods
  body: {metadata: {name: mirror, annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: $(ns), containers: *containers}}
  save: mirror
  compare: [nothing]
- name: the node asks for $(case)
  post: $(requests)
  as: &node system:node:$(ns)
  groups: &nodes [system:nodes]
  body:
    metadata: {name: own}
    spec: {signerName: example.com/a, podName: own, podUID: $(own.metadata.uid), serviceAccountName: default,
      serviceAccountUID: $(account.metadata.uid), nodeName: $(ns), nodeUID: $(node.metadata.uid), stubPKCS10Request: $(stub)}
  merge: {spec: $(change)}
  until: $(code)
  each:
  - {case: its pod, code: 201, change: {}}
  - {case: another node, code: 403, change: {nodeName: n1}}
  - {case: the pod of another node, code: 403, change: {podName: other, podUID: $(other.metadata.uid)}}
  - {case: a mirror pod, code: 403, change: {podName: mirror, podUID: $(mirror.metadata.uid), serviceAccountName: ''}}
  - {case: another account, code: 403, change: {serviceAccountName: robot}}
  - {case: no pod, code: 500, change: {podName: none}}
  - {case: an earlier pod, code: 500, change: {podUID: p}}
  - {case: an earlier node, code: 500, change: {nodeUID: node}}
  - {case: an earlier account, code: 500, change: {serviceAccountUID: s}}
- name: the node reads $(path)
  get: $(path)
  as: *node
  groups: *nodes
  until: $(code)
  compare: [code]
  each:
  - {path: $(requests)/own, code: 200}
  - {path: $(requests)/own/status, code: 403}
  - {path: $(requests)/a, code: 403}
  - {path: $(requests), code: 403}
  - {path: '$(requests)?fieldSelector=spec.nodeName%3D$(ns)', code: 200}
  - {path: '$(requests)?fieldSelector=spec.nodeName%3Dn1', code: 403}
  - {path: $(bundles), code: 200}
- {name: the node answers, patch: $(requests)/own/status, type: merge, as: *node, groups: *nodes, body: {status: {conditions: [*denied]}}, compare: [code]}
- {name: the node deletes, delete: $(requests)/own, as: *node, groups: *nodes, compare: [code]}

- name: a pod with $(case)
  post: $(core)/pods?dryRun=All
  body: {metadata: {name: a}, spec: {automountServiceAccountToken: false, containers: *containers, volumes: [{name: a, projected: {sources: $(sources)}}]}}
  select: spec.volumes
  each:
  - {case: a signer's bundle by name, sources: [{clusterTrustBundle: {name: 'example.com:a:b', path: a}}]}
  - {case: a bundle without its own name, sources: [{clusterTrustBundle: {name: 'example.com:a:', path: a}}]}
  - {case: a name and a selector, sources: [{clusterTrustBundle: {name: a, labelSelector: {}, path: a}}]}
  - {case: a name and a signer, sources: [{clusterTrustBundle: {name: a, signerName: example.com/a, path: a}}]}
  - {case: a selector, sources: [{clusterTrustBundle: {signerName: example.com/a, labelSelector: {matchLabels: {a: b}}, path: a}}]}
  - {case: a wrong selector, sources: [{clusterTrustBundle: {signerName: example.com/a, labelSelector: {matchLabels: {a: '!'}}, path: a}}]}
  - {case: one path twice, sources: [{clusterTrustBundle: {name: a, path: a}}, {podCertificate: {signerName: example.com/a, keyType: ED25519, keyPath: a}}]}
  - {case: 91 days, sources: [{podCertificate: {signerName: example.com/a, keyType: ECDSAP256, keyPath: a, maxExpirationSeconds: 7862400}}]}
  - {case: too long for Kubernetes, sources: [{podCertificate: {signerName: kubernetes.io/a, keyType: ECDSAP384, keyPath: a, maxExpirationSeconds: 86401}}]}
  - {case: RSA, sources: [{podCertificate: {signerName: example.com/a, keyType: RSA4096, keyPath: a}}]}
