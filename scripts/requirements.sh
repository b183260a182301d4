# Sourced by other scripts: makes sure that programs are there, installing Debian's packages for them
# where that is possible. Exits 2 and names what is missing where it is not.

# The oldest Java that runs Apache Kafka's own tools.
java_needed=17

# The Debian package that has each program.
package_of() {
  case "$1" in
    cc) echo gcc ;;
    java) echo default-jre-headless ;;
    javac) echo default-jdk-headless ;;
    go) echo golang-go ;;
    node) echo nodejs ;;
    mvn) echo maven ;;
    krb5kdc) echo krb5-kdc ;;
    kadmin.local) echo krb5-admin-server ;;
    docker) echo docker.io ;;
    perf) echo linux-perf ;;
    ip) echo iproute2 ;;
    nc.openbsd) echo netcat-openbsd ;;
    kill) echo procps ;;
    readelf | strip) echo binutils ;;
    dpkg-deb) echo dpkg ;;
    systemd-analyze) echo systemd ;;
    losetup | mount) echo mount ;;
    mkfs.ext4) echo e2fsprogs ;;
    mkfs.xfs) echo xfsprogs ;;
    *) echo "$1" ;;
  esac
}

# Java's major version, 1 for those before 9, 0 where it says none.
java_version() {
  local version
  version=$(java -version 2>&1 | sed -n 's/.* version "\([0-9]*\).*/\1/p' | head -n 1)
  echo "${version:-0}"
}

# Whether a program is there, in a version that will do. A builtin of this shell is none that others can start.
has() {
  if [ "$1" = libssl-dev ]; then
    pkg-config --exists openssl 2>/dev/null
    return
  fi
  if [ "$1" = libsasl2-modules-gssapi-mit ]; then
    compgen -G '/usr/lib*/sasl2/libgssapiv2.so*' >/dev/null || compgen -G '/usr/lib/*/sasl2/libgssapiv2.so*' >/dev/null
    return
  fi
  type -P "$1" >/dev/null || return 1
  [ "$1" != java ] || [ "$(java_version)" -ge $java_needed ]
}

# again COMMAND…: what needs the network is tried three times, with pauses.
again() {
  local pause
  for pause in 10 30; do
    "$@" && return
    echo "trying again in $pause s: $*" >&2
    sleep $pause
  done
  "$@"
}

# Whether this user may install packages.
may_install() {
  type -P apt-get >/dev/null && { [ "$(id -u)" -eq 0 ] || sudo -n true 2>/dev/null; }
}

# install_packages PACKAGE…, with the lists of packages that are there, or new ones. Another installation may be under way.
install_packages() {
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300)
  [ "$(id -u)" -eq 0 ] || apt=(sudo -n "${apt[@]}")
  "${apt[@]}" install -y "$@" >/dev/null 2>&1 </dev/null && return
  "${apt[@]}" update >/dev/null </dev/null
  "${apt[@]}" install -y "$@" >/dev/null </dev/null
}

# unpack_prometheus FOLDER: `prometheus` and `promtool` of Debian's packages; from Debian 13 on they are two.
unpack_prometheus() (
  work=$(mktemp -d) || exit
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$1" && folder=$(cd "$1" && pwd) && cd "$work" || exit
  # Lists of its own where the machine's are missing or old, so that it takes no root.
  apt=(apt-get -qq -o "APT::Sandbox::User=$(id -un)")
  if ! "${apt[@]}" download prometheus 2>/dev/null; then
    apt+=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work")
    mkdir -p lists/partial && "${apt[@]}" update && "${apt[@]}" download prometheus || exit
  fi
  dpkg-deb --extract prometheus_*.deb . || exit
  if [ ! -e usr/bin/promtool ]; then
    "${apt[@]}" download promtool && dpkg-deb --extract promtool_*.deb . || exit
  fi
  mv usr/bin/prometheus usr/bin/promtool "$folder"
)

# require_prometheus PROGRAM FOLDER: puts `prometheus` or `promtool` on the PATH, from FOLDER where the machine has none.
# Unpacked and not installed, since the package would start a server.
require_prometheus() {
  PATH="$PATH:$2"
  has "$1" && return
  if ! has apt-get || ! again unpack_prometheus "$2"; then
    echo "missing: $1 (https://prometheus.io/download/), and it cannot be installed from here" >&2
    exit 2
  fi
}

# For cargo, in development builds: with the features that the tests have. Tokio's alone would else have all that uses it
# built a second time.
# shellcheck disable=SC2034
as_tested=(--workspace --features tokio/test-util)

# require PROGRAM…
require() {
  local program missing=() packages=()
  # Whoever builds needs OpenSSL's headers, for librdkafka.
  [[ " $* " != *" cargo "* ]] || set -- "$@" pkg-config libssl-dev
  for program in "$@"; do
    has "$program" || missing+=("$program")
  done
  [ ${#missing[@]} -eq 0 ] && return
  for program in "${missing[@]}"; do
    if [ "$program" = cargo ]; then
      echo "missing: a Rust toolchain (cargo), 1.88 or newer: https://rustup.rs" >&2
      exit 2
    fi
    packages+=("$(package_of "$program")")
  done
  echo "installing ${packages[*]}…" >&2
  if ! may_install || ! again install_packages "${packages[@]}"; then
    echo "missing: ${missing[*]} (Debian: apt-get install ${packages[*]}), and it cannot be installed from here" >&2
    exit 2
  fi
  if [[ " ${missing[*]} " == *" java "* ]] && ! has java; then
    echo "java here is version $(java_version): Apache Kafka's tools need $java_needed or newer" >&2
    exit 2
  fi
}
