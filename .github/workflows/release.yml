# Releases a tag such as v1.2.3. Each job can run again after a failure in its middle.
#
# The owner's settings are variables of the repository, and a secret. Each is optional:
#   NPM             `yes` publishes the package, once npm trusts this workflow
#   IMAGE           the image with its registry, such as registry.example/owner/g-counter
#   REGISTRY_USER   who may push it, with the secret REGISTRY_PASSWORD
name: Release
on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 24
      - name: The tag names the version of the package
        run: test "$GITHUB_REF_NAME" = "v$(node -p "require('./package.json').version")"
      - name: The package names this repository, as npm demands
        run: |
          page=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY
          npm pkg set repository.type=git "repository.url=git+$page.git" "bugs.url=$page/issues" "homepage=$page#readme"
      - run: npm ci && npm pack
      - name: The package and the one file run alone
        run: |
          mkdir alone
          cp g-counter-*.tgz dist/g-counter-workbench.cjs alone
          cd alone
          # The path is absolute, because npx resolves a relative path against the project's root.
          npx --yes --package "$PWD"/g-counter-*.tgz g-counter explain ../bin/g-counter
          node g-counter-workbench.cjs explain ../bin/g-counter
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: alone
          if-no-files-found: error
          overwrite: true

  # No package is installed here, since its scripts could publish.
  publish:
    needs: [checks, build]
    runs-on: ubuntu-latest
    permissions:
      contents: write # for the release
      id-token: write # tells npm which workflow this is
    env:
      IMAGE: ${{ vars.IMAGE }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 24
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
      - name: Build the image
        if: vars.IMAGE != ''
        run: docker build --file deploy/Dockerfile --tag "$IMAGE:${GITHUB_REF_NAME#v}" --tag "$IMAGE:latest" .
      - name: Push the image
        if: vars.IMAGE != ''
        run: |
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<< "$REGISTRY_PASSWORD"
          docker push --all-tags "$IMAGE"
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - name: Publish the package
        if: vars.NPM == 'yes'
        run: npm view "g-counter@${GITHUB_REF_NAME#v}" version | grep . || npm publish ./release/g-counter-*.tgz
      - name: Publish the release
        run: |
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes
          gh release upload "$GITHUB_REF_NAME" --clobber release/*
          gh release edit "$GITHUB_REF_NAME" --draft=false
        env:
          GH_TOKEN: ${{ github.token }}
