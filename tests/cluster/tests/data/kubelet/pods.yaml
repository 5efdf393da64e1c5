# The specs of pods, by name, for many_machines/kubelet_answers.rs. A container gets the image web:1 unless it names one;
# `run` is a line for sh. It must write to one stream only: the order of two is not fixed.
runs:
  containers: [{name: a, run: "sleep 9999"}]
succeeds:
  restartPolicy: Never
  containers: [{name: a, run: "echo -n bye >/dev/termination-log"}]
fails:
  restartPolicy: Never
  containers: [{name: a, run: "echo last words; exit 3", terminationMessagePolicy: FallbackToLogsOnError}]
half-done:
  restartPolicy: OnFailure
  containers: [{name: a, run: "true"}, {name: b, run: "sleep 9999"}]
restarts-once:
  volumes: [{name: v, emptyDir: {}}]
  containers: [{name: a, run: "test -e /v/x && exec sleep 9999; echo >/v/x; exit 2", volumeMounts: [{name: v, mountPath: /v}]}]
no-program:
  restartPolicy: Never
  containers: [{name: a, command: [/none]}]
no-image:
  containers: [{name: a, image: "none:1"}]
bad-image-name:
  containers: [{name: a, image: "UPPER/Case::1"}]
initializes:
  initContainers: [{name: i, run: "true"}]
  containers: [{name: a, run: "sleep 9999"}]
init-fails:
  restartPolicy: Never
  initContainers: [{name: i, run: "exit 1"}, {name: j, run: "true"}]
  containers: [{name: a, run: "true"}]
init-waits:
  initContainers: [{name: i, run: "sleep 9999"}, {name: j, run: "true"}]
  containers: [{name: a, run: "true"}]
sidecar:
  restartPolicy: Never
  initContainers: [{name: s, restartPolicy: Always, run: "sleep 9999"}]
  containers: [{name: a, run: "true"}]
not-ready:
  containers: [{name: a, run: "sleep 9999", readinessProbe: {exec: {command: [sh, -c, "echo no; exit 1"]}, periodSeconds: 5, timeoutSeconds: 30}}]
port-closed:
  containers: [{name: a, run: "sleep 9999", readinessProbe: {tcpSocket: {port: 81}, periodSeconds: 5, timeoutSeconds: 30}}]
page-missing:
  containers:
  - name: a
    run: "httpd -f -h /www"
    lifecycle: {postStart: {exec: {command: [sh, -c, "until wget -q -O - localhost; do sleep 1; done"]}}}
    readinessProbe: {httpGet: {port: 80, path: /none}, periodSeconds: 5, timeoutSeconds: 30}
server-down:
  containers: [{name: a, run: "sleep 9999", ports: [{name: web, containerPort: 81}], readinessProbe: {httpGet: {port: web, path: "/a?b=c"}, timeoutSeconds: 30}}]
no-such-port:
  containers: [{name: a, run: "sleep 9999", livenessProbe: {httpGet: {port: web}, failureThreshold: 1}}]
no-probe-program:
  containers: [{name: a, run: "sleep 9999", livenessProbe: {exec: {command: [/none]}, failureThreshold: 1, timeoutSeconds: 30}}]
not-live:
  restartPolicy: Never
  containers: [{name: a, run: "sleep 9999", livenessProbe: {exec: {command: [sh, -c, "echo no; exit 1"]}, failureThreshold: 1, timeoutSeconds: 30}}]
not-started:
  containers: [{name: a, run: "sleep 9999", startupProbe: {exec: {command: [sh, -c, "echo no; exit 1"]}, failureThreshold: 9999, periodSeconds: 5, timeoutSeconds: 30}}]
gated:
  readinessGates: [{conditionType: example.com/gate}]
  containers: [{name: a, run: "sleep 9999"}]
hook-fails:
  restartPolicy: Never
  containers: [{name: a, run: "sleep 9999", lifecycle: {postStart: {exec: {command: [sh, -c, "echo oh; exit 4"]}}}}]
deadline:
  activeDeadlineSeconds: 20
  volumes: [{name: v, configMap: {name: none}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v}]}]
own-policy:
  containers:
  - {name: a, run: "sleep 9999", restartPolicy: Never, livenessProbe: {exec: {command: [sh, -c, "echo no; exit 1"]}, failureThreshold: 1, timeoutSeconds: 30}}
  - {name: b, run: "sleep 9999"}
no-config:
  containers: [{name: a, run: "true", envFrom: [{configMapRef: {name: none}}]}]
no-key:
  containers: [{name: a, run: "true", env: [{name: A, valueFrom: {configMapKeyRef: {name: kube-root-ca.crt, key: none}}}]}]
no-secret-volume:
  volumes: [{name: v, secret: {secretName: none}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v}]}]
no-host-path:
  volumes: [{name: v, hostPath: {path: /none, type: Directory}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v}]}]
as-root:
  securityContext: {runAsNonRoot: true}
  containers: [{name: a, run: "true"}]
too-large:
  containers: [{name: a, run: "true", resources: {requests: {cpu: 9999}}}]
wrong-node:
  nodeSelector: {a: b}
  containers: [{name: a, run: "true"}]
wrong-os:
  os: {name: windows}
  containers: [{name: a, run: "true"}]
forbidden-sysctl:
  securityContext: {sysctls: [{name: kernel.msgmax, value: "9999"}]}
  containers: [{name: a, run: "true"}]
surroundings:
  restartPolicy: Never
  hostname: h
  subdomain: s
  hostAliases: [{ip: 192.0.2.1, hostnames: [x, z]}]
  containers: [{name: a, run: "env | sort; cat /etc/hosts /etc/hostname; sort /etc/resolv.conf | sed 's/ cluster.local.*//'; hostname -f; id; pwd; umask; grep -E '^(Cap|Seccomp:|NoNew)' /proc/1/status; cut -d' ' -f2,4 /proc/mounts | cut -d, -f1 | grep -Ev '^/(proc|sys)/' | sort; ls -lLA /var/run/secrets/*/*/ | cut -c1-10; stat -c '%a %n' /etc/hosts /dev/termination-log /dev/shm; ls /dev"}]
restricted:
  restartPolicy: Never
  securityContext: {runAsUser: 7, runAsGroup: 8, fsGroup: 9, supplementalGroups: [10], seccompProfile: {type: RuntimeDefault}}
  volumes:
  - {name: e, emptyDir: {}}
  - {name: m, emptyDir: {medium: Memory, sizeLimit: 5Mi}}
  - {name: c, configMap: {name: kube-root-ca.crt, defaultMode: 0400}}
  - {name: d, downwardAPI: {items: [{path: x/cpu, resourceFieldRef: {containerName: a, resource: limits.cpu, divisor: 1m}}]}}
  containers:
  - name: a
    run: "id; grep -E '^(Cap|Seccomp:|NoNew)' /proc/1/status; stat -Lc '%a %u %g %n' /e /m /c/* /d/x/cpu /sub /var/run/secrets/*/*/*; cat /d/x/cpu; df /m; grep -E ' /(e|m|c|d|sub)? ' /proc/mounts | cut -d' ' -f2,4 | cut -d, -f1 | sort; echo $A $B"
    env: [{name: A, value: "$(B) $$(B)"}, {name: B, value: "$(A)!"}]
    resources: {limits: {cpu: 300m, memory: 50Mi}}
    securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}
    volumeMounts: [{name: e, mountPath: /e}, {name: m, mountPath: /m}, {name: c, mountPath: /c}, {name: d, mountPath: /d}, {name: e, mountPath: /sub, subPath: one/two}]
host-network:
  restartPolicy: Never
  hostNetwork: true
  dnsPolicy: ClusterFirstWithHostNet
  dnsConfig: {options: [{name: ndots, value: "2"}], searches: [example.com]}
  containers: [{name: a, run: "sort /etc/resolv.conf | sed 's/ cluster.local.* ex/ ex/'; head -n 1 /etc/hosts; hostname"}]
restart-rule:
  restartPolicy: Never
  volumes: [{name: v, emptyDir: {}}]
  containers:
  - name: a
    run: "test -e /v/x && exit 5; echo >/v/x; exit 42"
    restartPolicy: Never
    restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]
    volumeMounts: [{name: v, mountPath: /v}]
sidecar-not-started:
  initContainers: [{name: s, restartPolicy: Always, run: "sleep 9999", startupProbe: {tcpSocket: {port: 81}, failureThreshold: 9999, timeoutSeconds: 30}}]
  containers: [{name: a, run: "true"}]
init-without-image:
  initContainers: [{name: i, image: "none:1"}]
  containers: [{name: a, run: "true"}]
one-fails:
  restartPolicy: Never
  containers: [{name: a, run: "kill -9 $$$$; exit 255"}, {name: b, run: "true"}]
own-message-path:
  restartPolicy: Never
  securityContext: {runAsUser: 7}
  containers: [{name: a, run: "echo one >/tmp/m; echo two; exit 1", terminationMessagePath: /tmp/m, terminationMessagePolicy: FallbackToLogsOnError}]
no-secret-key:
  containers: [{name: a, run: "true", env: [{name: A, valueFrom: {secretKeyRef: {name: none, key: a}}}]}]
no-item:
  volumes: [{name: v, configMap: {name: kube-root-ca.crt, items: [{key: none, path: a}]}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v}]}]
no-sub-path-variable:
  volumes: [{name: v, emptyDir: {}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v, subPathExpr: $(NONE)}]}]
wrong-host-path-type:
  volumes: [{name: v, hostPath: {path: /run, type: File}}]
  containers: [{name: a, run: "true", volumeMounts: [{name: v, mountPath: /v}]}]
optional:
  restartPolicy: Never
  volumes: [{name: v, projected: {sources: [{secret: {name: none, optional: true}}, {downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}, mode: 0440}]}}]}}]
  containers:
  - name: a
    run: "ls /v; stat -Lc %a /v/name; cat /v/name; echo; echo ${A-unset} $B $C $D $E; pwd"
    workingDir: /new/folder
    env:
    - {name: A, valueFrom: {configMapKeyRef: {name: none, key: a, optional: true}}}
    - {name: B, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
    - {name: C, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Mi}}}
    - {name: D, valueFrom: {fieldRef: {fieldPath: "metadata.labels['none']"}}}
    - {name: E, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
    resources: {requests: {memory: 1500Ki}}
    volumeMounts: [{name: v, mountPath: /v}]
shared-processes:
  restartPolicy: Never
  shareProcessNamespace: true
  hostname: h
  subdomain: s
  setHostnameAsFQDN: true
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext: {sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "7"}]}
  containers: [{name: a, run: "hostname; echo $HOSTNAME; test $$$$ -gt 1 && echo shared; ls /var/run/secrets 2>&1; cat /proc/sys/net/ipv4/ip_unprivileged_port_start"}]
name-too-long:
  hostname: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  subdomain: s
  setHostnameAsFQDN: true
  containers: [{name: a, run: "true"}]
guaranteed:
  containers: [{name: a, run: "sleep 9999", resources: {limits: {cpu: 100m, memory: 40Mi}}}]
pod-resources:
  resources: {requests: {cpu: 100m, memory: 40Mi}, limits: {memory: 60Mi}}
  containers: [{name: a, run: "sleep 9999"}]
