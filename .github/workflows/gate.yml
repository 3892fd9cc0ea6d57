# Runs `.ci/run` for each pull request. See docs/development/testing.md.
name: Gate

on:
  pull_request:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    container:
      # The gate installs Debian's packages.
      image: rust:1.100-bookworm
      # Tests kill processes, whose orphans must be reaped.
      options: --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Run the gate
        run: |
          git config --global --add safe.directory '*'
          rustup component add clippy rustfmt
          .ci/run
