# These jobs have never run. On Linux, the stages "platforms" and "windows" of .ci/run approximate
# them. When a job has passed, update the supported platforms in README.md.
name: Platforms

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: macOS, runner: macos-latest }
          - { name: Windows, runner: windows-latest }
          - { name: Linux on arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/go
      - run: go vet ./...
      - run: go test ./...
      - run: go run ./examples/quickstart
