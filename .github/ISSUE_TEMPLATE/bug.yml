# The form for bug reports.
name: Bug report
description: Report incorrect behaviour. For vulnerabilities, follow SECURITY.md instead.
labels: [bug]
body:
  - type: textarea
    attributes:
      label: Problem
      description: Describe the expected and the actual behaviour, and include the complete error message.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Steps to reproduce
    validations:
      required: true
  - type: textarea
    attributes:
      label: Environment
      description: Paste the output of `muster version` and `muster doctor`. Remove join codes and API keys.
      render: text
    validations:
      required: true
