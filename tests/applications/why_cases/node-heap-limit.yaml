source: model-written
cause: Node's own heap limit is far below the container's memory limit.
first_line: ['heap (limit|out of)|max-old-space']
target: deployment/web
files:
  app.js: |
    const rows = []; for (let i = 0; i < 2e6; i++) rows.push({id: i, name: "row " + i})
steps:
- |
  deploy web node:1 "$NODE, env: [{name: NODE_OPTIONS, value: --max-old-space-size=16}], resources: {limits: {memory: 256Mi}}"
condition: |
  restarted 2 && logged web 'heap out of memory'
settle: 30
recheck: true
