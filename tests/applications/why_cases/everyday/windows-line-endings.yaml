source: model-written, without knowledge of the rules
cause: The start script has Windows line endings.
first_line: ['CRLF|line.ending|carriage|\\r|\^M|interpreter|shebang|#!']
target: deployment/web
files:
  start.sh: "#!/bin/sh\r\nexec httpd -f -p 8000\r\n"
steps:
- |
  deploy web busybox:1 'command: [/app/start.sh]'
condition: |
  ! ready && { state; events; logs; } | grep -iE 'no such file|not found|interpreter'
settle: 15
recheck: true
