# shellcheck shell=bash
# Sourced in the project's root, after scripts/requirements.sh: installs scripts/lint-requirements.txt, and sets `venv`.
venv=${CARGO_TARGET_DIR:-target}/linters
provide_venv "$venv" scripts/lint-requirements.txt
