# Sourced by what uses the clients under test: keeps them in target/test-clients and sets `venv`.
# Expects `root` and scripts/requirements.sh.
venv="${CARGO_TARGET_DIR:-$root/target}/test-clients"
provide_venv "$venv" "$root/tests/clients/requirements.txt"
