dependencies:
  - python=3.11
  - ray-core>=2.52
