source: model-written, without knowledge of the rules
cause: The template is next to the program instead of in templates/.
first_line: ['TemplateNotFound|home\.html|template.*(missing|not found)']
target: $URL/
files:
  app.py: |
    import flask
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/")
    def index() -> object:
        return flask.render_template("home.html")
  home.html: |
    <h1>Shop</h1>
steps:
- |
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'TemplateNotFound'
settle: 15
recheck: true
