# The form for feature requests.
name: Feature request
description: Propose a new feature or a change.
labels: [enhancement]
body:
  - type: textarea
    attributes:
      label: Use case
      description: Describe your goal, your machines and your current workaround.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Proposal
      description: Show the command or setting that you would like to use.
