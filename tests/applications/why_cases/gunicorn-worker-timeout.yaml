source: model-written
cause: Every request takes longer than gunicorn's worker timeout. Compare benoitc/gunicorn#1801.
first_line: ['timeout|timed out']
target: deployment/web
files:
  app.py: |
    import time
    def app(environ: object, start: object) -> None:
        time.sleep(15)
steps:
- |
  deploy web python:1 "$GUNICORN, $TCP_PROBE, args: [--timeout, '2']"
  serve web
condition: |
  answers '[05]00' "$(service_url)" && logged web 'WORKER TIMEOUT'
settle: 30
recheck: true
