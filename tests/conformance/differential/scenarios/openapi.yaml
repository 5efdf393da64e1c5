# OpenAPI v2 and v3 without descriptions, which are Forestay's own words.
alone: true
values:
  definitions: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
steps:
- name: define gadgets
  post: $(definitions)
  body:
    metadata: {name: gadgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &gadgets {plural: gadgets, singular: gadget, kind: Gadget, listKind: GadgetList}
      scope: Cluster
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              port: {x-kubernetes-int-or-string: true}
              maybe: {type: string, nullable: true, default: a, enum: [a, b], example: a, title: Maybe}
              open: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: string}}}
              embedded: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}
              one: {type: integer, minimum: 1, oneOf: [{maximum: 3}], x-kubernetes-validations: [{rule: self != 2}]}
- name: establish gadgets
  patch: $(definitions)/gadgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *gadgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: gadgets are served, get: /apis/$(ns).example.com/v1/gadgets, until: 200, compare: [code]}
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
        subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
        selectableFields: [{jsonPath: .a}]
        schema:
          openAPIV3Schema:
            {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: string}}}
- name: establish widgets
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *widgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: widgets are served, get: /apis/$(ns).example.com/v1/widgets, until: 200, compare: [code]}
- name: v3 of $(path)
  get: /openapi/v3/$(path)
  ignore:
  - info
  - components.securitySchemes.*.description
  - components.schemas.*.description
  - components.schemas.*.properties.*.description
  - components.schemas.*.properties.*.properties.*.description
  - paths.*.parameters.*.description
  - paths.*.*.description
  - paths.*.*.parameters.*.description
  each:
  - path: api
  - path: apis
  - path: apis/apps
  - path: version
  - path: .well-known/openid-configuration
  - path: openid/v1/jwks
  - path: api/v1
  - path: apis/apiregistration.k8s.io/v1
  - path: apis/apps/v1
  - path: apis/events.k8s.io/v1
  - path: apis/authentication.k8s.io/v1
  - path: apis/authorization.k8s.io/v1
  - path: apis/autoscaling/v2
  - path: apis/autoscaling/v1
  - path: apis/batch/v1
  - path: apis/certificates.k8s.io/v1
  - path: apis/certificates.k8s.io/v1beta1
  - path: apis/networking.k8s.io/v1
  - path: apis/policy/v1
  - path: apis/rbac.authorization.k8s.io/v1
  - path: apis/storage.k8s.io/v1
  - path: apis/admissionregistration.k8s.io/v1
  - path: apis/apiextensions.k8s.io/v1
  - path: apis/scheduling.k8s.io/v1
  - path: apis/coordination.k8s.io/v1
  - path: apis/node.k8s.io/v1
  - path: apis/discovery.k8s.io/v1
  - path: apis/resource.k8s.io/v1
  - path: apis/flowcontrol.apiserver.k8s.io/v1
  - path: apis/storagemigration.k8s.io/v1beta1
- name: v3 of custom resources
  get: /openapi/v3/apis/$(ns).example.com/v1
  until: 200
  ignore:
  - info
  - components.securitySchemes
  - components.schemas.*.description
  - components.schemas.*.properties.*.description
  - components.schemas.*.properties.*.properties.*.description
  - [components, schemas, io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions, x-kubernetes-group-version-kind]
  - paths.*.parameters.*.description
  - paths.*.*.description
  - paths.*.*.parameters.*.description
# The names of shared parameters have a hash of their description.
- name: v2
  get: /openapi/v2
  ignore:
  - info
  - parameters
  - securityDefinitions.*.description
  - definitions.*.description
  - definitions.*.properties.*.description
  - definitions.*.properties.*.properties.*.description
  - [definitions, io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions, x-kubernetes-group-version-kind]
  - [definitions, io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent, x-kubernetes-group-version-kind]
  - paths.*.parameters
  - paths.*.*.description
  - paths.*.*.parameters
