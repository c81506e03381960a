name: CI
on:
  push:
    # release.yml checks tags.
    branches: ['**']
  pull_request:
  # For release.yml and weekly.yml. Do not add a schedule here; weekly.yml says why.
  workflow_call:

permissions:
  contents: read

env:
  # weekly.yml and a release use all seeds and rounds of the long randomized tests. Other runs use a tenth.
  TEST_SCALE: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag') && '1' || '0.1' }}

jobs:
  quick:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest]
        node: [20, 22, 24, 26]
        include: [{ os: macos-latest, node: 24 }]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm cit
      - name: The suite heavy
        if: env.TEST_SCALE == '1'
        run: npm run build:test && npx vitest run --project heavy
      - name: The suite simulation, with few seeds
        if: env.TEST_SCALE == '1'
        run: TEST_SCALE=0.1 npx vitest run --project simulation
      - name: explain passes a correct program
        run: bin/g-counter-workbench explain bin/g-counter
      - name: explain passes it without /proc, too
        if: runner.os == 'Linux'
        run: WORKBENCH_NO_PROC=1 bin/g-counter-workbench explain bin/g-counter

  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 24
          cache: npm
      - run: npm ci && npm run build
      - run: npm run format:check && npm run lint && npm run typecheck
      - run: bin/g-counter-workbench simulate --seeds 200
      - run: bin/g-counter-workbench simulate -w peers --seeds 100

  # Together, these are `npm run test:full`. `.ci/run` reads the version of Node.js from this job.
  suite:
    runs-on: ubuntu-latest
    # The longest job is the suite `soak` with TEST_SCALE=1.
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        suite: [slow, soak, simulation, api, browser, containers]
    steps:
      - uses: actions/checkout@v7
        with:
          # Tests build the last release from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 24
          cache: npm
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends etcd-server etcd-client caddy haproxy nginx prometheus strace zsh
      # The tests of syncing would be skipped if strace were not allowed to trace.
      - run: strace -o /dev/null true
      - run: npm ci && npm run test:${{ matrix.suite }}

  # The job above uses Ubuntu's etcd. This one repeats the etcd tests against the official releases.
  etcd:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # docs/upgrading.md lists these versions.
        version: [3.5.36, 3.6.14]
    steps:
      - uses: actions/checkout@v7
        with:
          # Tests build the last release from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 24
          cache: npm
      - name: Install etcd
        working-directory: ${{ runner.temp }}
        env:
          VERSION: ${{ matrix.version }}
        run: |
          name="etcd-v$VERSION-linux-amd64"
          url="https://github.com/etcd-io/etcd/releases/download/v$VERSION"
          curl --fail --silent --show-error --location --retry 3 --remote-name-all "$url/$name.tar.gz" "$url/SHA256SUMS"
          sha256sum --check --ignore-missing SHA256SUMS
          tar -xzf "$name.tar.gz"
          echo "$PWD/$name" >> "$GITHUB_PATH"
      # Without etcd, the tests would be skipped instead of failing.
      - run: etcd --version
      - run: npm ci && npm run test:etcd

  maelstrom:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 22
          cache: npm
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 21
      - run: sudo apt-get update && sudo apt-get install -y graphviz gnuplot
      - run: ./maelstrom.sh
        env:
          ENGINE: maelstrom
      - run: >-
          ./maelstrom.sh test -w pn-counter --bin bin/g-counter --node-count 3 --rate 100 --time-limit 10
          --nemesis partition -- --workload pn-counter
        env:
          ENGINE: maelstrom
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: store
          path: store/
