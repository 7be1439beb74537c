# Runs the tests on a Muster cluster. Save this file as .github/workflows/cluster.yml.
name: Cluster tests
on:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  test:
    # The runner must reach the cluster, and have `muster` on its PATH.
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v4
      - name: Run the tests
        env:
          MUSTER_SERVER: ${{ vars.MUSTER_SERVER }}
          MUSTER_API_KEY: ${{ secrets.MUSTER_API_KEY }}
        run: |
          git archive --output source.tar HEAD
          exec muster run --no-stdin --name "github-$GITHUB_RUN_ID" --timeout 30m \
            --input source.tar --output report.txt -- sh -c 'tar -xf source.tar && ./test.sh > report.txt'
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: report
          path: report.txt
