# Versions of custom resources: conversion without a webhook, deprecation, tables and discovery.
values:
  definitions: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
steps:
- name: define widgets
  post: $(definitions)
  body:
    metadata: {name: widgets.$(ns).example.com}
    spec:
      group: $(ns).example.com
      names: &widgets {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList, shortNames: [wi], categories: [parts]}
      scope: Namespaced
      versions:
      - name: v1alpha1
        served: true
        storage: false
        deprecated: true
        schema: &old {openAPIV3Schema: {type: object, properties: {size: {type: integer}, old: {type: string, default: a}}}}
      - {name: v1beta1, served: true, storage: false, deprecated: true, deprecationWarning: 'use "v1"', schema: *old}
      - {name: v1beta2, served: false, storage: false, schema: *old}
      - name: v1
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object, description: A widget., properties: {size: {type: integer}, new: {type: string, default: b}}}}
        subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
        selectableFields: [{jsonPath: .size}]
        additionalPrinterColumns:
        - {name: Size, type: integer, format: int32, jsonPath: .size, description: How large.}
        - {name: Real, type: number, jsonPath: .size, priority: 1}
        - {name: Text, type: string, jsonPath: .size}
        - {name: Flag, type: boolean, jsonPath: .size}
        - {name: Date, type: date, jsonPath: .new}
        - {name: Labels, type: string, jsonPath: .metadata.labels}
        - {name: Finalizers, type: string, jsonPath: '.metadata.finalizers[*]'}
        - {name: None, type: string, jsonPath: .none}
      - {name: v2, served: true, storage: false, deprecated: true, schema: *old}
- name: establish widgets
  patch: $(definitions)/widgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *widgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: widgets are served, get: /apis/$(ns).example.com/v1/widgets, until: 200, compare: [code]}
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
            {type: object}
- name: establish gadgets
  patch: $(definitions)/gadgets.$(ns).example.com/status
  type: merge
  body:
    status:
      acceptedNames: *gadgets
      conditions: [{type: NamesAccepted, status: 'True'}, {type: Established, status: 'True'}]
  compare: [nothing]
- {name: gadgets are served, get: /apis/$(ns).example.com/v1/gadgets, until: 200, compare: [code]}
- name: create in an old version
  post: /apis/$(ns).example.com/v1alpha1/namespaces/$(ns)/widgets
  body: {apiVersion: $(ns).example.com/v1alpha1, kind: Widget, metadata: {name: a, labels: {a: b}, finalizers: [a/b, a/c]}, size: 1, old: c}
- {name: a version that is not served, get: /apis/$(ns).example.com/v1beta2/namespaces/$(ns)/widgets/a, compare: [code]}
- name: get in $(version)
  get: /apis/$(ns).example.com/$(version)/namespaces/$(ns)/widgets/a
  each: &versions [{version: v1alpha1}, {version: v1beta1}, {version: v1}, {version: v2}]
- {name: list in $(version), get: /apis/$(ns).example.com/$(version)/namespaces/$(ns)/widgets, each: *versions}
- {name: get of none, get: /apis/$(ns).example.com/v1alpha1/namespaces/$(ns)/widgets/none}
- {name: patch in an old version, patch: /apis/$(ns).example.com/v1beta1/namespaces/$(ns)/widgets/a, type: merge, body: {size: 2}}
- {name: body of another version, post: /apis/$(ns).example.com/v1/namespaces/$(ns)/widgets, body: {apiVersion: $(ns).example.com/v2, kind: Widget, metadata: {name: b}}}
- name: table in $(version)
  get: /apis/$(ns).example.com/$(version)/namespaces/$(ns)/widgets?includeObject=None
  headers: {Accept: 'application/json;as=Table;v=v1;g=meta.k8s.io'}
  select: $(parts)
  each:
  - {version: v1, parts: [columnDefinitions, rows]}
  - {version: v2, parts: [columnDefinitions]}
  ignore: [columnDefinitions.*.description]
- {name: no namespace for a cluster's objects, get: /apis/$(ns).example.com/v1/namespaces/$(ns)/gadgets, compare: [code]}
- name: namespace in a cluster's object
  post: /apis/$(ns).example.com/v1/gadgets
  body: {apiVersion: $(ns).example.com/v1, kind: Gadget, metadata: {name: a, namespace: $(ns)}}
- {name: group, get: /apis/$(ns).example.com}
- name: resources
  get: /apis/$(ns).example.com/v1
  until: {resources.name=gadgets.kind: Gadget}
  sort: [resources, resources.*.verbs]
- name: aggregated discovery
  get: /apis
  headers: {Accept: 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'}
  select: [[items, metadata.name=$(ns).example.com]]
  sort: [items.*.versions.*.resources, items.*.versions.*.resources.*.verbs, items.*.versions.*.resources.*.subresources]
