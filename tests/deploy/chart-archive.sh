#!/usr/bin/env bash
# Checks that two checkouts give the same archive of the Helm chart, and that Helm accepts it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=/dev/null
. scripts/requirements.sh
require helm
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -r .python-version Cargo.toml scripts deploy "$work"
find "$work" -type f -exec touch --date=2020-02-02 {} +
archive=$(scripts/chart.sh "$work/first")
cmp "$archive" "$(umask 077 && "$work/scripts/chart.sh" "$work/second")"
helm lint --strict --quiet "$archive"
echo "chart: the archive is reproducible"
