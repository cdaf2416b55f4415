name: Steps

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      minutes:
        type: number
        required: true

jobs:
  steps:
    runs-on: ubuntu-latest
    container:
      # The packages that `.ci/run tools` installs are Debian's. Lints and counts of instructions depend on the version of Rust.
      image: rust:1.100-bookworm
      # Tests wait until orphans have ended, keep files in shared memory, and create a container of their own.
      options: --init --shm-size 2g --privileged
    timeout-minutes: ${{ inputs.minutes }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      # The checkout belongs to a user outside of the container.
      - run: git config --global --add safe.directory "$PWD"
      # Keeps the compiled dependencies of each command.
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ inputs.command }}
      # The cache keeps only the folders of these tools, without their files.
      - run: rm -rf target/kubernetes target/python
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run tools
      - run: ${{ inputs.command }}
