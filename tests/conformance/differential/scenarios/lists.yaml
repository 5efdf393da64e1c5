# Query parameters of reads: selectors, pages, resource versions, watches.
values:
  maps: /api/v1/namespaces/$(ns)/configmaps
steps:
- name: ConfigMap $(name)
  post: $(maps)
  body: {metadata: {name: $(name), labels: $(labels)}}
  compare: [code]
  each:
  - {name: a, labels: {app: web, size: '1'}}
  - {name: b, labels: {app: db, size: '10'}}
  - {name: c, labels: {app: '', example.com/x: z}}
  - {name: d, labels: {}}
- {name: the list, get: $(maps), save: list}
- {name: an empty list, get: /api/v1/namespaces/$(ns)-missing/configmaps}
- name: labels $(selector)
  get: $(maps)
  query: {labelSelector: $(selector)}
  select: [items.*.metadata.name]
  each: [{selector: ''}, {selector: ' '}, {selector: app}, {selector: '!app'}, {selector: app=web}, {selector: app==web}, {selector: app!=web},
    {selector: app=}, {selector: app!=}, {selector: ' app = web , size '}, {selector: 'app in (web,db)'}, {selector: app notin (web)},
    {selector: app in ()}, {selector: 'app in (web,)'}, {selector: 'app in (,)'}, {selector: app in(web)}, {selector: app in web},
    {selector: app in (web}, {selector: app in (web db)}, {selector: app IN (web)}, {selector: size>1}, {selector: size<10}, {selector: size>x},
    {selector: size>-1}, {selector: size>=1}, {selector: example.com/x=z}, {selector: 'app=web,'}, {selector: ',app'}, {selector: 'app,,size'},
    {selector: =web}, {selector: app=a=b}, {selector: app=a b}, {selector: '!app=web'}, {selector: '!'}, {selector: a/b/c}, {selector: app=-},
    {selector: in}, {selector: app=in}, {selector: in in (in)}, {selector: 'app=web,app=db'}, {selector: 'app=*'}]
- name: fields $(selector)
  get: $(maps)
  query: {fieldSelector: $(selector)}
  select: [items.*.metadata.name]
  each: [{selector: metadata.name=a}, {selector: metadata.name==a}, {selector: metadata.name!=a}, {selector: metadata.name=},
    {selector: metadata.name=missing}, {selector: metadata.name=a/b}, {selector: 'metadata.name!=a,metadata.name!=b'},
    {selector: 'metadata.name=a,metadata.name=b'}, {selector: 'metadata.name=a,'}, {selector: metadata.name}, {selector: metadata.name = a},
    {selector: metadata.name=a=b}, {selector: 'metadata.name=a\,b'}, {selector: 'metadata.name=a\b'}, {selector: metadata.name in (a)},
    {selector: metadata.namespace=$(ns)}, {selector: metadata.namespace=default}, {selector: metadata.uid=a}, {selector: =a}, {selector: '='}, {selector: ','}]
- name: $(path) by $(field)
  get: $(path)
  query: {fieldSelector: '$(field)=a,metadata.name=missing'}
  compare: [code]
  each:
  - {path: /api/v1/pods, field: spec.nodeName}
  - {path: /api/v1/pods, field: spec.host}
  - {path: /api/v1/pods, field: spec.restartPolicy}
  - {path: /api/v1/pods, field: spec.schedulerName}
  - {path: /api/v1/pods, field: spec.serviceAccountName}
  - {path: /api/v1/pods, field: spec.hostNetwork}
  - {path: /api/v1/pods, field: status.phase}
  - {path: /api/v1/pods, field: status.podIP}
  - {path: /api/v1/pods, field: status.podIPs}
  - {path: /api/v1/pods, field: status.nominatedNodeName}
  - {path: /api/v1/pods, field: status.hostIP}
  - {path: /api/v1/pods, field: spec.priority}
  - {path: /api/v1/events, field: involvedObject.kind}
  - {path: /api/v1/events, field: involvedObject.namespace}
  - {path: /api/v1/events, field: involvedObject.name}
  - {path: /api/v1/events, field: involvedObject.uid}
  - {path: /api/v1/events, field: involvedObject.apiVersion}
  - {path: /api/v1/events, field: involvedObject.resourceVersion}
  - {path: /api/v1/events, field: involvedObject.fieldPath}
  - {path: /api/v1/events, field: reason}
  - {path: /api/v1/events, field: reportingComponent}
  - {path: /api/v1/events, field: source}
  - {path: /api/v1/events, field: type}
  - {path: /api/v1/events, field: message}
  - {path: /api/v1/events, field: regarding.name}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.kind}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.namespace}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.name}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.uid}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.apiVersion}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.resourceVersion}
  - {path: /apis/events.k8s.io/v1/events, field: regarding.fieldPath}
  - {path: /apis/events.k8s.io/v1/events, field: reason}
  - {path: /apis/events.k8s.io/v1/events, field: reportingController}
  - {path: /apis/events.k8s.io/v1/events, field: type}
  - {path: /apis/events.k8s.io/v1/events, field: source}
  - {path: /apis/events.k8s.io/v1/events, field: involvedObject.name}
  - {path: /api/v1/nodes, field: spec.unschedulable}
  - {path: /api/v1/nodes, field: metadata.namespace}
  - {path: /api/v1/nodes, field: status.phase}
  - {path: /api/v1/namespaces, field: status.phase}
  - {path: /api/v1/namespaces, field: metadata.namespace}
  - {path: /api/v1/namespaces, field: name}
  - {path: /api/v1/secrets, field: type}
  - {path: /api/v1/secrets, field: metadata.namespace}
  - {path: /api/v1/services, field: spec.clusterIP}
  - {path: /api/v1/services, field: spec.type}
  - {path: /api/v1/services, field: spec.ports}
  - {path: /api/v1/replicationcontrollers, field: status.replicas}
  - {path: /api/v1/replicationcontrollers, field: spec.replicas}
  - {path: /api/v1/persistentvolumes, field: metadata.namespace}
  - {path: /api/v1/persistentvolumes, field: status.phase}
  - {path: /api/v1/persistentvolumes, field: name}
  - {path: /api/v1/persistentvolumeclaims, field: status.phase}
  - {path: /api/v1/persistentvolumeclaims, field: name}
  - {path: /apis/apps/v1/replicasets, field: status.replicas}
  - {path: /apis/apps/v1/statefulsets, field: status.successful}
  - {path: /apis/apps/v1/statefulsets, field: status.replicas}
  - {path: /apis/apps/v1/deployments, field: status.replicas}
  - {path: /apis/batch/v1/jobs, field: status.successful}
  - {path: /apis/batch/v1/jobs, field: status.succeeded}
  - {path: /apis/batch/v1/cronjobs, field: status.successful}
  - {path: /apis/certificates.k8s.io/v1/certificatesigningrequests, field: spec.signerName}
  - {path: /apis/certificates.k8s.io/v1/certificatesigningrequests, field: metadata.namespace}
  - {path: /apis/resource.k8s.io/v1/resourceslices, field: spec.driver}
  - {path: /apis/resource.k8s.io/v1/resourceslices, field: spec.nodeName}
  - {path: /apis/resource.k8s.io/v1/resourceslices, field: spec.pool.name}
  - {path: /apis/resource.k8s.io/v1/resourceslices, field: metadata.namespace}
  - {path: /apis/rbac.authorization.k8s.io/v1/clusterroles, field: metadata.namespace}
- name: list with $(query)
  get: $(maps)?$(query)
  select: [items.*.metadata.name, metadata.remainingItemCount]
  each: [{query: limit=2}, {query: limit=4}, {query: limit=0}, {query: limit=-1}, {query: limit=}, {query: limit=x}, {query: limit=1.5},
    {query: limit=1&limit=2}, {query: limit=1&labelSelector=app}, {query: limit=1&fieldSelector=metadata.name!%3Da}, {query: continue=x}, {query: continue=},
    {query: resourceVersion=}, {query: resourceVersion=x}, {query: resourceVersion=-1},
    {query: resourceVersionMatch=Exact}, {query: resourceVersionMatch=Other}, {query: resourceVersionMatch=Exact&resourceVersion=0},
    {query: resourceVersionMatch=Other&resourceVersion=1}, {query: resourceVersionMatch=NotOlderThan&resourceVersion=1&continue=x},
    {query: sendInitialEvents=true}, {query: sendInitialEvents=false}, {query: sendInitialEvents=true&resourceVersionMatch=NotOlderThan},
    {query: timeoutSeconds=5}, {query: timeoutSeconds=x}, {query: timeoutSeconds=-1}, {query: timeout=5s}, {query: timeout=0}, {query: timeout=-1s},
    {query: timeout=5}, {query: timeout=}, {query: timeout=1m0.5s}, {query: timeout=%2B5s}, {query: watch=false}, {query: watch=0}, {query: watch=FALSE},
    {query: allowWatchBookmarks=maybe}, {query: pretty=maybe}, {query: includeObject=Other}, {query: unknown=1}, {query: dryRun=x}, {query: export=true}]
- {name: an invalid timeout, get: '/version?timeout=soon', compare: [message]}
- name: get with $(query)
  get: $(maps)/a?$(query)
  each: [{query: resourceVersion=0}, {query: resourceVersion=1}, {query: resourceVersion=x}, {query: export=true}, {query: export=false},
    {query: labelSelector=%3D}, {query: limit=x}, {query: timeout=x}]
- {name: the first page, get: '$(maps)?limit=3', save: page, ignore: [metadata.continue]}
- {name: a later object, post: $(maps), body: {metadata: {name: e}}, compare: [code]}
- {name: a change, patch: $(maps)/a, type: merge, body: {metadata: {labels: {app: db}}}, compare: [code]}
- {name: a deletion, delete: $(maps)/b, compare: [code]}
- {name: the second page, get: $(maps), query: {limit: 3, continue: $(page.metadata.continue)}}
- {name: a page at version 0, get: $(maps), query: {resourceVersion: '0', continue: $(page.metadata.continue)}}
- {name: a page at a version, get: $(maps), query: {resourceVersion: '1', continue: $(page.metadata.continue)}, compare: [message]}
- {name: the exact version, get: $(maps), query: {resourceVersion: $(list.metadata.resourceVersion), resourceVersionMatch: Exact}}
- {name: a version with a limit, get: $(maps), query: {resourceVersion: $(list.metadata.resourceVersion), limit: 9}}
- name: watch $(path) with $(query)
  get: $(path)?resourceVersion=$(list.metadata.resourceVersion)&$(query)
  events: $(count)
  each:
  - {path: $(maps), query: watch=true, count: 3}
  - {path: $(maps), query: watch=maybe, count: 1}
  - {path: $(maps), query: watch=, count: 1}
  - {path: $(maps), query: watch=1&labelSelector=app%3Ddb, count: 2}
  - {path: $(maps), query: watch=1&labelSelector=app%3Dweb, count: 1}
  - {path: $(maps), query: watch=1&fieldSelector=metadata.name%3Db, count: 1}
  - {path: $(maps), query: watch=1&limit=1&timeout=x, count: 2}
  - {path: $(maps), query: watch=1&timeoutSeconds=x, count: 1}
  - {path: $(maps), query: watch=1&labelSelector=%3D, count: 1}
  - {path: $(maps), query: watch=1&fieldSelector=a%3Db, count: 1}
  - {path: $(maps), query: watch=1&resourceVersionMatch=Exact, count: 1}
  - {path: $(maps), query: watch=1&resourceVersionMatch=NotOlderThan, count: 1}
  - {path: $(maps), query: watch=1&sendInitialEvents=true, count: 1}
  - {path: $(maps), query: watch=1&sendInitialEvents=true&resourceVersionMatch=Exact, count: 1}
  - {path: $(maps), query: watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan, count: 1}
  - {path: $(maps), query: watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan&continue=x, count: 1}
  - {path: /api/v1/watch/namespaces/$(ns)/configmaps, query: '', count: 3}
  - {path: /api/v1/watch/namespaces/$(ns)/configmaps/a, query: '', count: 1}
  - {path: /api/v1/watch/namespaces/$(ns)/configmaps/a, query: fieldSelector=metadata.name%3Db, count: 1}
- {name: a watch begins with the present, get: '$(maps)?watch=1&fieldSelector=metadata.name%3Da', events: 1}
- {name: a watch with bookmarks marks the end of the present, get: '$(maps)?watch=1&fieldSelector=metadata.name%3Da&allowWatchBookmarks=true', events: 2}
- name: a watch list as $(accept)
  get: $(maps)?watch=1&fieldSelector=metadata.name%3Da&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true
  headers: {Accept: $(accept)}
  events: 2
  ignore: ['*.object.columnDefinitions', '*.object.rows.*.cells']
  each:
  - accept: application/json
  - accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
  - accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1beta1
  - accept: application/json;as=Table;g=meta.k8s.io;v=v1
  - accept: application/json;as=Table;g=meta.k8s.io;v=v1beta1
