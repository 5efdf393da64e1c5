name: Bug report
description: Something fails, or behaves differently from Kubernetes
body:
  - type: markdown
    attributes:
      value: Report vulnerabilities privately, as SECURITY.md describes. Remove keys, tokens and Secrets from what you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If Kubernetes behaves differently, include its version and result.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: The commands and manifests.
    validations:
      required: true
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: The output of `stay version`, the distribution, architecture, container runtime and installation method.
    validations:
      required: true
  - type: textarea
    id: diagnostics
    attributes:
      label: Diagnostics
      description: The output of `stay doctor`, or of `forestay check` if the cluster does not start, and relevant logs.
