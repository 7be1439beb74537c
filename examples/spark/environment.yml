dependencies:
  - python=3.11
  - pyspark
  - openjdk=21
