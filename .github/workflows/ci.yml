name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests install Debian's packages, and create namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - name: Let git use the checkout, which belongs to the runner's user instead of root
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba, for Python, Java, Node.js and the other tools that Debian lacks
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - name: Install Maven
        env:
          VERSION: 3.10.3
        run: |
          curl -fsSL "https://archive.apache.org/dist/maven/maven-3/$VERSION/binaries/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      - run: rustup component add clippy rustfmt
      - run: .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: brew install pkgconf openssl kcat
      - run: /bin/bash scripts/test.sh rust demo
      - name: Test the fixtures for pytest
        run: |
          python3 -m venv target/fixtures
          target/fixtures/bin/pip install pytest confluent-kafka ./fixtures/python
          OTTLA_BIN=$PWD/target/debug/ottla target/fixtures/bin/pytest fixtures/python/tests/test_dev.py
