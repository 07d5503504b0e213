name: tests

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      time:
        description: How long to hunt, 4h at most
        default: 20m

permissions:
  contents: read

jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # Tests mount small file systems and make namespaces. --init reaps the servers that they kill.
      options: --init --privileged
    steps:
      - name: Install git, since earlier releases are built from the history
        run: |
          apt-get update -qq && apt-get install -y -qq git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - name: Install micromamba, by which make gets GCC 16
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: bash .ci/run

  hunt:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: debian:12
      options: --init --privileged
    steps:
      - name: Install git and make
        run: |
          apt-get update -qq && apt-get install -y -qq git ca-certificates make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - name: Install micromamba, by which make gets GCC 16
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make hunt TIME="$HUNT_TIME"
        env:
          HUNT_TIME: ${{ inputs.time || '2h' }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: hunt-${{ github.sha }}
          path: |
            build/hunt
            build/fuzz/crashes
