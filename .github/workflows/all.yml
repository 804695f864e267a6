name: All tests

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init # the tests create network, mount and PID namespaces
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility checks build the previous release
      - uses: ./.github/actions/setup
      - run: .ci/run all
