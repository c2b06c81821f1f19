name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  debian:
    strategy:
      fail-fast: false
      matrix:
        version: [12, 13]
    runs-on: ubuntu-latest
    container:
      image: debian:${{ matrix.version }}
      # The tests mount disks, create namespaces, and need an init that reaps orphans.
      options: --privileged --init
    env:
      CCACHE_DIR: /var/cache/ccache
      # For .ci/changed. A first or forced push has no usable base.
      COORD_CI_BASE: >-
        ${{ github.event.pull_request.base.sha
        || (!github.event.created && !github.event.forced && github.event.before) || '' }}
    steps:
      - name: Install git, so that the checkout has its history
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Install micromamba, for tests/containers/tools
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-${{ matrix.version }}-${{ github.sha }}
          restore-keys: ccache-${{ matrix.version }}-
      - run: .ci/run
