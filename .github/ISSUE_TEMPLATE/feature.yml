name: Feature request
description: Something that Forestay should support
body:
  - type: markdown
    attributes:
      value: docs/reference/features.md lists what works and what is known to be missing.
  - type: textarea
    id: goal
    attributes:
      label: What are you trying to do?
      description: Include your current workaround, if you have one.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: Proposal
      description: If Kubernetes or another distribution has this feature, link to its documentation.
