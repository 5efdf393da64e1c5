# Updates of objects that are older than their schema (KEP-4008), and transition rules.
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
        subresources: {status: {}}
        schema:
          openAPIV3Schema:
            {type: object, x-kubernetes-preserve-unknown-fields: true}
- name: establish widgets
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *widgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: widgets are served, get: /apis/$(ns).example.com/v1/widgets, until: 200, compare: [code]}
- name: create
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets
  body:
    apiVersion: $(ns).example.com/v1
    kind: Widget
    metadata: {name: a}
    spec:
      text: long
      needs: {other: a}
      atomic: [long, long]
      keyed: [{key: a, text: long}, {key: b, text: long}]
      map: {a: long}
      set: [a, a]
      one: {a: x, b: x}
      ruled: {text: long, other: a}
      ruledList: [long]
- {name: set the status, patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a/status, type: merge, body: {status: {text: long, ruled: long}}}
- name: tighten widgets
  patch: $(definitions)/widgets.$(ns).example.com
  type: json
  body:
  - op: replace
    path: /spec/versions/0/schema/openAPIV3Schema
    value:
      type: object
      properties:
        spec:
          type: object
          properties:
            other: {type: string}
            text: &short {type: string, maxLength: 2}
            needs: {type: object, required: [text], properties: {text: {type: string}, other: {type: string}}}
            atomic: {type: array, items: *short}
            keyed:
              type: array
              maxItems: 1
              x-kubernetes-list-type: map
              x-kubernetes-list-map-keys: [key]
              items: {type: object, required: [key], properties: {key: {type: string}, text: *short}}
            map: {type: object, additionalProperties: *short}
            set: {type: array, x-kubernetes-list-type: set, items: {type: string}}
            one: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]}
            ruled:
              type: object
              properties:
                text: &ruled {type: string, maxLength: 9, x-kubernetes-validations: [{rule: size(self) < 3}]}
                other: {type: string}
            ruledList: {type: array, maxItems: 9, items: *ruled}
        status: {type: object, properties: {text: *short, ruled: *ruled, other: {type: string}}}
  compare: [code]
- name: widgets are tightened
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: {text: long}}
  until: 422
  compare: [code]
- name: update $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a?dryRun=All
  type: merge
  body: $(patch)
  each:
  - patch: {metadata: {labels: {a: b}}}
  - patch: {spec: {other: a}}
  - patch: {spec: {text: longer}}
  - patch: {spec: {text: ok}}
  - patch: {spec: {needs: {other: b}}}
  - patch: {spec: {atomic: [long, long, ok]}}
  - patch: {spec: {keyed: [{key: b, text: long}, {key: a, text: long}]}}
  - patch: {spec: {keyed: [{key: b, text: long}]}}
  - patch: {spec: {keyed: [{key: c, text: long}]}}
  - patch: {spec: {keyed: [{key: a, text: ok}, {key: b, text: long}]}}
  - patch: {spec: {map: {b: ok}}}
  - patch: {spec: {map: {b: long}}}
  - patch: {spec: {set: [a, a, b, b]}}
  - patch: {spec: {one: {a: z}}}
  - patch: {spec: {ruled: {other: b}}}
  - patch: {spec: {ruled: {text: longer}}}
  - patch: {spec: {ruledList: [long, ok]}}
- name: status $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a/status?dryRun=All
  type: merge
  body: $(patch)
  each:
  - patch: {status: {other: a}}
  - patch: {status: {text: longer}}
  - patch: {status: {ruled: longer}}
- name: define gadgets
  post: $(definitions)
  body:
    metadata: {name: gadgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &gadgets {plural: gadgets, singular: gadget, kind: Gadget, listKind: GadgetList}
      scope: Namespaced
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}}
        schema:
          openAPIV3Schema:
            {type: object, x-kubernetes-preserve-unknown-fields: true}
- name: establish gadgets
  patch: $(definitions)/gadgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *gadgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: gadgets are served, get: /apis/$(ns).example.com/v1/gadgets, until: 200, compare: [code]}
- name: create for transitions
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/gadgets
  body: {apiVersion: $(ns).example.com/v1, kind: Gadget, metadata: {name: a}, spec: {text: a, keyed: [{key: a, text: a}], map: {a: a}, optional: a}}
- name: tighten gadgets
  patch: $(definitions)/gadgets.$(ns).example.com
  type: json
  body:
  - op: replace
    path: /spec/versions/0/schema/openAPIV3Schema
    value:
      type: object
      properties:
        spec:
          type: object
          properties:
            text: &changes {type: string, maxLength: 5, x-kubernetes-validations: [{rule: self != oldSelf}]}
            keyed:
              type: array
              maxItems: 5
              x-kubernetes-list-type: map
              x-kubernetes-list-map-keys: [key]
              items: {type: object, required: [key], properties: {key: {type: string}, text: *changes}}
            map: {type: object, maxProperties: 5, additionalProperties: *changes}
            optional:
              type: string
              maxLength: 5
              x-kubernetes-validations: [{rule: "self != oldSelf.orValue('first')", optionalOldSelf: true}]
        status: {type: object, properties: {other: {type: string}}}
  compare: [code]
- name: gadgets are tightened
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/gadgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Gadget, metadata: {name: new}, spec: {optional: first}}
  until: 422
  compare: [code]
- name: transition $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/gadgets/a?dryRun=All
  type: merge
  body: $(patch)
  each:
  - patch: {metadata: {labels: {a: b}}}
  - patch: {spec: {text: b}}
  - patch: {spec: {text: b, keyed: [{key: a, text: b}], map: {a: b}, optional: b}}
  - patch: {spec: {text: null, keyed: [{key: b, text: a}], map: {a: null, b: a}, optional: null}}
- name: transition of the status $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/gadgets/a/status?dryRun=All
  type: merge
  body: $(patch)
  each:
  - patch: {status: {other: a}}
