source: model-written, without knowledge of the rules
cause: A worker retries a message that is not JSON forever, so the queue is never drained.
first_line: ['JSONDecode|Expecting property|(invalid|malformed|pars).*JSON']
target: deployment/worker
files:
  app.py: |
    import json, logging, pathlib, time
    logging.basicConfig(level=logging.INFO)
    while True:
        logging.info("Polling the queue")
        try:
            for message in sorted(pathlib.Path("/data").iterdir()):
                logging.info("Sent %s", json.loads(message.read_text()))
                message.unlink()
        except Exception:
            logging.exception("Task failed, will retry")
        time.sleep(2)
steps:
- |
  deploy worker python:1 'command: [python3, app.py]'
- until: ready
- |
  kubectl exec deployment/worker -- sh -c 'echo "{id: 1}" >/data/1; echo "{}" >/data/2'
condition: |
  kubectl exec deployment/worker -- test -e /data/2 && logged worker JSONDecodeError
settle: 15
recheck: true
