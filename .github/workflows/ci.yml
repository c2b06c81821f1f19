name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two run everything, with a fresh seed.
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  debian:
    strategy:
      fail-fast: false
      matrix:
        version: [12, 13]
        # Everything takes longer than one job may.
        third: ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '[1]' || '[1, 2, 3]') }}
    runs-on: ubuntu-latest
    container:
      image: debian:${{ matrix.version }}
      # The tests mount disks, create namespaces, and need an init that reaps orphans.
      options: --privileged --init
    env:
      CCACHE_DIR: /var/cache/ccache
      # Each run installs the compiler again, which changes its modification time.
      CCACHE_COMPILERCHECK: '%compiler% --version'
      # The number of commits would skip parts, because a push may have many.
      COORD_CI_TURN: ${{ github.run_number }}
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
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Install micromamba
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install GCC, CMake and Node.js
        run: .ci/toolchain && echo "$PWD/build/toolchain/bin" >>"$GITHUB_PATH"
      - uses: actions/cache@v6
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-${{ matrix.version }}-${{ github.sha }}
          restore-keys: ccache-${{ matrix.version }}-
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        # Some parts of the rotation need Debian 12.
        run: .ci/run ${{ matrix.version == 13 && 'seeds' || '' }}
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        name: Run everything, with a fresh seed
        # A release is made on Debian 12 only, and that run also covers Debian 13 in a root directory of its own.
        run: |
          COORD_TEST_SEED=$(shuf -i 2-999999999 -n 1)
          export COORD_TEST_SEED
          echo "COORD_TEST_SEED=$COORD_TEST_SEED" | tee -a "$GITHUB_STEP_SUMMARY"
          parts=$(.ci/run --plan ${{ matrix.version == 13 && 'seeds contract jepsen' || '' }})
          echo "$parts" | sed -n 's/^Part: //p' | split -n r/${{ matrix.third }}/3 | xargs .ci/run
          ${{ matrix.version == 12 && matrix.third == 1 && '.ci/lint --all' || '' }}
