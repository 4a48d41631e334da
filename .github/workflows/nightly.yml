name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  extended:
    uses: ./.github/workflows/gate.yml
    with:
      extended: true
  fuzz:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: testdata/peers/build
      - run: engine/fuzz/run 300
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-artifacts
          path: engine/fuzz/artifacts
  drills:
    uses: ./.github/workflows/drills.yml
