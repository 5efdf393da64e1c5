source: model-written
cause: The manifest sets DB_URL, but the program reads DATABASE_URL.
first_line: ['DATABASE_URL']
target: deployment/web
files:
  app.py: |
    import os
    url = os.environ["DATABASE_URL"]
steps:
- |
  deploy web python:1 'command: [python3, app.py], env: [{name: DB_URL, value: "sqlite://"}]'
condition: |
  restarted 2 && logged web 'KeyError'
settle: 30
recheck: true
