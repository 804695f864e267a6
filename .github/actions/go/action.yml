name: Set up Go
description: Installs the latest patch release of the Go version in go.mod.
runs:
  using: composite
  steps:
    # With go-version-file, setup-go would install exactly the minimum version, such as 1.27.0.
    - id: go
      run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1.x/p' go.mod >> "$GITHUB_OUTPUT"
      shell: bash
    - uses: actions/setup-go@v6
      with:
        go-version: ${{ steps.go.outputs.version }}
        check-latest: true
