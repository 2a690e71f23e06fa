name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # The scenarios install Debian's packages, and real nodes need namespaces, mounts and cgroups of their own.
      image: golang:1.26-bookworm
      options: --privileged --cgroupns=host --init
      volumes:
        # The lab's state is not on the container's overlayfs, because containerd cannot put another one on top.
        - /var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade scenario builds earlier commits
          persist-credentials: false
      - id: lab
        uses: ./.github/actions/lab
      - run: .ci/run
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.lab.outputs.key != '' }} # also after a failure, so that the next run is not cold
        with:
          path: ${{ steps.lab.outputs.paths }}
          key: ${{ steps.lab.outputs.key }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs
          path: bin/test-logs

  kind-quickstart:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: helm/kind-action@v1
        with:
          install_only: true
      - run: .ci/kind-quickstart
      - if: failure()
        run: for cluster in home cloud; do kind export logs --name "$cluster" "kind-logs/$cluster"; done
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: kind-logs
          path: kind-logs
