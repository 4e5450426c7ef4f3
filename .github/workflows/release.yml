# Builds the packages for a tag such as v0.5.0, and attaches them to a draft of its release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  package:
    # The binary is static, so the packages do not depend on this system.
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Check that the tag is the version in Cargo.toml, and a release
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          [[ $GITHUB_REF_NAME != *-dev ]]

      - name: Install Rust
        run: |
          rustup toolchain install stable --profile minimal
          rustup default stable

      - run: make package

      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: >
          gh release create "$GITHUB_REF_NAME" target/packages/* --repo "$GITHUB_REPOSITORY" --draft --verify-tag
          --title "muster ${GITHUB_REF_NAME#v}" --notes "CHANGELOG.md says what has changed, and docs/operate/install.md how to install."
