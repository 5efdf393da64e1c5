source: model-written, without knowledge of the rules
# An API has no page at /, and a crawler asks for pages that do not exist.
healthy: true
target: ''
files:
  app.py: |
    import flask
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/v1/items")
    def index() -> object:
        return {"items": []}
steps:
- |
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
condition: |
  answers 404 $URL/ && answers 404 $URL/sitemap.xml && answers 200 $URL/v1/items
settle: 15
recheck: true
