name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        command:
          - .ci/run format lock_files dependencies python planted_bugs_fit clippy
          - target/kubernetes/bin/cargo-deny --workspace --locked check --config .cargo/deny.toml advisories
          - .ci/run tests demo slow_tests other_tests shared_servers doctests no_test_is_lost one_build
          - .ci/release pages template
          - .ci/run loom
          - .ci/etcd-scripts target/raft-scripts && QUORATE_RAFT_SCRIPTS=target/raft-scripts .ci/run published_scripts
          - .ci/release docs no_std tls outside front_pages
    uses: ./.github/workflows/steps.yml
    with:
      command: ${{ matrix.command }}
      minutes: 60

  oldest-compiler:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: Swatinem/rust-cache@v2
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          export RUSTFLAGS="-D warnings"
          cargo "+$version" build --locked
          cargo "+$version" build --locked --package quorate-idempotency-http --package quorate-leases-tokio --package quorate-test-kit

  other-systems:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: sudo apt-get update && sudo apt-get install -y protobuf-compiler libprotobuf-dev
      - run: rustup target add x86_64-pc-windows-msvc aarch64-apple-darwin wasm32-unknown-unknown
      - run: .ci/portable

  macos:
    runs-on: macos-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked
      # Only Linux lets the tests reserve ports, so they run one at a time.
      - run: cargo test --locked -- --test-threads 1

  windows:
    runs-on: windows-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable --no-self-update
      - uses: Swatinem/rust-cache@v2
      # Only Linux lets the tests reserve ports, so they run one at a time.
      - run: cargo test --locked --no-fail-fast --package quorate-raft-log --package quorate-raft --lib --tests -- --test-threads 1

  release:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup update stable --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: sudo apt-get update && sudo apt-get install -y protobuf-compiler libprotobuf-dev
      - run: rustup toolchain install nightly --profile minimal
      - run: .ci/publish

  compatible:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: rustup update stable --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: sudo apt-get update && sudo apt-get install -y protobuf-compiler libprotobuf-dev
      - run: .ci/compatible
