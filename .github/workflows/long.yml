name: Long

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        command:
          - .ci/long full_bounds failovers
          - .ci/long raft_seeds paxos_seeds service_seeds start_search
          - .ci/long same_runs hanging_disk rivals
          - .ci/long network_trouble porcupine large_state
          - .ci/long swarm
          - .ci/long planted_bugs
          - .ci/long planted_in_drivers
          - .ci/release comparison
          - .ci/release installed long_histories
          - .ci/release hot_paths clusters
          - .ci/release rolling_upgrades upgrade
          - .ci/release lowest_versions newest_versions
    uses: ./.github/workflows/steps.yml
    with:
      command: ${{ matrix.command }}
      minutes: 120
