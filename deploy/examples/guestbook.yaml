# A guestbook: three web servers show its page, and one pod keeps what people write.
#
#   stay apply -f guestbook.yaml
#   stay ui          # Services, guestbook, "Open in the browser"
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook
data:
  # The page. It asks the Service guestbook-entries for what people have written.
  page: |
    #!/bin/sh
    entries=http://guestbook-entries/cgi-bin/entries
    echo "A visit from $REMOTE_ADDR" >&2
    if [ -n "$QUERY_STRING" ]; then
        wget -q -O /dev/null "$entries?$QUERY_STRING"
        printf 'Status: 303 See Other\r\nLocation: /cgi-bin/page\r\n\r\n'
        exit
    fi
    printf 'Content-Type: text/html; charset=utf-8\r\n\r\n'
    cat <<PAGE
    <!doctype html>
    <title>Guestbook</title>
    <style>body { font: 1.1rem system-ui; max-width: 40rem; margin: 3rem auto; padding: 0 1rem }</style>
    <h1>Guestbook</h1>
    <form><input name="text" placeholder="Write something" autofocus required> <button>Sign</button></form>
    <ul>$(wget -q -O - "$entries")</ul>
    <p><small>This page is from the pod $HOSTNAME.</small></p>
    PAGE
  # Adds the text of a request, and answers with all.
  entries: |
    #!/bin/sh
    printf 'Content-Type: text/html; charset=utf-8\r\n\r\n'
    text=$(httpd -d "$(echo "${QUERY_STRING#text=}" | tr + ' ')")
    if [ -n "$text" ]; then
        echo "A new entry" >&2
        echo "<li>$(printf %s "$text" | sed 's/&/\&amp;/g; s/</\&lt;/g')</li>" >>/data/entries
    fi
    cat /data/entries 2>/dev/null
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook-entries
spec:
  selector:
    matchLabels: {app: guestbook-entries}
  template:
    metadata:
      labels: {app: guestbook-entries}
    spec:
      containers:
        - name: entries
          image: busybox:1.37
          command: [httpd, -f, -p, "8080", -h, /www]
          ports: [{containerPort: 8080}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
          volumeMounts:
            - {name: scripts, mountPath: /www/cgi-bin}
            - {name: data, mountPath: /data}
      volumes:
        - name: scripts
          configMap: {name: guestbook, defaultMode: 0755, items: [{key: entries, path: entries}]}
        # Lost with the pod: a PersistentVolumeClaim would keep it.
        - name: data
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook-entries
spec:
  selector: {app: guestbook-entries}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook
spec:
  replicas: 3
  selector:
    matchLabels: {app: guestbook}
  template:
    metadata:
      labels: {app: guestbook}
    spec:
      containers:
        - name: page
          image: busybox:1.37
          # The first address leads to the page.
          command: [sh, -c, 'mkdir -p /www && ln -s /scripts /www/cgi-bin && echo "<meta http-equiv=refresh content=0;url=/cgi-bin/page>" >/www/index.html && exec httpd -f -p 8080 -h /www']
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
      volumes:
        - name: scripts
          configMap: {name: guestbook, defaultMode: 0755, items: [{key: page, path: page}]}
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook
spec:
  selector: {app: guestbook}
  ports: [{name: http, port: 80, targetPort: 8080}]
