# The drills need root and cgroup v1, and so a self-hosted runner. No pull request may call this.
name: drills
on:
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  drills:
    # Without such a runner, the job would wait for one.
    if: vars.LAB_RUNNER != ''
    runs-on: [self-hosted, "${{ vars.LAB_RUNNER }}"]
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/release drills
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: drill-logs
          path: target/lab/logs
