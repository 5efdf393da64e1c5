source: model-written, without knowledge of the rules
cause: The init container's migration adds a unique index to a column with duplicates.
first_line: ['unique|duplicate']
target: deployment/web
files:
  002.sql: |
    create unique index on users (email);
steps:
- |
  database
  sql "create table users (email text); insert into users values ('a@example.com'), ('a@example.com')"
  deploy web nginx:1 'ports: [{containerPort: 80}]' "initContainers: [{name: migrate, image: 'postgres:1',
    command: [psql, -h, db, -U, postgres, -v, ON_ERROR_STOP=1, -f, /app/002.sql], volumeMounts: [{name: app, mountPath: /app}]}]"
condition: |
  restarted 2 && logs | grep duplicated
settle: 15
recheck: true
