# One pod that prints what it sees and exits. Its fields have empty, zero, duplicate and unnormalized values.
observe: [logs]
parts:
- &mode {$maybe: {$one: [0, 0400, 0440, 0644, 0777]}}
- &path {$one: [a, ./a, a/b, a//b, a/./b, ./a/b/, .hidden, a..b, with space]}
- &items {$often: [{key: a, path: *path, mode: *mode}, {$maybe: {key: {$one: [a, empty]}, path: {$one: [c, ./c, d/e]}}}, {$rarely: {key: absent, path: f}}]}
- &fields
  $some:
  - {path: labels, fieldRef: {fieldPath: metadata.labels}, mode: *mode}
  - {path: ./annotations, fieldRef: {fieldPath: metadata.annotations}}
  - {path: m//name, fieldRef: {fieldPath: {$one: [metadata.name, metadata.uid, "metadata.labels['absent']", "metadata.annotations['text']"]}}}
  - {path: limit_cpu, resourceFieldRef: {containerName: main, resource: limits.cpu, divisor: 1m}}
  - {path: limit_memory, resourceFieldRef: {containerName: main, resource: limits.memory}}
  - {path: request, resourceFieldRef: {containerName: main, resource: requests.memory, divisor: {$one: ["0", 1k, 1Mi]}}}
- &bool {$maybe: {$one: [true, false]}}
- &id {$maybe: {$one: [0, 1234, 4321]}}
- &text {$one: ["", " ", $(A), $$(A), $(B)$(A), $(ABSENT), $(), $(A, $$$(A), "a\nb", é=ü, $(a), $(KUBERNETES_SERVICE_PORT), $(HOSTNAME)]}
- &seccomp {$seldom: {type: {$one: [RuntimeDefault, Unconfined]}}}
first:
- quiet: 1
  create:
  - {kind: ConfigMap, metadata: {name: config}, data: {a: one, empty: "", 1st: digit, dotted.key: $(A), A: config}, binaryData: {binary: AQI=}}
  - {kind: ConfigMap, metadata: {name: empty}}
  - {kind: Secret, metadata: {name: secret}, stringData: {a: "two\n", empty: "", B: secret}}
  - $seldom:
      kind: Service
      metadata: {name: {$one: [my-db, kubernetes]}}
      spec: {clusterIP: {$maybe: None}, ports: [{name: sql-main, port: 5432}, {$maybe: {name: dns, port: 53, protocol: UDP}}]}
- quiet: 3
  create:
  - kind: Pod
    metadata:
      name: {$one: [main, main, dotted.name, a-name-that-is-longer-than-a-host-name-may-be-and-is-cut-at-an-inner-dash]}
      labels: {$often: {b: "", a: x, example.com/c: z}}
      annotations: {$often: {text: {$one: ["", "a\nb", 'q"\', "\e\t\x7f", "é\u200b\u00a0"]}}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: *bool
      enableServiceLinks: *bool
      imagePullSecrets: {$maybe: {$some: [{name: ""}, {}, {name: absent}, {name: secret}, {name: secret}]}}
      terminationGracePeriodSeconds: {$maybe: 0}
      hostAliases: {$maybe: {$some: [{ip: 192.0.2.7, hostnames: [a, b, a]}, {ip: 192.0.2.7, hostnames: [c]}, {ip: "2001:db8::1", hostnames: [a]}, {ip: 192.0.2.8}]}}
      hostname: {$maybe: {$one: ["", other]}}
      subdomain: {$maybe: {$one: ["", group]}}
      setHostnameAsFQDN: *bool
      readinessGates: {$seldom: [{conditionType: example.com/gate}, {conditionType: example.com/gate}]}
      dnsPolicy: {$maybe: {$one: ["", Default, ClusterFirstWithHostNet]}}
      dnsConfig:
        $maybe:
          nameservers: {$often: {$some: [192.0.2.53, {$one: [192.0.2.53, 10.96.0.10, 192.0.2.55]}, 192.0.2.54]}}
          searches: {$often: {$some: [a.test, a.test, b.test., cluster.local, ., _c.test]}}
          options: {$often: {$some: [{name: ndots, value: "0"}, {name: ndots}, {name: edns0, value: ""}, {name: timeout, value: "1"}, {name: timeout, value: "2"}]}}
      securityContext:
        runAsUser: *id
        fsGroup: *id
        fsGroupChangePolicy: {$seldom: OnRootMismatch}
        supplementalGroups: {$maybe: {$some: [0, 7, 7, 1234]}}
        seccompProfile: *seccomp
        sysctls: {$seldom: {$some: [{name: kernel/shm_rmid_forced, value: "1"}, {name: net.ipv4.ip_local_port_range, value: "2048  9999"}]}}
      $merge:
      - $seldom: {dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.53, 192.0.2.53]}}
      - $seldom: {hostNetwork: true, hostIPC: *bool, securityContext: {}}
      - $seldom: {$one: [{hostPID: true}, {shareProcessNamespace: true}]}
      volumes:
      - name: files
        $merge:
        - $one:
          - configMap: {name: config, items: *items, defaultMode: *mode, optional: *bool}
          - secret: {secretName: secret, items: *items, defaultMode: *mode, optional: *bool}
          - configMap: {name: {$one: [absent, empty]}, items: *items, optional: true}
          - downwardAPI: {items: *fields, defaultMode: *mode}
          - projected:
              defaultMode: *mode
              sources:
                $some:
                - configMap: {name: config}
                - secret: {name: secret}
                - secret: {name: absent, optional: true}
                - downwardAPI: {items: *fields}
                - serviceAccountToken: {path: {$one: [token, ./t//token]}, audience: {$maybe: ""}}
                - {}
      - {name: scratch, emptyDir: {$often: {medium: {$one: ["", Memory]}, sizeLimit: {$maybe: {$one: ["0", 1Mi]}}}}}
      - {name: host, hostPath: {path: {$one: [/run/host, /run//host/, /run/./host]}, type: {$maybe: {$one: ["", Directory, DirectoryOrCreate]}}}}
      - {name: config, configMap: {name: config}}
      - $seldom: {name: unused, secret: {secretName: absent}}
      initContainers:
        $seldom: [{name: init, image: "probe:plain", command: [sh, -c, "echo init >/s/init"], volumeMounts: [{name: scratch, mountPath: /s}]}]
      containers:
      - name: main
        image: {$one: ["probe:plain", "library/probe:plain", "docker.io/probe:plain", "probe:named", "probe:numeric"]}
        $merge: [{$rarely: {image: {$one: ["Probe:plain", "probe:absent"]}, imagePullPolicy: Never}}]
        command: {$maybe: {$one: [[], [report], [/bin//report, *text]]}}
        args: {$often: {$one: [[], [*text], [*text, *text]]}}
        workingDir: {$maybe: {$one: ["", /, /tmp/, //new/./directory]}}
        stdin: {$seldom: true}
        terminationMessagePath: {$maybe: {$one: ["", /tmp/message, /tmp//message]}}
        envFrom:
          $maybe:
            $some:
            - {configMapRef: {name: config}, prefix: {$maybe: {$one: ["", P_, 1-]}}}
            - {secretRef: {name: secret}}
            - {configMapRef: {name: empty}}
            - {secretRef: {name: absent, optional: true}}
        env:
          $some:
          - {name: A, value: first}
          - {name: A, value: *text}
          - {name: B, value: *text}
          - {name: {$one: [HOME, HOSTNAME, KUBERNETES_SERVICE_HOST, with space, 1.a]}, value: *text}
          - {name: CODE, value: {$one: ["0", "3", "137"]}}
          - {name: MESSAGE, value: done}
          - {name: A, valueFrom: {configMapKeyRef: {name: {$one: [config, config, absent]}, key: {$one: [a, empty, binary, absent]}, optional: true}}}
          - {name: B, valueFrom: {secretKeyRef: {name: secret, key: {$one: [a, empty]}}}}
          - $seldom: {name: C, valueFrom: {configMapKeyRef: {name: config, key: {$one: [absent, binary]}}}}
          - name: FIELD
            valueFrom:
              fieldRef:
                fieldPath: {$one: [spec.host, spec.nodeName, spec.serviceAccountName, status.hostIPs, status.podIP, status.podIPs, "metadata.annotations['text']"]}
          - {name: LIMIT_CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
          - {name: LIMIT_MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory, containerName: {$one: ["", main]}}}}
          - {name: LIMIT_EPHEMERAL, valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage}}}
          - {name: REQUEST, valueFrom: {resourceFieldRef: {resource: {$one: [requests.cpu, requests.memory]}, divisor: {$one: ["0", "1"]}}}}
        resources:
          $often:
            $one:
            - {requests: {cpu: {$one: ["0", 1m, "0.0101"]}, memory: {$maybe: {$one: ["0", "2e7"]}}}, limits: {$often: {cpu: 750m, memory: {$maybe: "67108865"}}}}
            - {limits: {cpu: {$often: "0"}, memory: {$one: ["0", 0.0625Gi]}, ephemeral-storage: {$maybe: 1Gi}}}
        securityContext:
          $often:
            runAsUser: *id
            runAsNonRoot: {$seldom: {$one: [true, false]}}
            readOnlyRootFilesystem: *bool
            allowPrivilegeEscalation: *bool
            seccompProfile: *seccomp
            capabilities:
              $maybe:
                add: {$often: {$some: [NET_ADMIN, NET_ADMIN, sys_time, CHOWN]}}
                drop: {$often: {$some: [{$one: [ALL, all, MKNOD]}, CHOWN, net_raw]}}
            $merge: [{$maybe: {runAsGroup: {$one: [0, 88]}}}]
        volumeMounts:
        - {name: files, mountPath: {$one: [/data/files, /data//files/, data/files, /data/x/../files]}, readOnly: *bool}
        - $often: {name: scratch, mountPath: /data/scratch, readOnly: *bool, subPath: {$maybe: {$one: ["", ., a, ./a//b/]}}}
        - $seldom: {name: scratch, mountPath: /data/expanded, subPathExpr: {$one: [x$(KUBERNETES_SERVICE_PORT), plain, $$(A), $(ABSENT)]}}
        - $maybe: {name: host, mountPath: /data/host, readOnly: true, subPath: {$one: [a, a/b, absolute, relative/b]}, mountPropagation: {$maybe: None}}
        - $maybe: {name: config, mountPath: {$one: [/data/one, /data/one, /etc/hosts, /etc/resolv.conf]}, subPath: {$one: [a, ./a]}}
