name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  test:
    uses: ./.github/workflows/all.yml

  release:
    needs: test
    runs-on: ubuntu-latest
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Go derives the version from the tag
      - uses: ./.github/actions/go
      - run: packaging/release
      - uses: docker/setup-buildx-action@v4
      - name: Build the images
        run: |
          for arch in amd64 arm64; do
            docker buildx build --platform "linux/$arch" -f packaging/Containerfile \
              -t "strata:${GITHUB_REF_NAME#v}" --output "type=docker,dest=dist/strata_image_$arch.tar" dist
          done
          cd dist && sha256sum ./strata_image_*.tar >> sha256sums
      - name: Create a draft release
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." \
            dist/*.tar.gz dist/*.tgz dist/*.tar dist/*.deb dist/*.rpm dist/sha256sums
