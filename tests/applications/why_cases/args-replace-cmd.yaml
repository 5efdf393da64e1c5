source: model-written
cause: The image has a CMD and no ENTRYPOINT, so args replaces the program instead of extending it.
first_line: ['args|--bind']
target: deployment/web
files: {}
steps:
- |
  deploy web python:1 'args: [--bind, 0.0.0.0]'
condition: |
  restarted 2 || events | grep 'not found'
settle: 30
recheck: true
