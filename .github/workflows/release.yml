# Publishes the files of `cargo xtask dist` for a tag. See docs/development/releases.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      # The programs must not need a newer C library than the images' base has.
      image: rust:1.95-bookworm
      # buildah mounts the images' layers.
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, and Cargo.toml has the version $version." >&2
            exit 1
          fi
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: azure/setup-helm@v4
      - name: Install buildah
        run: apt-get update && apt-get install --yes --no-install-recommends buildah
      - name: Check licences and sources
        run: |
          cargo install --locked cargo-deny@0.19.0
          cargo deny --workspace --locked check licenses sources
      - name: Make the release
        run: cargo xtask dist --url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" --out target/dist
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/dist
          if-no-files-found: error
          compression-level: 0

  # Apart from the build, so that no dependency's build script runs with a token that may write.
  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check --strict SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Farshore $GITHUB_REF_NAME" \
            --notes "Changes: $GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md"
