# The wire format of Gateway API 1.6.1, standard channel: names, types, bounds, patterns and defaults, as specified by
# the Kubernetes Authors (https://gateway-api.sigs.k8s.io, Apache-2.0). The checks and all text are Forestay's.
#
# The notation is OpenAPI with these abbreviations, which definitions.rs expands:
#   NAME, or `is: NAME`   a schema from `types`; `properties` and `checks` add to the inherited ones
#   checks                CEL rules, by their message
#   key                   the field that identifies the items of a list
#   type                  implied by `properties` or `items`, and otherwise a string
# The first version of a resource is the stored one.

types:
  String: {}
  Int: {type: integer, format: int32}
  Set: {x-kubernetes-list-type: set}
  Name: {minLength: 1, maxLength: 253}
  Port: {is: Int, minimum: 1, maximum: 65535}
  Domain: {is: Name, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
  Host: {is: Name, pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
  Group: {maxLength: 253, pattern: '^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
  OwnGroup: {is: Group, default: gateway.networking.k8s.io}
  Kind: {minLength: 1, maxLength: 63, pattern: '^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$'}
  Namespace: {minLength: 1, maxLength: 63, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'}
  Controller:
    is: Name
    pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9\/\-._~%!$&''()*+,;=:]+$'
  Token: {minLength: 1, maxLength: 256, pattern: '^[A-Za-z0-9!#$%&''*+\-.^_\x60|~]+$'}
  Duration: {pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$'}
  Options: {maxProperties: 16, additionalProperties: {minLength: 0, maxLength: 4096}}

  # References
  LocalRef: {required: [group, kind, name], properties: {group: Group, kind: Kind, name: Name}}
  Ref: {is: LocalRef, properties: {namespace: Namespace}}
  CoreRef: {is: Ref, required: [name], properties: {group: {is: Group, default: ''}}}
  SecretRef: {is: CoreRef, properties: {kind: {is: Kind, default: Secret}}}
  ServiceRef:
    is: CoreRef
    properties: {kind: {is: Kind, default: Service}, port: Port}
    checks:
      a reference to a Service requires a port: has(self.port) || self.kind != 'Service' || self.group != ''
  Backend: {is: ServiceRef, properties: {weight: {is: Int, default: 1, minimum: 0, maximum: 1000000}}}
  GatewayRef: {is: Ref, required: [name], properties: {group: OwnGroup, kind: {is: Kind, default: Gateway}}}
  ParentRef: {is: GatewayRef, properties: {sectionName: Domain, port: Port}}
  ParentRefs:
    description: The Gateways or ListenerSets that serve this route.
    maxItems: 32
    items: ParentRef
    checks:
      each reference to the same parent requires a different sectionName: >-
        size(self) < 2 || self.all(a, self.exists_one(b, a.name == b.name && a.kind == b.kind && a.group == b.group
        && (has(a.__namespace__) ? has(b.__namespace__) && a.__namespace__ == b.__namespace__ : !has(b.__namespace__))
        && (!has(a.sectionName) || !has(b.sectionName) || a.sectionName == b.sectionName)))

  # Statuses
  Conditions:
    key: type
    maxItems: 8
    items:
      required: [lastTransitionTime, message, reason, status, type]
      properties:
        lastTransitionTime: {format: date-time}
        message: {maxLength: 32768}
        observedGeneration: {type: integer, format: int64, minimum: 0}
        reason: {minLength: 1, maxLength: 1024, pattern: '^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$'}
        status: {enum: ['True', 'False', Unknown]}
        type:
          maxLength: 316
          pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$'
  ControllerStatus: {properties: {controllerName: Controller, conditions: {is: Conditions, minItems: 1}}}
  RouteStatus:
    required: [parents]
    properties:
      parents:
        maxItems: 32
        items: {is: ControllerStatus, required: [conditions, controllerName, parentRef], properties: {parentRef: ParentRef}}
  ListenersStatus:
    default:
      conditions: &waiting
        - &unaccepted
          {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller, lastTransitionTime: '1970-01-01T00:00:00Z'}
        - {<<: *unaccepted, type: Programmed}
    properties:
      conditions: {is: Conditions, default: *waiting}
      listeners:
        key: name
        maxItems: 64
        items:
          required: [attachedRoutes, conditions, name]
          properties: {name: Domain, attachedRoutes: Int, supportedKinds: RouteKinds, conditions: Conditions}

  # Gateways
  RouteKinds: {maxItems: 8, items: {required: [kind], properties: {group: OwnGroup, kind: Kind}}}
  Selector:
    x-kubernetes-map-type: atomic
    properties:
      matchLabels: {additionalProperties: String}
      matchExpressions:
        items: {required: [key, operator], properties: {key: String, operator: String, values: {items: String}}}
  Listeners:
    description: The ports and host names on which connections are accepted.
    key: name
    minItems: 1
    maxItems: 64
    checks:
      listeners must differ in port, protocol or hostname: >-
        self.all(a, self.exists_one(b, a.port == b.port && a.protocol == b.protocol
        && (has(a.hostname) ? has(b.hostname) && a.hostname == b.hostname : !has(b.hostname))))
    items:
      required: [name, port, protocol]
      checks:
        tls is required for protocol TLS, and not allowed for HTTP, TCP and UDP: >-
          has(self.tls) ? !(self.protocol in ['HTTP', 'TCP', 'UDP']) : self.protocol != 'TLS'
        protocol HTTPS requires tls.mode Terminate: self.protocol != 'HTTPS' || !has(self.tls) || self.tls.mode == 'Terminate'
        hostname is not allowed for TCP and UDP: "!has(self.hostname) || !(self.protocol in ['TCP', 'UDP'])"
      properties:
        name: Domain
        hostname: Host
        port: Port
        protocol:
          minLength: 1
          maxLength: 255
          pattern: '^[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?$|[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9]+$'
        allowedRoutes:
          default: {namespaces: {from: Same}}
          properties:
            kinds: RouteKinds
            namespaces:
              default: {from: Same}
              properties: {from: {default: Same, enum: [All, Selector, Same]}, selector: Selector}
        tls:
          checks:
            mode Terminate requires certificateRefs or options: >-
              self.mode != 'Terminate' || has(self.certificateRefs) && size(self.certificateRefs) != 0
              || has(self.options) && size(self.options) != 0
          properties:
            mode: {default: Terminate, enum: [Terminate, Passthrough]}
            certificateRefs: {maxItems: 64, items: SecretRef}
            options: Options
  Address:
    checks:
      value is not an IP address: self.type != 'IPAddress' || !has(self.value) || isIP(self.value)
      value is not a host name: >-
        self.type != 'Hostname' || !has(self.value)
        || self.value.matches('^([*][.])?[a-z0-9]+((-+|[.])[a-z0-9]+)*$')
    properties:
      value: {maxLength: 253}
      type:
        is: Name
        default: IPAddress
        pattern: '^Hostname|IPAddress|NamedAddress|[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9\/\-._~%!$&''()*+,;=:]+$'
  Metadata:
    is: Options
    checks:
      keys must be qualified names, such as example.com/name: self.all(name, !format.qualifiedName().validate(name).hasValue())
  ClientTLS:
    properties:
      validation:
        required: [caCertificateRefs]
        properties:
          caCertificateRefs: {minItems: 1, maxItems: 16, items: Ref}
          mode: {default: AllowValidOnly, enum: [AllowValidOnly, AllowInsecureFallback]}

  # Routes
  Hostnames: {description: The host names that this route matches., maxItems: 16, items: Host}
  MatchType: {default: Exact, enum: [Exact, RegularExpression]}
  Header: {required: [name, value], properties: {name: Token, value: {minLength: 1, maxLength: 4096}}}
  Headers: {key: name, maxItems: 16, items: Header}
  HeaderMatches: {is: Headers, items: {is: Header, properties: {type: MatchType}}}
  HeaderChanges: {properties: {add: Headers, set: Headers, remove: {is: Set, maxItems: 16, items: String}}}
  Rewrite:
    properties:
      hostname: Domain
      path:
        required: [type]
        checks:
          exactly the field that type names must be set: >-
            has(self.replaceFullPath) != has(self.replacePrefixMatch)
            && has(self.replaceFullPath) == (self.type == 'ReplaceFullPath')
        properties:
          type: {enum: [ReplaceFullPath, ReplacePrefixMatch]}
          replaceFullPath: {maxLength: 1024}
          replacePrefixMatch: {maxLength: 1024}
  CORSList:
    is: Set
    maxItems: 64
    checks:
      a wildcard must be the only item: size(self) < 2 || !('*' in self)
  Filter:
    required: [type]
    checks:
      exactly the field that type names must be set: >-
        has(self.requestHeaderModifier) == (self.type == 'RequestHeaderModifier')
        && has(self.responseHeaderModifier) == (self.type == 'ResponseHeaderModifier')
        && has(self.requestMirror) == (self.type == 'RequestMirror')
        && has(self.extensionRef) == (self.type == 'ExtensionRef')
    properties:
      type: {enum: [ResponseHeaderModifier, RequestHeaderModifier, RequestMirror, ExtensionRef]}
      requestHeaderModifier: HeaderChanges
      responseHeaderModifier: HeaderChanges
      extensionRef: LocalRef
      requestMirror:
        required: [backendRef]
        checks:
          percent and fraction are mutually exclusive: '!has(self.percent) || !has(self.fraction)'
          fraction must not exceed 1: '!has(self.fraction) || self.fraction.denominator >= self.fraction.numerator'
        properties:
          backendRef: ServiceRef
          percent: {is: Int, minimum: 0, maximum: 100}
          fraction:
            required: [numerator]
            properties: {numerator: {is: Int, minimum: 0}, denominator: {is: Int, default: 100, minimum: 1}}
  Filters:
    maxItems: 16
    items: Filter
    checks:
      only RequestMirror and ExtensionRef filters can be repeated: >-
        self.all(a, has(a.requestMirror) || has(a.extensionRef) || self.exists_one(b, a.type == b.type))
  HTTPFilters:
    is: Filters
    checks:
      RequestRedirect and URLRewrite are mutually exclusive: self.all(a, !has(a.requestRedirect)) || self.all(a, !has(a.urlRewrite))
    items:
      is: Filter
      checks:
        requestRedirect, urlRewrite and cors must be set exactly if type names them: >-
          has(self.requestRedirect) == (self.type == 'RequestRedirect')
          && has(self.urlRewrite) == (self.type == 'URLRewrite') && has(self.cors) == (self.type == 'CORS')
        externalAuth must be set exactly if type names it: has(self.externalAuth) == (self.type == 'ExternalAuth')
      properties:
        type: {enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, RequestRedirect, URLRewrite, ExtensionRef, CORS, ExternalAuth]}
        externalAuth:
          required: [protocol, backendRef]
          properties:
            protocol: {enum: [HTTP]}
            backendRef: ServiceRef
            forwardBody: {properties: {maxSize: {is: Int, maximum: 0}}}
            http:
              properties:
                path: {maxLength: 1024}
                allowedHeaders: {is: Set, maxItems: 64, items: Token}
                allowedResponseHeaders: {is: Set, maxItems: 64, items: Token}
        urlRewrite: Rewrite
        requestRedirect:
          is: Rewrite
          properties:
            scheme: {enum: [http, https]}
            port: Port
            statusCode: {type: integer, default: 302, enum: [301, 302, 303, 307, 308]}
        cors:
          properties:
            allowCredentials: {type: boolean}
            allowHeaders: {is: CORSList, items: Token}
            allowMethods: {is: CORSList, maxItems: 9, items: {enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH, '*']}}
            allowOrigins:
              is: CORSList
              items: {is: Name, pattern: '(^\*$)|(^(http(s)?):\/\/(((\*\.)?([a-zA-Z0-9\-]+\.)*[a-zA-Z0-9-]+|\*)(:([0-9]{1,5}))?)$)'}
            exposeHeaders: {is: Set, maxItems: 64, items: Token}
            maxAge: {is: Int, default: 5, minimum: 1}
  Rules:
    description: Which requests match, how they are changed, and where they are sent.
    maxItems: 16
    checks:
      a route can have at most 128 matches: 'self.map(rule, has(rule.matches) ? size(rule.matches) : 0).sum() <= 128'
  HTTPMatch:
    properties:
      method: {enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]}
      headers: HeaderMatches
      queryParams: {is: Headers, items: {is: Header, properties: {type: MatchType, value: {minLength: 1, maxLength: 1024}}}}
      path:
        default: &root {type: PathPrefix, value: /}
        checks:
          value must be a percent-encoded path that starts with /: >-
            self.type == 'RegularExpression' || self.value.matches('^/([\\w!$&-/:;=@~]|%[[:xdigit:]]{2})*$')
          value must not contain //, %2F, or the segments . and ..: >-
            self.type == 'RegularExpression' || !self.value.matches('//|%2[fF]|/[.][.]?(/|$)')
        properties:
          type: {default: PathPrefix, enum: [Exact, PathPrefix, RegularExpression]}
          value: {default: /, maxLength: 1024}
  HTTPRule:
    checks:
      a rule with a RequestRedirect filter cannot have backendRefs: >-
        !has(self.filters) || !has(self.backendRefs) || size(self.backendRefs) == 0
        || !self.filters.exists(a, has(a.requestRedirect))
      replacePrefixMatch requires a single match, of type PathPrefix: >-
        size(self.matches) == 1 && self.matches[0].path.type == 'PathPrefix'
        || !(has(self.filters) && self.filters.exists(a,
        a.?urlRewrite.?path.?replacePrefixMatch.hasValue() || a.?requestRedirect.?path.?replacePrefixMatch.hasValue())
        || has(self.backendRefs) && self.backendRefs.exists(b, has(b.filters) && b.filters.exists(a,
        a.?urlRewrite.?path.?replacePrefixMatch.hasValue() || a.?requestRedirect.?path.?replacePrefixMatch.hasValue())))
    properties:
      name: Domain
      matches: {default: [{path: *root}], maxItems: 64, items: HTTPMatch}
      filters: HTTPFilters
      backendRefs: {maxItems: 16, items: {is: Backend, properties: {filters: HTTPFilters}}}
      timeouts:
        properties: {request: Duration, backendRequest: Duration}
        checks:
          backendRequest must not exceed request: >-
            !has(self.request) || !has(self.backendRequest) || duration(self.request) == duration('0s')
            || duration(self.request) >= duration(self.backendRequest)
  GRPCRule:
    properties:
      name: Domain
      filters: Filters
      backendRefs: {maxItems: 16, items: {is: Backend, properties: {filters: Filters}}}
      matches:
        maxItems: 64
        items:
          properties:
            headers: HeaderMatches
            method:
              properties: {type: MatchType, service: {maxLength: 1024}, method: {maxLength: 1024}}
              checks:
                service or method is required: has(self.service) || has(self.method)
                service must be a protobuf name, such as shop.v1.Orders: >-
                  self.type != 'Exact' || !has(self.service) || self.service.matches('^([.]?[A-Za-z_]\\w*)+$')
                method must be a protobuf identifier: >-
                  self.type != 'Exact' || !has(self.method) || self.method.matches('^[A-Za-z_]\\w*$')
  StreamRoute:
    required: [rules]
    properties:
      parentRefs: ParentRefs
      rules:
        minItems: 1
        maxItems: 1
        items: {required: [backendRefs], properties: {name: Domain, backendRefs: {minItems: 1, maxItems: 16, items: Backend}}}

resources:
  gatewayclasses:
    kind: GatewayClass
    description: Selects the controller that implements a Gateway.
    scope: Cluster
    shortNames: [gc]
    versions: [v1, v1beta1]
    columns:
      - {name: Controller, type: string, jsonPath: .spec.controllerName}
      - &accepted {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
      - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      - {name: Description, type: string, jsonPath: .spec.description, priority: 1}
    properties:
      spec:
        required: [controllerName]
        properties:
          controllerName: {is: Controller, checks: {controllerName cannot be changed: self == oldSelf}}
          description: {maxLength: 64}
          parametersRef: Ref
      status:
        default: {conditions: [*unaccepted]}
        properties:
          conditions: {is: Conditions, default: [*unaccepted]}
          supportedFeatures: {key: name, maxItems: 64, items: {required: [name], properties: {name: String}}}

  gateways:
    kind: Gateway
    description: Accepts traffic on an address, and forwards it according to the attached routes.
    shortNames: [gtw]
    versions: [v1, v1beta1]
    columns:
      - {name: Class, type: string, jsonPath: .spec.gatewayClassName}
      - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
      - &programmed {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
      - *age
    properties:
      spec:
        required: [gatewayClassName, listeners]
        properties:
          gatewayClassName: Name
          listeners: Listeners
          addresses:
            maxItems: 16
            items: Address
            checks:
              an address cannot be repeated: >-
                self.all(a, !has(a.value) || !(a.type in ['IPAddress', 'Hostname']) || self.exists_one(b, a == b))
          allowedListeners:
            properties:
              namespaces:
                default: {from: None}
                properties: {from: {default: None, enum: [All, Selector, Same, None]}, selector: Selector}
          infrastructure:
            properties:
              parametersRef: LocalRef
              annotations: Metadata
              labels:
                is: Metadata
                maxProperties: 8
                additionalProperties: {maxLength: 63, pattern: '^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$'}
          tls:
            properties:
              backend: {properties: {clientCertificateRef: SecretRef}}
              frontend:
                required: [default]
                properties:
                  default: ClientTLS
                  perPort: {key: port, maxItems: 64, items: {required: [port, tls], properties: {port: Port, tls: ClientTLS}}}
      status:
        is: ListenersStatus
        properties:
          attachedListenerSets: Int
          addresses: {maxItems: 16, items: {is: Address, required: [value], properties: {value: Name}}}

  listenersets:
    kind: ListenerSet
    description: Adds listeners to a Gateway that allows it.
    shortNames: [lset]
    versions: [v1]
    columns: [*accepted, *programmed, *age]
    properties:
      spec: {required: [listeners, parentRef], properties: {parentRef: GatewayRef, listeners: Listeners}}
      status: ListenersStatus

  httproutes:
    kind: HTTPRoute
    description: Routes HTTP requests by host, path, method, headers and query.
    versions: [v1, v1beta1]
    columns: &hostnames [{name: Hostnames, type: string, jsonPath: .spec.hostnames}, *age]
    properties:
      spec:
        properties:
          parentRefs: ParentRefs
          hostnames: Hostnames
          rules: {is: Rules, minItems: 1, default: [{matches: [{path: *root}]}], items: HTTPRule}
      status: RouteStatus

  grpcroutes:
    kind: GRPCRoute
    description: Routes gRPC calls by host, service, method and headers.
    versions: [v1]
    columns: *hostnames
    properties:
      spec: {properties: {parentRefs: ParentRefs, hostnames: Hostnames, rules: {is: Rules, items: GRPCRule}}}
      status: RouteStatus

  tlsroutes:
    kind: TLSRoute
    description: Routes TLS connections by server name.
    versions: [v1]
    columns: [*age]
    properties:
      spec:
        is: StreamRoute
        required: [hostnames, rules]
        properties:
          hostnames:
            is: Hostnames
            minItems: 1
            maxItems: 1024
            items: {is: Host, checks: {a server name cannot be an IP address: '!isIP(self)'}}
      status: RouteStatus

  tcproutes:
    kind: TCPRoute
    description: Forwards the TCP connections of a listener.
    versions: [v1]
    columns: [*age]
    properties: {spec: StreamRoute, status: RouteStatus}

  udproutes:
    kind: UDPRoute
    description: Forwards the UDP datagrams of a listener. The built-in gateway does not implement this kind.
    versions: [v1]
    columns: [*age]
    properties: {spec: StreamRoute, status: RouteStatus}

  referencegrants:
    kind: ReferenceGrant
    description: Allows objects in other namespaces to refer to objects in this one.
    shortNames: [refgrant]
    versions: [v1beta1, v1]
    columns: [*age]
    properties:
      spec:
        required: [from, to]
        properties:
          from:
            minItems: 1
            maxItems: 16
            items: {required: [group, kind, namespace], properties: {group: Group, kind: Kind, namespace: Namespace}}
          to: {minItems: 1, maxItems: 16, items: {is: LocalRef, required: [group, kind]}}

  backendtlspolicies:
    kind: BackendTLSPolicy
    description: Makes Gateways connect to a Service with TLS, and says how its certificate is verified.
    shortNames: [btlspolicy]
    labels: {gateway.networking.k8s.io/policy: Direct}
    versions: [v1]
    columns: [*age]
    properties:
      spec:
        required: [targetRefs, validation]
        properties:
          options: Options
          targetRefs:
            minItems: 1
            maxItems: 16
            items: {is: LocalRef, properties: {sectionName: Domain}}
            checks:
              each reference to the same target requires a different sectionName: >-
                self.all(a, self.exists_one(b, a.name == b.name && a.kind == b.kind && a.group == b.group
                && (!has(a.sectionName) || !has(b.sectionName) || a.sectionName == b.sectionName)))
          validation:
            required: [hostname]
            checks:
              exactly one of caCertificateRefs and wellKnownCACertificates is required: >-
                has(self.wellKnownCACertificates) != (has(self.caCertificateRefs) && size(self.caCertificateRefs) != 0)
            properties:
              hostname: Domain
              caCertificateRefs: {maxItems: 8, items: LocalRef}
              wellKnownCACertificates:
                is: Name
                pattern: '^(System|([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9]))$'
              subjectAltNames:
                maxItems: 5
                items:
                  required: [type]
                  checks:
                    exactly the field that type names must be set: >-
                      has(self.hostname) != has(self.uri) && has(self.uri) == (self.type == 'URI')
                  properties:
                    type: {enum: [Hostname, URI]}
                    hostname: Host
                    uri: {is: Name, pattern: '^(([^:/?#]+):)(//([^/?#]*))([^?#]*)(\?([^#]*))?(#(.*))?'}
      status:
        required: [ancestors]
        properties:
          ancestors:
            maxItems: 16
            items:
              is: ControllerStatus
              required: [ancestorRef, conditions, controllerName]
              properties: {ancestorRef: ParentRef}
