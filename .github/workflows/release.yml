name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends rpm lintian
      - run: cargo fetch --locked
      - run: cargo release
      - run: lintian --allow-root --fail-on error,warning target/dist/*.deb
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  start:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist
      - run: .ci/start-artifacts "${GITHUB_REF_NAME#v}" dist

  publish:
    needs: start
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
          path: dist
      - name: Attest the files
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - name: Log in to the registry
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Push one image for both architectures
        id: image
        run: |
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          digest=$(.ci/push-image "$name:${GITHUB_REF_NAME#v}" dist/segue-*-image-*.tar)
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - name: Attest the image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      # This comes last, so that a release is visible only once everything that it refers to exists.
      - name: Publish the release
        run: |
          docs=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs
          version=${GITHUB_REF_NAME#v}
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Segue $version" \
            --notes "See the [changelog]($docs/changelog.md) and [how to install]($docs/install.md). The image is \`$IMAGE:$version\`."
        env:
          GH_TOKEN: ${{ github.token }}
          IMAGE: ${{ steps.image.outputs.name }}
