name: Explore

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  explore:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        part: [simulations, replay, fuzz, race, processes, repeat, soak]
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init # the tests create network, mount and PID namespaces
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the mixed-version tests build the previous release
      - uses: ./.github/actions/setup
      - if: matrix.part == 'processes'
        run: .ci/run install
      - run: .ci/explore ${{ matrix.part }}
