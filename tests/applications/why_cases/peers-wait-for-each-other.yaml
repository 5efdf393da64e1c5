source: model-written
cause: Members need each other's names to become ready, but the headless Service publishes only ready pods.
first_line: ['publishNotReady|only.* ready pods|until.* ready']
target: statefulset/web
files:
  app.py: |
    import http.server, socket, time
    for peer in ("web-0.web", "web-1.web"):
        while True:
            try: socket.gethostbyname(peer); break
            except OSError as e: print(f"ERROR cannot resolve {peer}: {e}"); time.sleep(4)
    http.server.test(http.server.SimpleHTTPRequestHandler)
steps:
- |
  object v1 Service web 'clusterIP: None, selector: {app: web}, ports: [{port: 8000}]'
  object apps/v1 StatefulSet web "serviceName: web, replicas: 2, podManagementPolicy: Parallel, selector: {matchLabels: {app: web}},
    template: $(template web python:1 "command: [python3, app.py], $TCP_PROBE")"
condition: |
  logged web 'cannot resolve'
settle: 30
recheck: true
