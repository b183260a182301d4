# shellcheck shell=bash disable=SC2034,SC2154  # It shares variables with scripts/test.sh and scripts/requirements.sh.
# The suites of scripts/test.sh, by stage. Within a stage, they run in this order.

# shellcheck source=/dev/null
. scripts/rust-tests.sh

suites=()

# put TABLE NAME VALUE, and get TABLE NAME. They replace associative arrays, which the Bash 3.2 of macOS lacks.
put() { eval "table_$1_${2//-/_}=\$3"; }
get() {
  local variable=table_$1_${2//-/_}
  printf '%s\n' "${!variable:-}"
}

# suite NAME default|full|extra TOOLS DESCRIPTION: declares the suite that the function suite_NAME runs. TOOLS lists everything that
# its scripts require, so that one check at the start finds all that is missing. scripts/test.sh schedules it by its `stage`.
suite() {
  suites+=("$1")
  put set "$1" "$2"
  put tools "$1" "$3"
  put description "$1" "$4"
  put stage "$1" "$stage"
}

target=${CARGO_TARGET_DIR:-$PWD/target}
given_binary=${OTTLA_BIN:-}

# Maven never runs long enough to gain from the optimising compiler.
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"

client_tools="python3 kcat curl openssl java javac mvn krb5kdc kadmin.local libsasl2-modules-gssapi-mit"

# Whether the findings of rustfmt, clippy and rustdoc fail the run.
enforces_rust_lints() {
  if $strict || [[ $(rustc --version) == "rustc $lint_toolchain."* ]]; then return; fi
  echo "The code is linted with Rust $lint_toolchain, so the findings of $(rustc --version) are only warnings."
  return 1
}

# The default suites test the development build, with its assertions. The long ones would take many times as long with it.
build_release() {
  [ -n "$given_binary${release_is_built:-}" ] || cargo build --quiet --locked --release --package ottla || return
  release_is_built=true
}
use_release_build() {
  build_release
  export OTTLA_BIN=${given_binary:-$target/release/ottla}
}
# Panics are injected into a development build, because a release build inlines the functions.
provide_development_build() {
  [ -n "$given_binary${DEVELOPMENT_BIN:-}${binaries_are_built:-}" ] || cargo build --quiet --locked "${as_tested[@]}" --bin ottla
  export DEVELOPMENT_BIN=${DEVELOPMENT_BIN:-${given_binary:-$target/debug/ottla}}
}

slow_tests() { tests/system/run.sh -m 'slow and not release and not isolated' "$@"; }
damage_matrix() { tests/system/run.sh --module storage.matrix "$@"; }

# These run while the binaries are built. They must not build with cargo, or change Rust sources.
stage=sources

suite format default rustfmt "Rust formatting"
suite_format() { cargo fmt --all --check || ! enforces_rust_lints; }

suite scripts default "shellcheck python3" "shell and Python lints, and the benchmark's tables"
suite_scripts() {
  scripts/lint.sh
  python3 -B -m unittest --quiet bench.capacity.test_report bench.compare.kafka_tools.test_report bench.compare.keyed.test_report
}

suite notices default python3 "the libraries' licenses are allowed, and their notices are current"
suite_notices() { scripts/notices.sh --check; }

suite console default node "the console's types, lints, unit tests and built files"
suite_console() {
  cd console || return
  again npm ci --silent
  npm run --silent check
  cd ../tests/console || return
  ../../console/node_modules/.bin/biome lint --error-on-warnings .
}

suite go default go "Go lints, and franz-go for the client tests"
suite_go() {
  local module
  for module in bench/keyed-load bench/light-load; do
    gofmt -d "$module" | diff /dev/null -
    again go -C "$module" mod download
    # -trimpath shares the build cache with the client tests, which use the same franz-go.
    go -C "$module" vet -trimpath .
  done
  again go -C tests/clients/go build -trimpath -o /dev/null .
}

suite alert-rules default "" "the alert rules and the dashboard's queries"
suite_alert_rules() { deploy/check.sh rules; }

suite book default "mdbook python3" "the manual as a book, and its links"
suite_book() { PYTHONPATH=tests/system python3 -B -m unittest --verbose manual.book; }

suite downloads default "$client_tools" "the clients that the later suites use"
suite_downloads() {
  # The script needs no binary, and would build one.
  OTTLA_BIN=none tests/clients/run.sh --script /dev/null
  OTTLA_BIN=/bin/true tests/system/run.sh --module tables.engines
}

# These run while the Rust tests are compiled and linted. They must not build with cargo when OTTLA_BIN is set.
stage=binary

suite reference default python3 "the generated references of commands and metrics are current"
suite_reference() {
  require_ottla
  python3 -B -m scripts.manual
}

suite demo default kcat "the README's demo"
suite_demo() { scripts/demo.sh --test; }

suite examples default "kcat curl ip user-namespaces" "the commands of the README and the quickstart, as written"
suite_examples() { tests/system/manual/examples.sh; }

suite restart default "kcat python3" "a rolling restart under load"
suite_restart() { tests/upgrade/run.sh; }

suite system default "openssl strace python3" "tests/system, without its slow tests"
suite_system() { tests/system/run.sh -n 4 -m 'not slow and not release'; }

suite matrix default python3 "a sample of the damage matrix"
suite_matrix() { damage_matrix --rounds 2 --cases 40; }

suite clients default "$client_tools" "stock clients, Kafka's tools, logins and a mirror link from Kafka"
suite_clients() { tests/clients/run.sh; }

suite browser default "node chromium kill openssl" "the console in a browser"
suite_browser() { tests/console/run.sh --short; }

# These run in the background, after the Rust tests are compiled.
stage=lints

suite clippy default clippy "Rust lints"
suite_clippy() {
  local level=--cap-lints=warn
  if enforces_rust_lints; then level=--deny=warnings; fi
  cargo clippy --workspace --all-targets --locked --quiet -- $level
}

suite rustdoc full "" "the links and the examples in the crates' documentation"
suite_rustdoc() {
  local level=--cap-lints=warn
  if enforces_rust_lints; then level=--deny=warnings; fi
  RUSTDOCFLAGS=$level cargo doc "${as_tested[@]}" --no-deps --locked --quiet
  cargo test --workspace --locked --doc
}

# This runs in the background, beside the next stage.
stage=simulator

suite simulator default "glibc nm git python3" "one short seed of the simulator twice, its C library imports, and that its mutations apply"
suite_simulator() {
  # An optimised build would take longer than the seed.
  local sim=$target/debug/sim
  [ -n "${binaries_are_built:-}" ] || cargo build --locked "${as_tested[@]}" --bin sim
  scripts/simulator-imports.sh "$sim"
  nice -n 10 "$sim" --seeds 1 --short --twice
  scripts/mutations.py --check
}

# These need the lock on the build directory.
stage=cargo

suite applications default "go java javac mvn python3" "the example programs, and the fixtures for pytest, JUnit and Go"
suite_applications() { tests/system/manual/applications.sh; }

suite s3 default "weed curl" "tiered storage on an S3 server"
suite_s3() { scripts/with-s3.sh cargo test --locked -p ottla --test integration tiered_storage::s3 -- --ignored; }

# Cargo needs the certificates for its downloads, and their package depends on openssl. So this needs no more than the build.
suite rust default "ca-certificates openssl" "the tests of every crate"
suite_rust() {
  local status=0
  $full || use_short_rust_tests
  cargo_test --workspace --tests --no-run
  # The tests of `ottla` mostly wait for real nodes, and the others mostly compute.
  in_background ottla cargo_test --package ottla --tests
  cargo_test --workspace --exclude ottla --tests || status=$?
  finish_job ottla || status=$?
  return $status
}

suite rust-tools default "faketime openssl java" "the Rust tests that need keytool or libfaketime"
suite_rust_tools() {
  cargo test --locked --no-fail-fast -p ottla -p transport --test integration -- --ignored --skip=::s3:: "${tmpfs_tests[@]/#/--skip=}"
}

tmpfs_tests=(a_filling_disk_is_reported a_full_disk_rejects_produce_requests_until_a_topic_is_deleted)
suite rust-tmpfs default "mount user-namespaces" "the Rust tests that fill a private tmpfs"
suite_rust_tmpfs() { cargo test --locked -p ottla --test integration -- --ignored "${tmpfs_tests[@]}"; }

suite chaos default "" "30 seconds of faults on nodes with 16 workers, and a loss that the checker must notice"
suite_chaos() {
  # On a small machine a broker has one worker, which would hide races between its tasks.
  TOKIO_WORKER_THREADS=16 scripts/chaos.sh --debug --seconds 30 --seed 1
  scripts/chaos.sh --debug --control
}

# This only computes. It follows `build_ahead` at the lowest priority, beside the next stage.
stage=computing

suite simulation full glibc "48 seeds of the optimised simulator, and more seeds of the mirror model"
suite_simulation() {
  OTTLA_MODEL_SEEDS=1000 cargo test --locked -p mirror-model no_history_skips_resurrects_or_exposes_anything
  scripts/simulate.sh --seeds 4 --twice
  scripts/simulate.sh --from 4 --seeds 44
}

# Prints the path of the static binary that `packages` and `images` test. Its own directory leaves the usual one unlocked.
static_build() { CARGO_TARGET_DIR=$target/static DEPLOY_PROFILE=${DEPLOY_PROFILE:-dev} deploy/build-image.sh --binary; }

# Makes the builds that the last suites of the next stage need.
build_ahead() {
  if is_wanted packages || is_wanted images; then static_build; fi
  if is_wanted upgrade; then build_last_release; fi
}

# These test the release build. Two at a time would take as long on two cores, and their clients would time out.
stage=long

suite tables full "weed curl java javac mvn postgresql python3" "Iceberg tables in five engines, also on SeaweedFS, after kills and from Debezium"
suite_tables() {
  cargo test --locked -p tables --test integration writer -- --ignored --nocapture
  slow_tests tables
}

suite schemas full python3 "the registry's compatibility verdicts, against independent libraries"
suite_schemas() { slow_tests schemas; }

suite deployments full "ip user-namespaces nm strace openssl busybox nc.openbsd pgrep python3" "the image's scripts, and what the commands report and advise"
suite_deployments() {
  provide_development_build
  slow_tests deployments
  tests/system/run.sh --isolated deployments
}

suite queues full "java javac mvn python3" "share groups and streams groups with killed clients and brokers"
suite_queues() { slow_tests queues; }

suite policies full "java javac mvn python3" "Kafka Streams, Connect and dead letters under the manual's topic policy"
suite_policies() { slow_tests policies; }

suite spring full "java javac mvn" "a Spring Boot application: three test layouts, and a redrive of its dead letters"
suite_spring() { tests/system/spring/run.sh; }

suite mirroring full python3 "gaps, restored sources, failovers and reversals of mirror links"
suite_mirroring() { slow_tests mirroring; }

suite switchover full "go java javac mvn node ip user-namespaces python3" "running clients through reversals, and a kill of the command after each step"
suite_switchover() {
  slow_tests switchover
  tests/system/run.sh --isolated switchover
}

suite migration full "java javac mvn openssl python3" "imports, exports and mirror links with real Kafka clusters"
suite_migration() { slow_tests migration; }

suite tiering full "openssl faketime ip user-namespaces weed node curl python3" "ownership, restores, credentials, SeaweedFS, Azurite and slow links"
suite_tiering() {
  slow_tests tiering
  tests/system/run.sh --isolated tiering
}

suite sites full "ip nft user-namespaces python3" "the loss of a site in each layout, and the traffic between sites"
suite_sites() { tests/system/run.sh --isolated sites; }

suite storage full "strace python3" "elections, copies and removed directories after damage"
suite_storage() { slow_tests storage; }

suite matrix-full full python3 "8 rounds of the damage matrix for each of replicas, brokers and controllers"
suite_matrix_full() {
  damage_matrix --rounds 8 --seed "$CLIENTS_SEED"
  damage_matrix --snapshots --only 'killed first .*[*][.]checkpoint any (flipped|truncated|emptied|removed) leader'
}

suite rest full "nginx java javac mvn python3" "HTTP consumers behind a load balancer while brokers are killed"
suite_rest() { slow_tests rest; }

suite power-loss full "root losetup mkfs.ext4 mkfs.xfs python3" "power losses on ext4 and XFS"
suite_power_loss() {
  tests/power-loss/run.sh
  tests/power-loss/journal.sh
  if [ "$(awk '/^MemTotal:/ { print $2 }' /proc/meminfo)" -ge $((15 << 20)) ]; then
    tests/power-loss/journal.sh --full-buffers
  else
    echo "Skipping --full-buffers, which needs 16 GiB of memory."
  fi
}

# With OTTLA_BIN, --debug selects only the build of the program that injects the faults.
suite chaos-full full "strace faketime" "a minute of each set of faults"
suite_chaos_full() {
  local deck
  for deck in usual slow operator moving voters healing outages; do scripts/chaos.sh --debug --deck $deck --minutes 1 --seed 1; done
}

suite chaos-tiered full "weed curl" "two minutes of faults with an object store"
suite_chaos_tiered() { scripts/chaos.sh --debug --deck tiered --minutes 2 --seed 1; }

suite clients-full full "go $client_tools" "every client test, with 16 rows of each table of scenarios"
suite_clients_full() {
  CLIENTS_ROWS=${CLIENTS_ROWS:-16} tests/clients/run.sh --full
  tests/clients/run.sh --script tests/clients/mirror_settings.py
}

suite browser-full full "node chromium kill openssl" "every page of the console in a browser"
suite_browser_full() { tests/console/run.sh --full; }

suite keycloak full "node chromium kill java mvn" "real Keycloak with two tabs, the command line and a Java client, through an outage"
suite_keycloak() { tests/console/run.sh --keycloak; }

suite alerts full "root ip nm strace faketime python3" "each alert with a real fault and Prometheus"
suite_alerts() {
  provide_development_build
  tests/deploy/run.sh alerts
}

suite kafka-metrics full "root ip $client_tools" "Kafka's metric names beside a real Kafka's, and Kafka's alerts in Prometheus"
suite_kafka_metrics() {
  tests/deploy/kafka-metrics.sh names
  tests/deploy/kafka-metrics.sh alerts
}

suite conformance full "java javac mvn python3 openssl ip user-namespaces" "a selection of Apache Kafka's published integration tests"
suite_conformance() { tests/conformance/run.sh; }

suite chart full helm "the Helm chart's rendering, its errors for invalid values, and its archive"
suite_chart() {
  deploy/check.sh chart
  tests/deploy/chart-archive.sh
}

suite packages full "root debootstrap ip lintian systemd-analyze strip dpkg-deb openssl java javac mvn python3" \
  "the .deb and the tarball, and the secured cluster's runbooks under systemd"
suite_packages() {
  local binary
  binary=$(static_build)
  # The usual compression of the development build takes minutes for each package.
  export DPKG_DEB_COMPRESSOR_LEVEL=0
  DEPLOY_BINARY=$binary tests/deploy/packages.sh deb
  DEPLOY_BINARY=$binary tests/deploy/packages.sh tarball
  DEPLOY_BINARY=$binary tests/deploy/run.sh runbooks
}

suite images full "root docker docker-engine docker-compose ip iptables kcat curl readelf busybox nc.openbsd pgrep javac mvn python3" \
  "both images with Compose and Testcontainers"
suite_images() {
  local binary
  binary=$(static_build)
  DEPLOY_BINARY=$binary deploy/test.sh
}

suite upgrade full "history kcat openssl pgrep java javac mvn python3" "a rolling upgrade from the last release, and back"
suite_upgrade() {
  local binary=$target/releases/ottla-$last_release
  build_last_release
  tests/upgrade/run.sh --from "$binary"
  OTTLA_LAST_RELEASE_BIN=$binary tests/system/run.sh -m release
}
build_last_release() (
  releases=$target/releases
  mkdir -p "$releases"
  # The suite may begin while `build_ahead` is still here.
  exec 9>"$releases/lock"
  flock 9
  [ ! -x "$releases/ottla-$last_release" ] || exit 0
  mkdir -p "$releases/$last_release"
  # Without new modification times, cargo could take the crates that it has built for another release for these.
  git archive "$last_release" | tar -x --touch -C "$releases/$last_release"
  cargo build --locked --manifest-path "$releases/$last_release/Cargo.toml" --target-dir "$releases/target" --package ottla || exit
  cp "$releases/target/debug/ottla" "$releases/copy" && mv "$releases/copy" "$releases/ottla-$last_release"
)

# These run by name before a release. Each needs another build of everything, or a machine of its own for a long time.
stage=by-name

suite minimum-rust extra rustup "the oldest supported Rust compiles everything"
suite_minimum_rust() {
  # Another compiler reuses nothing, and would only lock the usual directory.
  rustup run --install "$rust_needed" cargo check --workspace --all-targets --locked --target-dir "$target/minimum-rust"
}

suite cargo-install extra "root debootstrap ip git" "cargo install of this commit, in a bare Debian"
suite_cargo_install() { tests/deploy/packages.sh cargo; }

suite arm64 extra "root x86-64 ip python3 readelf dpkg-deb qemu-aarch64 aarch64-linux-gnu-g++ rust-arm64" \
  "the arm64 packages and images, and an emulated arm64 broker among x86-64 brokers"
suite_arm64() { env -u DEPLOY_BINARY tests/deploy/arm64.sh; }

suite kubernetes extra "root cgroup-v1 history micromamba dpkg-deb ip nft openssl strip python3" "the Helm chart on a real Kubernetes"
suite_kubernetes() {
  use_release_build
  tests/kubernetes/run.sh
}

suite conformance-full extra "java javac mvn python3 openssl ip user-namespaces" "all of Apache Kafka's published integration tests"
suite_conformance_full() {
  use_release_build
  tests/conformance/run.sh --full
}

suite whole-clients extra "go $client_tools" "every client test, with every scenario of groups and transactions"
suite_whole_clients() {
  use_release_build
  tests/clients/run.sh --full
}

suite portable extra "ca-certificates openssl pgrep" "the Rust tests with the form for macOS in place of Linux's own calls"
suite_portable() {
  local status=0
  $full || use_short_rust_tests
  # The feature rebuilds only the workspace's crates.
  cargo_test --workspace --tests --features portable || status=$?
  # Other scripts expect the ordinary binary in the build directory.
  cargo build --locked "${as_tested[@]}" --bin ottla
  return $status
}

suite macos-types extra rust-macos "every crate and test type-checks for macOS"
suite_macos_types() {
  cargo check --workspace --all-targets --locked --target aarch64-apple-darwin --config .cargo/macos-types.toml
}

# These test the tests, or search without an end.

suite mutations extra "glibc git python3" "the simulator or a named test catches each mutation of the real code; this takes hours"
suite_mutations() { scripts/mutations.py; }

suite whole-matrix extra python3 "every round of the damage matrix; this takes hours"
suite_whole_matrix() {
  use_release_build
  damage_matrix
}

suite fuzz extra "rustup cargo-fuzz" "one minute of each fuzz target"
suite_fuzz() {
  local targets target corpora
  # The fuzz workspace would otherwise resolve newer versions than the product's, and pre-releases are incompatible.
  cp Cargo.lock fuzz/
  targets=$(cargo +nightly fuzz list)
  for target in $targets; do
    corpora=("fuzz/grown/$target")
    mkdir -p "${corpora[0]}"
    [ ! -d "fuzz/corpus/$target" ] || corpora+=("fuzz/corpus/$target")
    cargo +nightly fuzz run "$target" "${corpora[@]}" -- -max_total_time=60
  done
}
