name: Prepare the lab
description: Installs micromamba, and restores the caches of Go and of the lab.
outputs:
  paths:
    description: The cached directories, for actions/cache/save.
    value: ${{ steps.cache.outputs.paths }}
  key:
    description: The key to save them under. Empty if it already exists.
    value: ${{ steps.restore.outputs.cache-hit != 'true' && steps.restore.outputs.cache-primary-key || '' }}
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - id: cache
      shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        {
          echo "go=$(go env GOVERSION)"
          printf '%s\n' 'paths<<END' "$HOME/.cache/spillway-lab" "$(go env GOCACHE)" "$(go env GOMODCACHE)" END
        } >>"$GITHUB_OUTPUT"
    - id: restore
      uses: actions/cache/restore@v4
      with:
        path: ${{ steps.cache.outputs.paths }}
        key: lab-${{ steps.cache.outputs.go }}-${{ github.job }}-${{ hashFiles('**/go.sum', 'e2e/lab/modules.go', 'e2e/lab/buildgroups.go', 'e2e/lab/released.go') }}
        restore-keys: lab-${{ steps.cache.outputs.go }}-
