name: search

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: rust:1.100-bookworm
      # The tests boot systemd, whose overlay file systems need a /tmp that isn't one itself.
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v6
        with:
          node-version-file: .node-version
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends python3-pip
      - run: cargo verify --search 2h
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failed-rounds
          path: target/search
