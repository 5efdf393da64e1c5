# Rules in CEL of custom resources, with their messages.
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
            x-kubernetes-validations:
            - {rule: "self.metadata.name != 'forbidden'"}
            properties:
              spec:
                type: object
                x-kubernetes-validations:
                - {rule: '!has(self.min) || self.min <= self.max', message: min exceeds max, fieldPath: .min}
                - {rule: '!has(self.required)', reason: FieldValueRequired}
                - {rule: '!has(self.duplicate)', reason: FieldValueDuplicate, fieldPath: ".map['a.b']"}
                - {rule: '!has(self.x__dash__y) || self.__namespace__ == self.x__dash__y', reason: FieldValueForbidden}
                properties:
                  min: {type: integer}
                  max: {type: integer, maximum: 100}
                  required: {type: boolean}
                  duplicate: {type: boolean}
                  x-y: {type: string, maxLength: 3}
                  namespace: {type: string, maxLength: 3}
                  told: {type: integer, x-kubernetes-validations: [{rule: self < 1, message: plain, messageExpression: "self == 1 ? 'one' : ''"}]}
                  quotient: {type: integer, x-kubernetes-validations: [{rule: 1 / self == 1}]}
                  port: {x-kubernetes-int-or-string: true, x-kubernetes-validations: [{rule: self > 0}]}
                  maybe: {type: string, nullable: true, x-kubernetes-validations: [{rule: self == 'a'}]}
                  fixed: {type: string, maxLength: 9, x-kubernetes-validations: [{rule: self == oldSelf, message: is immutable}]}
                  since: {type: string, format: date-time, x-kubernetes-validations: [{rule: "self > timestamp('2020-01-01T00:00:00Z')"}]}
                  wait: {type: string, format: duration, x-kubernetes-validations: [{rule: "self < duration('1h')"}]}
                  size: {type: string, maxLength: 9, x-kubernetes-validations: [{rule: "quantity(self).isLessThan(quantity('1Gi'))"}]}
                  address: {type: string, maxLength: 40, x-kubernetes-validations: [{rule: "cidr('10.0.0.0/8').containsIP(self)"}]}
                  set:
                    type: array
                    maxItems: 5
                    x-kubernetes-list-type: set
                    items: {type: integer, x-kubernetes-validations: [{rule: self > 0}]}
                    x-kubernetes-validations: [{rule: 'self == [1, 2]'}]
                  map:
                    type: object
                    maxProperties: 5
                    additionalProperties: {type: integer, x-kubernetes-validations: [{rule: self > 0}]}
- name: establish widgets
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *widgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: widgets are served, get: /apis/$(ns).example.com/v1/widgets, until: 200, compare: [code]}
- name: rule $(spec)
  post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets?dryRun=All
  body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: new}, spec: $(spec)}
  compare: [message]
  each:
  - spec: {min: 1, max: 2}
  - spec: {min: 3, max: 2}
  - spec: {min: 3}
  - spec: {min: 300, max: 200}
  - spec: {required: true}
  - spec: {duplicate: true}
  - spec: {x-y: a, namespace: b}
  - spec: {x-y: long, namespace: b}
  - spec: {told: 1}
  - spec: {told: 2}
  - spec: {quotient: 0}
  - spec: {port: http}
  - spec: {maybe: null}
  - spec: {maybe: b}
  - spec: {since: '2019-01-01T00:00:00Z'}
  - spec: {wait: 2h}
  - spec: {size: 2Gi}
  - spec: {size: much}
  - spec: {address: 11.0.0.1}
  - spec: {set: [2, 1]}
  - spec: {set: [0]}
  - spec: {map: {a.b: 0}}
- {name: rule of the root, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets, body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: forbidden}}, compare: [message]}
- {name: create, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets, body: {apiVersion: $(ns).example.com/v1, kind: Widget, metadata: {name: a}, spec: {fixed: a}}}
- name: update $(patch)
  patch: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets/a?dryRun=All
  type: merge
  body: $(patch)
  each:
  - patch: {spec: {fixed: b}}
  - patch: {spec: {fixed: null}}
