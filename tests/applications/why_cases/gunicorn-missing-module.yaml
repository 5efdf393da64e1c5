source: model-written
cause: A dependency is missing from requirements.txt. Compare benoitc/gunicorn#2103.
first_line: ['No module named|dotenv']
target: deployment/web
files:
  app.py: |
    import dotenv
steps:
- |
  deploy web python:1 "$GUNICORN, $TCP_PROBE"
condition: |
  restarted 2 && logged web 'No module named'
settle: 30
recheck: true
