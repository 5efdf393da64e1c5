- case: neither probes nor time end failed requests
  with: [app, served]
  age: 3000
  log: 'client - - "GET / HTTP/1.1" 500 0'
  then: 'client - - "GET /health HTTP/1.1" 200 0'
  verdict: failing
  says: / returned 500

- case: successful requests end them
  with: [app, served]
  log: 'client - - "GET / HTTP/1.1" 500 0'
  then: 'client - - "GET / HTTP/1.1" 200 0'
  verdict: working
  says: Nothing is wrong

- case: probes alone show nothing
  with: [app, served]
  then: 'client - - "GET /health HTTP/1.1" 200 0'
  verdict: unknown
  says: no successful request

- case: every second request fails
  with: [app]
  log: "pool is empty\nGET / 503 1.2 ms\nGET / 200 1.0 ms"
  verdict: failing
  says: pool is empty

- case: a migration was not run
  with: [app]
  log: |
    WARN traces dropped: connect ECONNREFUSED 127.0.0.1:4318
    [2026-01-05 11:59:40,130] ERROR in app: Exception on / [GET]
    Traceback (most recent call last):
      File "/usr/lib/python3/dist-packages/flask/app.py", line 1511, in wsgi_app
        response = self.full_dispatch_request()
                   ^^^^^^^^^^^^^^^^^^^^^^^^^^^^
    psycopg2.errors.UndefinedTable: relation "orders" does not exist
    LINE 1: select * from orders
                          ^
    10.88.0.1 - - [05/Jan/2026:11:59:40 +0000] "GET / HTTP/1.1" 500 265 "-" "curl/7.88.1"
  verdict: failing
  says: relation "orders" does not exist

- case: PostgreSQL has no connections left
  with: [app]
  log: |
    Traceback (most recent call last):
      File "/app/app.py", line 5, in index
    psycopg2.OperationalError: connection to server at "db" (10.96.98.136), port 5432 failed: FATAL:  sorry, too many clients already
  verdict: failing
  says: too many clients

- case: gunicorn's workers time out
  with: [app]
  log: |
    [2026-01-05 11:59:40 +0000] [1] [CRITICAL] WORKER TIMEOUT (pid:21)
    [2026-01-05 11:59:40 +0000] [21] [ERROR] Error handling request /
    Traceback (most recent call last):
      File "/app/app.py", line 3, in app
    SystemExit: 1
    10.88.0.1 - - [05/Jan/2026:11:59:40 +0000] "GET / HTTP/1.1" 500 0 "-" "-"
  verdict: failing
  says: WORKER TIMEOUT

- case: they are killed before they respond
  with: [app]
  log: |
    [2026-01-05 11:59:40 +0000] [1] [CRITICAL] WORKER TIMEOUT (pid:21)
    [2026-01-05 11:59:40 +0000] [1] [ERROR] Worker (pid:21) was sent SIGKILL! Perhaps out of memory?
    [2026-01-05 11:59:40 +0000] [22] [INFO] Booting worker with pid: 22
  verdict: failing
  says: WORKER TIMEOUT

- case: Node nests the cause, and has no access log
  with: [app, service]
  log: |
    TypeError: fetch failed
        at process.processTicksAndRejections (node:internal/process/task_queues:95:5) {
      [cause]: Error: connect ECONNREFUSED 10.96.0.12:8080
          at TCPConnectWrap.afterConnect [as oncomplete] (node:net:1611:16) {
        errno: -111,
      }
    }
  verdict: failing
  says: service/web has no port 8080

- case: the backend expects TLS
  with: [app, served]
  check: Closed
  objects:
    Pod/app: {spec: {containers: [{name: app, ports: [{name: https, containerPort: 8000}]}]}}
    Ingress/app: {spec: {defaultBackend: {service: {name: app, port: {number: 8000}}}}}
  why: Ingress/app
  verdict: failing
  says: expect TLS

- case: an optional collector is absent
  with: [app]
  log: "WARN traces dropped: connect ECONNREFUSED 127.0.0.1:4318"
  verdict: warning
  says: port 4318

- case: requests succeed despite errors
  with: [app]
  log: "ERROR cache: connect ECONNREFUSED 127.0.0.1:6379\nGET / 200 1.0 ms"
  verdict: warning
  says: port 6379

- case: a Service has a spare port
  with: [app, served]
  objects: {Service/app: {spec: {ports: [{name: http, port: 8000}, {name: https, port: 8443}]}}}
  why: Service/app
  verdict: warning
  says: behind port 8443

- case: a module is missing
  with: [app, crashing]
  logs:
    app/app: |
      [2026-01-05 11:59:40 +0000] [2] [ERROR] Exception in worker process
      Traceback (most recent call last):
        File "/app/app.py", line 1, in <module>
      ModuleNotFoundError: No module named 'dotenv'
      [2026-01-05 11:59:40 +0000] [1] [ERROR] Worker (pid:2) exited with code 3
      [2026-01-05 11:59:40 +0000] [1] [ERROR] Shutting down: Master
      [2026-01-05 11:59:40 +0000] [1] [ERROR] Reason: Worker failed to boot.
  verdict: failing
  says: No module named 'dotenv'

- case: Node reaches its heap limit
  with: [app, crashing]
  logs:
    app/app: |
      FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory
       3: 0xee85e7 v8::internal::V8::FatalProcessOutOfMemory(v8::internal::Isolate*) [node]
  objects: {Pod/app: {spec: {containers: [{name: app, env: [{name: NODE_OPTIONS, value: "--max-old-space-size=16"}]}]}}}
  verdict: failing
  says: its own heap limit, which is set by --max-old-space-size

- case: peers wait for each other's names
  with: [app, crashing]
  logs: {app/app: "ERROR cannot resolve app.peers: [Errno -3] Temporary failure in name resolution"}
  objects:
    Pod/app: {spec: {subdomain: peers}}
    Service/peers: {spec: {clusterIP: None, selector: {app: app}}}
  verdict: failing
  says: publishNotReadyAddresses

- case: another process holds the lock
  with: [app, crashing]
  logs: {app/app: "Traceback (most recent call last):\n  File \"app.py\", line 3\nsqlite3.OperationalError: database is locked"}
  verdict: failing
  says: database is locked

- case: args replace the image's command
  with: [app, crashing]
  objects:
    Pod/app:
      spec: {containers: [{name: app, args: ["--bind", "0.0.0.0"]}]}
      status: {containerStatuses: [{name: app, state: {waiting: {reason: RunContainerError, message: executable file not found}}}]}
  verdict: failing
  says: "--bind"

- case: a probe's timeout is too short
  with: [app, served]
  objects:
    Pod/app: {status: {conditions: [], containerStatuses: [{name: app, state: {running: {startedAt: "2026-01-05T10:00:00Z"}}}]}}
    Event/slow: {about: Pod/app, reason: Unhealthy, message: "Readiness probe failed: timed out"}
  verdict: failing
  says: timed out after 1 s

- case: an imported image is always pulled
  with: [node, app, crashing]
  objects:
    Node/n1: {status: {images: [{names: ["docker.io/library/app:latest"]}]}}
    Pod/app:
      spec: {containers: [{name: app, image: app, imagePullPolicy: Always}]}
      status: {containerStatuses: [{name: app, state: {waiting: {reason: ErrImagePull, message: manifest unknown}}}]}
  verdict: failing
  says: n1 has the image "app", but imagePullPolicy is Always

- case: a namespace contains a broken Ingress
  objects:
    Namespace/shop: {status: {phase: Active}}
    Ingress/app: {spec: {defaultBackend: {service: {name: typo, port: {number: 80}}}}}
  why: Namespace/shop
  verdict: failing
  says: service/typo, which does not exist

- case: no other change is offered for a deleted claim
  with: [app]
  objects:
    Pod/app:
      spec: {volumes: [{name: config, configMap: {name: app}}, {name: data, persistentVolumeClaim: {claimName: data}}]}
    PersistentVolumeClaim/data:
      metadata: {deletionTimestamp: "2026-01-05T11:58:00Z", finalizers: [kubernetes.io/pvc-protection]}
  history: [{revision: 5, of: ConfigMap/app, before: {data: {app.conf: a}}, after: {data: {app.conf: b}}}]
  verdict: failing
  says: marked for deletion

- case: every visit is rejected
  with: [app]
  log: |
    Invalid HTTP_HOST header: 'shop.test'. You may need to add 'shop.test' to ALLOWED_HOSTS.
    client - - "GET / HTTP/1.1" 400 0 "-" "curl/8"
  verdict: failing
  says: ALLOWED_HOSTS

- case: an API has no page at the checked path
  with: [app]
  log: 'client - - "GET /orders HTTP/1.1" 200 0 "-" "curl/8"'
  then: 'client - - "GET / HTTP/1.1" 404 0 "-" "forestay-check"'
  verdict: working
  says: Nothing is wrong

- case: a client follows a redirect loop
  with: [app]
  then: 'client - - "GET / HTTP/1.1" 301 0 "-" "curl/8"'
  verdict: warning
  says: redirect loop
