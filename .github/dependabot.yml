version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
        # These define what is stored and replicated, so each gets its own pull request.
        exclude-patterns: [openraft, rocksdb, librocksdb-sys]

  - package-ecosystem: npm
    directories: [/clients/typescript, /services/console/libraries, /tests/clients/node, /tests/clients/console, /tests/lint]
    schedule:
      interval: monthly
    groups:
      compatible:
        update-types: [minor, patch]

  - package-ecosystem: pip
    directories: [/clients/python, /tests/clients/python, /tests/lint]
    schedule:
      interval: monthly
    groups:
      compatible:
        update-types: [minor, patch]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
