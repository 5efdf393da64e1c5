source: model-written, without knowledge of the rules
cause: Every request leaks an open file, until the process reaches its limit.
first_line: ['EMFILE|open files|descriptor']
target: service/web
files:
  app.py: |
    import flask, os
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/")
    def index() -> object:
        os.write(os.open("/data/visits", os.O_WRONLY | os.O_CREAT | os.O_APPEND), b"visit\n")
        return "ok"
  start.sh: |
    ulimit -n 64
    exec gunicorn -b 0.0.0.0:8000 app:app
steps:
- |
  deploy web python:1 "command: [sh, start.sh], $HTTP_PROBE"
  publish
condition: |
  curl -sk "$URL/?page=[1-30]" >/dev/null
  answers 500 $URL/ && logged web 'open files'
settle: 15
recheck: true
