name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-latest
    container: debian:12
    steps:
      - name: Install git, so that the checkout is a clone
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -F "project(coord VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
      - name: Install micromamba
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install GCC, CMake and Node.js
        run: .ci/toolchain && echo "$PWD/build/toolchain/bin" >>"$GITHUB_PATH"
      - name: Make the programs, packages, clients and site
        run: service/packaging/release
      - uses: actions/upload-artifact@v7
        with:
          name: coord-${{ github.ref_name }}
          path: build/dist
          if-no-files-found: error

  # Only this job may write, and it runs none of the build's downloads. The runner has gh, Buildah and Helm.
  publish:
    needs: release
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: coord-${{ github.ref_name }}
          path: build/dist
      - name: Push the image and the chart
        if: env.REGISTRY != ''
        run: |
          version=${GITHUB_REF_NAME#v} owner=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}
          buildah login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
          buildah manifest create both
          for image in build/dist/coord-*-image-*.tar; do buildah manifest add both "docker-archive:$image"; done
          buildah manifest push --all --format v2s2 both "docker://$owner/coord:$version"
          sed -i "s|^  repository: coord$|  repository: $owner/coord|" service/packaging/chart/values.yaml
          helm package service/packaging/chart
          helm registry login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
          helm push "coord-$version.tgz" "oci://$owner/charts"
      # Last, because it cannot be repeated.
      - name: Create the release, with its files and their checksums
        run: |
          gh release create "$GITHUB_REF_NAME" build/dist/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "[Release notes]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)"
