# Runs the tests on a Muster cluster. Save this file as .gitlab-ci.yml.
# Define MUSTER_SERVER, and MUSTER_API_KEY as a masked and protected variable, in the CI/CD settings.
cluster-tests:
  # The runner must reach the cluster, and have `muster` on its PATH.
  tags: [muster]
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - git archive --output source.tar HEAD
    - >-
      muster run --no-stdin --name "gitlab-$CI_JOB_ID" --timeout 30m
      --input source.tar --output report.txt -- sh -c 'tar -xf source.tar && ./test.sh > report.txt'
  artifacts:
    when: always
    paths: [report.txt]
