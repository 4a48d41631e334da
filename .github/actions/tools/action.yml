name: tools
description: Adds to the image of Rust what .ci/README.md asks of a runner.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # The checkout belongs to the runner's user, and the container runs as root.
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        apt-get update
        apt-get install -y --no-install-recommends jq python3 rsync
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
