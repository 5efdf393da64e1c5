# Objects of custom resources: schemas, pruning, defaults, list types, status and scale.
values:
  definitions: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
steps:
- name: define widgets
  post: $(definitions)
  body:
    metadata: {name: widgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &widgets {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList}
      scope: Namespaced
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  text: {type: string, minLength: 2, maxLength: 4, pattern: '^[a-zä]*$'}
                  whole: {type: integer}
                  small: {type: integer, format: int32}
                  range: {type: integer, minimum: 1, maximum: 10, exclusiveMaximum: true, multipleOf: 3}
                  real: {type: number, minimum: 0.5, exclusiveMinimum: true, multipleOf: 0.25}
                  flag: {type: boolean}
                  choice: {type: string, enum: [a, b]}
                  maybe: {type: string, nullable: true}
                  port: {x-kubernetes-int-or-string: true}
                  any: {x-kubernetes-preserve-unknown-fields: true}
                  open: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {closed: {type: object}}}
                  list: {type: array, minItems: 1, maxItems: 2, items: {type: string}}
                  set: {type: array, x-kubernetes-list-type: set, items: {type: integer}}
                  ports:
                    type: array
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys: [port, protocol]
                    items:
                      type: object
                      required: [port]
                      properties: {port: {type: integer}, protocol: {type: string, default: TCP}, name: {type: string}}
                  map: {type: object, minProperties: 1, maxProperties: 2, additionalProperties: {type: integer, maximum: 5}}
                  free: {type: object, additionalProperties: true}
                  none: {type: object, additionalProperties: false}
                  needs: {type: object, required: [a], properties: {a: {type: string}}}
                  defaults:
                    type: object
                    properties:
                      plain: {type: string, default: x}
                      nullable: {type: string, nullable: true, default: x}
                      inner: {type: object, default: {}, properties: {count: {type: integer, default: 1}}}
                      items: {type: array, items: {type: string, default: x}}
                      values: {type: object, additionalProperties: {type: string, default: x}}
                  one: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]}
                  some: {type: string, anyOf: [{minLength: 3}, {enum: [a]}]}
                  all: {type: integer, allOf: [{minimum: 1}, {maximum: 3}], not: {enum: [2]}}
                  embedded: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}
                  formats:
                    type: object
                    properties:
                      byte: {type: string, format: byte}
                      cidr: {type: string, format: cidr}
                      date: {type: string, format: date}
                      date-time: {type: string, format: date-time}
                      duration: {type: string, format: duration}
                      email: {type: string, format: email}
                      hostname: {type: string, format: hostname}
                      ipv4: {type: string, format: ipv4}
                      ipv6: {type: string, format: ipv6}
                      mac: {type: string, format: mac}
                      uri: {type: string, format: uri}
                      uuid: {type: string, format: uuid}
                      k8s-short-name: {type: string, format: k8s-short-name}
                      k8s-long-name: {type: string, format: k8s-long-name}
- name: establish widgets
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *widgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: widgets are served, get: /apis/$(ns).example.com/v1/widgets, until: 200, compare: [code]}
- name: value $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {text: ab}
  - spec: {text: ääää}
  - spec: {text: a}
  - spec: {text: abcde}
  - spec: {text: AB}
  - spec: {text: 1}
  - spec: {text: null}
  - spec: {whole: 1.0}
  - spec: {whole: 1.5}
  - spec: {whole: '1'}
  - spec: {whole: 9223372036854775807}
  - spec: {whole: 1.0e+30}
  - spec: {small: 2147483648}
  - spec: {small: 1.5}
  - spec: {small: true}
  - spec: {range: 9}
  - spec: {range: 0}
  - spec: {range: 10}
  - spec: {real: 0.75}
  - spec: {real: 0.5}
  - spec: {real: 0.8}
  - spec: {real: 2}
  - spec: {flag: 'true'}
  - spec: {choice: c}
  - spec: {choice: 1}
  - spec: {maybe: null}
  - spec: {port: 80}
  - spec: {port: http}
  - spec: {port: 1.5}
  - spec: {port: true}
  - spec: {any: [1, {a: null}]}
  - spec: {any: null}
  - spec: {list: []}
  - spec: {list: [a, b, c]}
  - spec: {list: [a, null]}
  - spec: {list: a}
  - spec: {set: [1, 2, 1, 1]}
  - spec: {ports: [{port: 1}, {port: 1, protocol: UDP}]}
  - spec: {ports: [{port: 1}, {port: 1, protocol: TCP, name: b}]}
  - spec: {ports: [{name: a}, {name: b}]}
  - spec: {ports: [1]}
  - spec: {map: {}}
  - spec: {map: {a: 1, b: 2, c: 3}}
  - spec: {map: {a.b: 6}}
  - spec: {map: {a: 1, b: null}}
  - spec: {free: {a: 1, b: {c: 1}}}
  - spec: {none: {a: 1}}
  - spec: {needs: {}}
  - spec: {needs: {a: null}}
  - spec: {needs: []}
  - spec: {one: {}}
  - spec: {one: {a: x}}
  - spec: {one: {a: x, b: x}}
  - spec: {some: b}
  - spec: {some: a}
  - spec: {all: 0}
  - spec: {all: 2}
  - spec: []
  - spec: null
- name: default $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {defaults: {}}
  - spec: {defaults: {plain: null, nullable: null, inner: null}}
  - spec: {defaults: {plain: '', inner: {count: 0}}}
  - spec: {defaults: {items: [a, null], values: {a: null}}}
- name: prune $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {unknown: 1, needs: {a: x, b: {c: 1}}, ports: [{port: 1, unknown: 1}]}
  - spec: {open: {kept: {a: 1}, closed: {dropped: 1}}}
- name: prune strictly $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All&fieldValidation=Strict
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {unknown: 1, needs: {a: x, b: {c: 1}}, ports: [{port: 1, unknown: 1}]}
  - spec: {open: {kept: {a: 1}, closed: {dropped: 1}}}
- name: prune silently $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All&fieldValidation=Ignore
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {unknown: 1, needs: {a: x, b: {c: 1}}, ports: [{port: 1, unknown: 1}]}
  - spec: {open: {kept: {a: 1}, closed: {dropped: 1}}}
- name: embed $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {name: a, unknown: 1}, spec: {}, unknown: 1}}
  - spec: {embedded: {}}
  - spec: {embedded: {apiVersion: '', kind: ''}}
  - spec: {embedded: {apiVersion: a/b/c, kind: a_b}}
  - spec: {embedded: {apiVersion: 1, kind: Pod}}
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {name: 1}}}
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {name: a/b, namespace: A, labels: {a: '-'}, annotations: {'-': a}}}}
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {finalizers: [plain]}}}
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {finalizers: ['-']}}}
  - spec: {embedded: {apiVersion: v1, kind: Pod, metadata: {ownerReferences: [{name: a}]}}}
- name: format $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {formats: {byte: YQ==, cidr: 10.0.0.0/8, date: '2020-02-29', date-time: '2020-01-01T00:00:00.5+01:00', duration: 1h30m, email: a@example.com}}
  - spec: {formats: {hostname: a.example.com, ipv4: 10.0.0.1, ipv6: '::1', mac: '00:11:22:33:44:55', uri: 'https://example.com/a'}}
  - spec: {formats: {uuid: 123e4567-e89b-12d3-a456-426614174000, k8s-short-name: a-b, k8s-long-name: a.b}}
  - spec: {formats: {byte: '!', cidr: 10.0.0.0, date: '2021-02-29', date-time: '2020-01-01 00:00', duration: soon, email: a}}
  - spec: {formats: {hostname: a_b, ipv4: '::1', ipv6: 10.0.0.1, mac: '00:11', uri: a, uuid: '123', k8s-short-name: a.b, k8s-long-name: A}}
  - spec: {formats: {byte: '', cidr: '', date: '', date-time: '', duration: '', email: '', hostname: '', ipv4: '', uri: '', uuid: ''}}
  - spec: {formats: {byte: YQ, cidr: 010.0.0.0/8, date-time: '2020-01-01t00:00:00z', duration: 3 days, ipv4: 010.0.0.1, uri: /a}}
  - spec: {formats: {date: 1}}
- name: create with $(change)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}}
  merge: $(change)
  each:
  - change: {kind: Gadget}
  - change: {kind: null}
  - change: {apiVersion: null}
  - change: {apiVersion: $(ns).example.com/v2}
  - change: {metadata: {name: A}}
  - change: {metadata: {name: null}}
  - change: {metadata: {unknown: 1}, status: {a: 1}}
  - change: {metadata: {labels: {a: 1}}}
  - change: {metadata: {finalizers: [plain, example.com, example.com/a, orphan]}}
  - change: {metadata: {finalizers: ['-']}}
- {name: create, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets, body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: a}, spec: {text: ab}}, save: created}
- name: update with $(change)
  put: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a?dryRun=All
  body: $(created)
  merge: $(change)
  each:
  - change: {spec: {text: cd}}
  - change: {spec: null}
  - change: {spec: {unknown: 1}}
  - change: {kind: Gadget}
  - change: {metadata: {labels: {a: b}, finalizers: [plain]}}
  - change: {metadata: {resourceVersion: null}}
- {name: update of none, put: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/none, body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: none}}}
- {name: strategic patch, patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a, type: strategic, body: {spec: {text: cd}}}
- {name: no status, get: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a/status}
- {name: no scale, get: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a/scale}
- name: apply by $(manager)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/b?fieldManager=$(manager)
  type: apply
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: b}, spec: $(spec)}
  compare: [managedFields]
  each:
  - {manager: one, spec: {set: [1], ports: [{port: 1}], list: [a], map: {a: 1}}}
  - {manager: two, spec: {set: [2], ports: [{port: 2}], map: {b: 1}}}
  - {manager: three, spec: {list: [b]}}
- {name: delete, delete: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a}
- name: define pools
  post: $(definitions)
  body:
    metadata: {name: pools.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &pools {plural: pools, singular: pool, kind: Pool, listKind: PoolList}
      scope: Namespaced
      versions:
      - name: v1
        served: true
        storage: true
        subresources:
          status: {}
          scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}
        selectableFields: [{jsonPath: .spec.color}]
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec: {type: object, properties: {replicas: {x-kubernetes-preserve-unknown-fields: true}, color: {type: string}}}
              status:
                type: object
                properties:
                  replicas: {type: integer}
                  selector: {x-kubernetes-preserve-unknown-fields: true}
                  phase: {type: string, enum: [Ready], default: Ready}
- name: establish pools
  patch: $(definitions)/pools.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *pools
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: pools are served, get: /apis/$(ns).example.com/v1/pools, until: 200, compare: [code]}
- name: replicas $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Pool, metadata: {name: new}, spec: $(spec)}
  each:
  - spec: {replicas: -1}
  - spec: {replicas: 2147483648}
  - spec: {replicas: '1'}
  - spec: {replicas: 1.5}
- {name: create drops the status, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools, body: {apiVersion: $(ns).example.com/v1, kind: Pool, metadata: {name: a}, spec: {replicas: 1, color: red}, status: {replicas: 1}}}
- {name: create without replicas, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools, body: {apiVersion: $(ns).example.com/v1, kind: Pool, metadata: {name: b}}}
- name: status $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/a/status
  type: merge
  body: $(patch)
  each:
  - patch: {status: {replicas: -1}}
  - patch: {status: {selector: 1}}
  - patch: {status: {phase: Gone}}
  - patch: {status: []}
  - patch: {status: {replicas: 2, selector: a=b, unknown: 1}, spec: {replicas: 5}, metadata: {labels: {a: b}, finalizers: [a/b]}}
- name: object $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/a
  type: merge
  body: $(patch)
  each:
  - patch: {status: {replicas: 7}}
  - patch: {status: {phase: Gone}, spec: {replicas: 2}}
- name: scale $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/a/scale
  type: merge
  body: $(patch)
  each:
  - patch: {spec: {replicas: -1}}
  - patch: {spec: {replicas: 3}, status: {replicas: 9}}
  - patch: {spec: {replicas: 0}}
- {name: scaled object, get: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/a}
- {name: scale without replicas, get: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/b/scale, compare: [code]}
- name: scale without replicas $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools/b/scale
  type: merge
  body: $(patch)
  each:
  - patch: {metadata: {labels: {a: b}}}
  - patch: {spec: {replicas: 1}}
- name: select $(selector)
  get: /apis/$(ns).example.com/v1/namespaces/$(ns)/pools
  query: {fieldSelector: $(selector)}
  select: items.*.metadata.name
  each:
  - selector: spec.color=red
  - selector: spec.color=
  - selector: spec.color!=red,metadata.name=b
  - selector: spec.replicas=1
