name: gate
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      extended:
        description: Whether to run the extended checks after the gate
        type: boolean
        default: false
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests trace programs, mount file systems and create network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: .ci/run
      - if: inputs.extended
        run: .ci/run extended
      # The names of these logs have colons, which an artifact may not have.
      - if: failure()
        run: tar -czf logs.tar.gz --ignore-failed-read target/tmp/conformance-logs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: conformance-logs
          path: logs.tar.gz
