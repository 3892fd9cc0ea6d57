# Publishes the files of `cargo xtask dist` for a tag, and pushes its images and charts. See docs/development/releases.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # `dist` builds those for linux-amd64 itself.
  clis:
    strategy:
      matrix:
        include:
          - platform: darwin-arm64
            runner: macos-latest
          - platform: windows-amd64
            runner: windows-latest
            suffix: .exe
          - platform: linux-arm64
            runner: ubuntu-24.04-arm
            # The same C library as on amd64.
            container: rust:1.100-bookworm
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    steps:
      - name: Keep the symbolic links to the charts, also on Windows
        run: git config --global core.symlinks true
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the CLIs, and start each
        env:
          SUFFIX: ${{ matrix.suffix }}
        run: |
          rustup toolchain install 1.100 --profile minimal --no-self-update
          # Windows cannot run the wrapper, which changes nothing in a release build.
          cargo +1.100 build --release --locked -p farshore-cli --config "build.rustc-workspace-wrapper=''"
          mkdir clis
          for program in kubectl-dr pgctl tsrctl gather; do
            cp "target/release/$program$SUFFIX" clis
            "clis/$program$SUFFIX" --version
          done
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.platform }}
          path: clis
          if-no-files-found: error

  build:
    needs: clis
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      # The programs must not need a newer C library than the images' base has.
      image: rust:1.100-bookworm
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
          node-version: 26
      - uses: azure/setup-helm@v4
      - name: Install buildah
        run: apt-get update && apt-get install --yes --no-install-recommends buildah
      - name: Check licences and sources
        run: |
          cargo install --locked cargo-deny@0.19.0
          cargo deny --workspace --locked check licenses sources
      - uses: actions/download-artifact@v4
        with:
          pattern: "*-*64"
          path: target/clis
      - name: Make the release
        run: cargo xtask dist --url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" --clis target/clis --out target/dist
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
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Check the files
        run: sha256sum --check --strict SHA256SUMS
      # The runner has skopeo and Helm. The release comes last, so that it never names images that are missing.
      - name: Push the images and the charts
        env:
          TOKEN: ${{ github.token }}
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY,,}
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          while read -r image; do
            skopeo copy --preserve-digests "oci-archive:farshore-${GITHUB_REF_NAME#v}-linux-amd64-images.tar:$image" "docker://$registry/$image"
          done <images.txt
          for chart in ./*.tgz; do
            helm push "$chart" "oci://$registry/charts"
          done
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Farshore $GITHUB_REF_NAME" \
            --notes "Changes: $GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md"
