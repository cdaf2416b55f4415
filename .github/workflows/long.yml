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
        steps:
          - pages
          - release long_histories
          - planted_bugs
          - planted_in_drivers
          - exactly_once failovers
          - hot_paths
          - clusters rivals
          - slow_servers small_bounds start_search
          - rolling_upgrades upgrade hanging_disk alerts
          - lowest_versions newest_versions
    uses: ./.github/workflows/steps.yml
    with:
      command: .ci/long ${{ matrix.steps }}
      minutes: 120
