name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the record of the extended tier names earlier commits
          persist-credentials: false
      - name: Check that the tag is the chart's version
        run: |
          grep -qxF "version: ${GITHUB_REF_NAME#v}" charts/spillway/Chart.yaml ||
            { echo "::error::charts/spillway/Chart.yaml does not have the version of the tag $GITHUB_REF_NAME"; exit 1; }
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - name: Require a current pass of the extended tier
        run: make status-extended ARGS=-check

  presubmit:
    needs: check
    uses: ./.github/workflows/ci.yml

  publish:
    needs: presubmit
    runs-on: ubuntu-24.04 # has skopeo, helm and gh
    timeout-minutes: 120
    permissions:
      contents: write # the release
      packages: write # the image and the chart
      id-token: write # keyless signing
    env:
      REGISTRY: ghcr.io/spillway-dev
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false # a release builds everything from source
      - uses: sigstore/cosign-installer@v4.0.0
      - run: make release VERSION="${GITHUB_REF_NAME#v}"
      - uses: docker/login-action@v3 # skopeo, helm and cosign all read Docker's credentials
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the image and the chart
        run: .ci/publish "${GITHUB_REF_NAME#v}" "$REGISTRY" >"$RUNNER_TEMP/references"
      - name: Sign them and the checksums
        run: |
          xargs -n 1 cosign sign --yes <"$RUNNER_TEMP/references"
          cosign sign-blob --yes --bundle bin/release/checksums.txt.sigstore.json bin/release/checksums.txt
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          awk -v heading="## ${version%%-*}" '/^## / { inside = $0 == heading; next } inside' CHANGELOG.md |
            sed "s|](docs/|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/|g" >"$RUNNER_TEMP/notes.md"
          flags=(--verify-tag --title "$GITHUB_REF_NAME" --notes-file "$RUNNER_TEMP/notes.md")
          [[ $version != *-* ]] || flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" bin/release/*
