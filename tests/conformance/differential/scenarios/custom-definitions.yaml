# CustomResourceDefinitions: structural schemas, defaults and rules in them, versions, and updates.
values:
  definitions: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
steps:
- name: schema $(schema)
  post: $(definitions)?dryRun=All
  body:
    metadata: {name: widgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: {plural: widgets, kind: Widget}
      scope: Cluster
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: $(schema)}}}}]
  select: spec.versions
  each:
  - schema: {}
  - schema: {type: text}
  - schema: {type: 'null'}
  - schema: {type: array}
  - schema: {type: array, items: [{type: string}]}
  - schema: {type: array, items: {type: string}, uniqueItems: true}
  - schema: {type: array, items: {type: string}, additionalItems: true}
  - schema: {type: string, $ref: a}
  - schema: {type: string, id: a}
  - schema: {type: string, $schema: a}
  - schema: {type: object, definitions: {a: {}}}
  - schema: {type: object, patternProperties: {a: {}}}
  - schema: {type: object, dependencies: {a: [b]}}
  - schema: {type: string, pattern: (}
  - schema: {type: string, format: color}
  - schema: {type: integer, format: float}
  - schema: {type: object, properties: {b: {type: string}}, additionalProperties: {type: string}}
  - schema: {type: object, properties: {b: {type: string}}, additionalProperties: true}
  - schema: {type: object, properties: {b: {type: string}}, additionalProperties: false}
  - schema: {x-kubernetes-preserve-unknown-fields: false}
  - schema: {x-kubernetes-int-or-string: true, type: string}
  - schema: {x-kubernetes-int-or-string: true, x-kubernetes-preserve-unknown-fields: true}
  - schema: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
  - schema: {x-kubernetes-int-or-string: true, anyOf: [{type: string}, {type: integer}]}
  - schema: {x-kubernetes-embedded-resource: true}
  - schema: {type: object, x-kubernetes-embedded-resource: true, properties: {kind: {type: integer}}}
  - schema: {type: object, x-kubernetes-embedded-resource: true, properties: {metadata: {type: object, default: {labels: {a: b}}}}}
  - schema: {type: object, anyOf: [{properties: {b: {minimum: 1}}}]}
  - schema: {type: object, allOf: [{type: object, description: a, nullable: true, default: {}}]}
  - schema: {type: object, not: {x-kubernetes-validations: [{rule: 'true'}]}}
  - schema: {type: string, x-kubernetes-map-type: whole}
  - schema: {type: array, items: {type: string}, x-kubernetes-list-type: bag}
  - schema: {type: array, items: {type: object}, x-kubernetes-list-type: set}
  - schema: {type: array, items: {type: string, nullable: true}, x-kubernetes-list-type: set}
  - schema: {type: array, items: {type: string}, x-kubernetes-list-type: map}
  - schema: {type: array, items: {type: object}, x-kubernetes-list-map-keys: [k]}
  - schema: {type: array, items: {type: object, properties: {k: {type: object}}}, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k, k, l]}
  - schema: {type: string, default: 1}
  - schema: {type: string, default: null}
  - schema: {type: string, default: a, enum: [b]}
  - schema: {type: object, properties: {b: {type: integer, maximum: 5}}, default: {b: 6, c: 1}}
  - schema: {type: object, required: [b], properties: {b: {type: string, default: a}}, default: {}}
  - schema: {type: object, additionalProperties: {type: string, default: 1}}
  - schema: {type: array, items: {type: string}, x-kubernetes-list-type: set, default: [a, a]}
  - schema: {type: integer, default: 0, x-kubernetes-validations: [{rule: self > 0}]}
  - schema: {type: integer, default: 0, x-kubernetes-validations: [{rule: self > oldSelf}]}
  - schema: {type: integer, default: 1, x-kubernetes-validations: [{rule: self >= oldSelf}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: ' '}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self.b}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self >}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self > 0, message: "a\nb", reason: Wrong, fieldPath: .b}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self > 0, messageExpression: self}]}
  - schema: {type: integer, x-kubernetes-validations: [{rule: self > 0, optionalOldSelf: true}]}
  - schema: {type: array, items: {type: integer, x-kubernetes-validations: [{rule: self == oldSelf}]}}
  - schema: {type: object, x-kubernetes-map-type: atomic, properties: {b: {type: integer, x-kubernetes-validations: [{rule: self == oldSelf}]}}}
  - schema: {type: array, items: {type: string}, x-kubernetes-validations: [{rule: 'self.all(a, self.all(b, a.contains(b)))'}]}
  - schema: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: 'true'}]}
- name: root $(root)
  post: $(definitions)?dryRun=All
  body:
    metadata: {name: widgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: {plural: widgets, kind: Widget}
      scope: Cluster
      versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: $(root)}}]
  select: spec.versions
  each:
  - root: {}
  - root: {x-kubernetes-preserve-unknown-fields: true}
  - root: {type: string, enum: [a]}
  - root: {type: object, nullable: true}
  - root: {type: object, additionalProperties: true}
  - root: {type: object, anyOf: [{required: [a]}]}
  - root: {type: object, properties: {metadata: {type: object, properties: {name: {type: string, maxLength: 5}}}}}
  - root: {type: object, properties: {metadata: {type: object, properties: {labels: {type: object}}}}}
  - root: {type: object, properties: {kind: {type: string, default: Widget}}}
- name: spec $(spec)
  post: $(definitions)?dryRun=All
  body: &definition
    metadata: {name: widgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &names {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList}
      scope: Cluster
      versions: [{name: v1, served: true, storage: true, schema: &schema {openAPIV3Schema: {type: object, properties: {a: {type: string}}}}}]
  merge: {spec: $(spec)}
  each:
  - spec: {}
  - spec: {versions: []}
  - spec: {versions: [{name: V1, storage: true, schema: *schema}]}
  - spec: {versions: [{name: v1, schema: *schema}]}
  - spec: {versions: [{name: v1, storage: true}, {name: v2}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema}, {name: v1, storage: true, schema: *schema}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema}, {name: v2, schema: {openAPIV3Schema: {type: text}}}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema, deprecationWarning: old}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema, subresources: {scale: {specReplicasPath: a, labelSelectorPath: .a}}}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema}, {name: v2, schema: *schema, subresources: {scale: {}}}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema, additionalPrinterColumns: [{type: text, format: long, jsonPath: a}]}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema}, {name: v2, schema: *schema, additionalPrinterColumns: [{}]}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema, selectableFields: [{jsonPath: .a}, {jsonPath: .a}, {jsonPath: .b}, {}]}]}
  - spec: {versions: [{name: v1, storage: true, schema: *schema}, {name: v2, schema: *schema, selectableFields: [{jsonPath: .a}]}]}
  - spec: {preserveUnknownFields: true}
  - spec: {conversion: {}}
  - spec: {conversion: {strategy: Webhook}}
  - spec: {conversion: {strategy: None, webhook: {conversionReviewVersions: [v1], clientConfig: {url: 'https://example.com'}}}}
  - spec: {conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v2, v2], clientConfig: {}}}}
  - spec: {conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: a, name: b}, caBundle: Cg==}}}}
- {name: define, post: $(definitions), body: *definition, compare: [code]}
- name: establish
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body: {status: {acceptedNames: *names, conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]}}
  compare: [nothing]
- name: update $(spec)
  patch: $(definitions)/widgets.$(ns).example.com?dryRun=All
  type: merge
  body: {spec: $(spec)}
  select: [spec, metadata.generation, status.storedVersions]
  each:
  - spec: {scope: Namespaced}
  - spec: {names: {kind: Gadget}}
  - spec: {names: {plural: gadgets}}
  - spec: {names: {shortNames: [wi]}}
  - spec: {versions: [{name: v2, storage: true, schema: *schema}]}
  - spec: {versions: [{name: v1, schema: *schema}, {name: v2, storage: true, schema: *schema}]}
  - spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string, format: color}}}}}]}
  - spec: {conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: a, name: b}, caBundle: Cg==}}}}
