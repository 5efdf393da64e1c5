# Accept and Content-Type.
defaults:
  compare: [Content-Type]
  ignore: [columnDefinitions, rows.*.cells]
values:
  maps: /api/v1/namespaces/$(ns)/configmaps
steps:
- {name: a ConfigMap, post: $(maps), body: {metadata: {name: a}, data: {k: v}}}
- name: get as $(accept)
  get: $(maps)/a
  headers: {Accept: $(accept)}
  each: &accepted
  - accept: ''
  - accept: '*/*'
  - accept: application/*
  - accept: text/*
  - accept: text/html
  - accept: nonsense
  - accept: application/json; charset=utf-8
  - accept: application/json;stream=watch
  - accept: application/json;stream=other
  - accept: application/json;pretty=1
  - accept: application/cbor
  - accept: application/cbor, application/json
  - accept: text/html, */*;q=0.1
  - accept: application/yaml;q=0.5, application/json
  - accept: application/json;q=0
  - accept: application/json;as=Table;g=meta.k8s.io;v=v1
  - accept: application/json;as=Table;g=meta.k8s.io;v=v1beta1
  - accept: application/json;as=Table;g=meta.k8s.io;v=v2
  - accept: application/json;as=Table;g=meta.k8s.io;v=v2, application/json
  - accept: application/json;as=Table
  - accept: application/json;g=meta.k8s.io;v=v1
  - accept: application/json;as=Other;g=meta.k8s.io;v=v1
  - accept: '*/*, application/json;as=Table;g=meta.k8s.io;v=v1'
  - accept: application/json, application/json;as=Table;g=meta.k8s.io;v=v1
  - accept: application/vnd.kubernetes.protobuf;as=Table;g=meta.k8s.io;v=v1, application/json
  - accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
  - accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1beta1
  - accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1
  - accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1beta1
- {name: list as $(accept), get: $(maps), headers: {Accept: $(accept)}, each: *accepted}
- name: get in $(accept)
  get: $(maps)/a
  headers: {Accept: $(accept)}
  select: [nothing]
  each: &encoded
  - accept: application/yaml
  - accept: application/yaml;as=Table;g=meta.k8s.io;v=v1
  - accept: application/vnd.kubernetes.protobuf
  - accept: application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
- {name: an error in $(accept), get: $(maps)/missing, headers: {Accept: $(accept)}, select: [nothing], each: *encoded}
- name: create as $(accept)
  post: $(maps)?dryRun=All
  headers: {Accept: $(accept)}
  body: {metadata: {name: b}}
  each: &views
  - accept: text/html
  - accept: application/json;as=Table;g=meta.k8s.io;v=v1
  - accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
- {name: patch as $(accept), patch: '$(maps)/a?dryRun=All', type: merge, body: {}, headers: {Accept: $(accept)}, each: *views}
- {name: delete as $(accept), delete: '$(maps)/a?dryRun=All', headers: {Accept: $(accept)}, each: *views}
- {name: a missing object as $(accept), get: $(maps)/missing, headers: {Accept: $(accept)}, each: *views}
- {name: a review as $(accept), post: /apis/authentication.k8s.io/v1/selfsubjectreviews, body: {}, as: ann, headers: {Accept: $(accept)}, each: *views}
- name: a Table of $(version) with $(include)
  get: $(maps)?includeObject=$(include)
  headers: {Accept: application/json;as=Table;g=meta.k8s.io;v=$(version)}
  each: [{version: v1, include: None}, {version: v1, include: Metadata}, {version: v1, include: Object}, {version: v1, include: Other},
    {version: v1beta1, include: Object}]
- {name: an empty Table, get: '$(maps)?labelSelector=a', headers: {Accept: application/json;as=Table;g=meta.k8s.io;v=v1}}
- name: create from $(type)
  post: $(maps)?dryRun=All
  type: $(type)
  text: '{"metadata":{"name":"b"}}'
  each: [{type: application/json; charset=utf-8}, {type: Application/JSON}, {type: application/yaml}, {type: text/plain}, {type: '*/*'},
    {type: application/x-www-form-urlencoded}, {type: application/merge-patch+json}, {type: application/cbor},
    {type: application/vnd.kubernetes.protobuf}]
- name: create from the YAML $(text)
  post: $(maps)?dryRun=All
  type: application/yaml
  text: $(text)
  each:
  - text: ''
  - text: 'a'
  - text: '{'
  - text: "---\nmetadata: {name: b}\n"
  - text: "metadata: {name: b}\n---\nmetadata: {name: c}\n"
  - text: "metadata: {name: &a b}\ndata: {k: *a}\n"
  - text: "metadata: {name: b}\ndata: {k: 1}\n"
  - text: "metadata: {name: b}\ndata: {k: no}\n"
  - text: "metadata: {name: b}\ndata: {1: a}\n"
  - text: "metadata: {name: b}\ndata: {k: a, k: b}\n"
  - text: "metadata: {name: b}\nunknown: 1\n"
