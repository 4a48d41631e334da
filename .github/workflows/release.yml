name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  gate:
    uses: ./.github/workflows/gate.yml
    with:
      extended: true
  drills:
    uses: ./.github/workflows/drills.yml
  build:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # buildah mounts file systems.
      options: --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: The tag names the version in Cargo.toml
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          dpkg --add-architecture arm64 && apt-get update
          apt-get install -y buildah ca-certificates gcc python3 musl-dev musl-dev:arm64 gcc-aarch64-linux-gnu qemu-user
      - run: cli/dist/release --twice
      - uses: actions/upload-artifact@v7
        with:
          name: dist-files
          path: target/dist-files
          if-no-files-found: error
  # Only this job may write, and it runs no code of the repository.
  publish:
    needs: [gate, drills, build]
    if: >-
      !cancelled() && needs.gate.result == 'success' && needs.build.result == 'success'
      && (needs.drills.result == 'success' || vars.LAB_RUNNER == '')
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist-files
      - run: sha256sum -c SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" ./* --verify-tag --notes "cli/CHANGELOG.md lists the changes. The drills on real nodes $DRILLS."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          DRILLS: ${{ vars.LAB_RUNNER == '' && 'did not run in this workflow' || 'passed' }}
