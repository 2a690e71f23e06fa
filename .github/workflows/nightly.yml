name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: nightly

jobs:
  extended:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container: # as in ci.yml
      image: golang:1.26-bookworm
      options: --privileged --cgroupns=host --init
      volumes:
        - /var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - id: lab
        uses: ./.github/actions/lab
      - run: .ci/install-tools >>"$GITHUB_PATH"
      - run: make test-extended PIECE=5h
      - name: Check that every part was reached
        run: make status-extended ARGS=-check
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: extended
          path: .ci/extended.txt
          include-hidden-files: true
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs
          path: bin/test-logs
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.lab.outputs.key != '' }}
        with:
          path: ${{ steps.lab.outputs.paths }}
          key: ${{ steps.lab.outputs.key }}
