# Sourced by other scripts: makes sure that programs are there, installing Debian's packages for them
# where that is possible. Exits 2 and names what is missing where it is not.

# macOS has Bash 3.2. Before 4.4, `set -u` rejects the expansion of an empty array.
[ $((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1])) -ge 404 ] || set +u

ottla_source=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
rust_needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$ottla_source/Cargo.toml")
java_needed=25
maven_needed=3.10
go_needed=1.27
node_needed=26
# Exactly this release, because lz4 and pyiceberg have no wheels for a newer one.
python_needed=$(cat "$ottla_source/.python-version")
mdbook_needed=0.5
# The Rust release whose clippy, rustdoc and rustfmt the code satisfies. Other releases have other lints.
lint_toolchain=1.100
# The commit of 0.6.0, from which a rolling upgrade is tested. The data of all releases is tested from archives.
last_release=bb828956
# Tools from conda-forge are installed here, and replace older ones. `python3` is linked here too.
conda_tools=${CARGO_TARGET_DIR:-$ottla_source/target}/tools
# Debian keeps the KDC's programs in /usr/sbin, which is not on an ordinary user's PATH.
[[ $PATH == "$conda_tools/bin:"* ]] || PATH=$conda_tools/bin:$PATH:/usr/sbin:/sbin

# The Debian package that has each program.
package_of() {
  case "$1" in
    cc) echo gcc libc6-dev ;;
    c++) echo g++ ;;
    aarch64-linux-gnu-g++) echo g++-aarch64-linux-gnu ;;
    aarch64-linux-gnu-strip) echo binutils-aarch64-linux-gnu ;;
    qemu-aarch64) echo qemu-user ;;
    krb5kdc) echo krb5-kdc ;;
    kadmin.local) echo krb5-admin-server ;;
    docker) if version_at_least 13 cat /etc/debian_version; then echo docker.io docker-cli; else echo docker.io; fi ;;
    docker-engine) echo docker.io ;;
    perf) echo linux-perf ;;
    ip) echo iproute2 ;;
    nft) echo nftables ;;
    nc.openbsd) echo netcat-openbsd ;;
    kill | pgrep) echo procps ;;
    nm | readelf | strip) echo binutils ;;
    dpkg-deb) echo dpkg ;;
    systemd-analyze) echo systemd ;;
    losetup | mount) echo mount ;;
    mkfs.ext4) echo e2fsprogs ;;
    mkfs.xfs) echo xfsprogs ;;
    *) echo "$1" ;;
  esac
}

# version_at_least MINIMUM COMMAND…: compares the first version number that the command prints.
version_at_least() {
  local output
  output=$(env -u JAVA_TOOL_OPTIONS -u JDK_JAVA_OPTIONS "${@:2}" 2>/dev/null) && [[ $output =~ [0-9]+(\.[0-9]+)* ]] &&
    printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort -V -c 2>/dev/null
}

# python_path COMMAND: prints the interpreter behind the command, if it is the right release and can create environments.
python_path() (
  # A version manager such as pyenv chooses by the current directory.
  cd "$ottla_source" && "$1" -c '
import ensurepip, os, sys, venv
if "%d.%d" % sys.version_info[:2] != sys.argv[1]:
    sys.exit(1)
print(os.path.realpath(sys.executable))' "$python_needed" 2>/dev/null
)

# Makes this machine's Python of the right release the `python3` of all scripts, in every directory.
link_python() {
  local path
  path=$(python_path "python$python_needed" || python_path python3) || return
  mkdir -p "$conda_tools/bin" && ln -sf "$path" "$conda_tools/bin/python3" && hash -r
}

# provide_venv FOLDER REQUIREMENTS: creates a Python environment with these packages, unless it is up to date.
provide_venv() {
  require python3
  if [ -x "$1/bin/python$python_needed" ] && cmp -s "$2" "$1/installed.txt"; then return; fi
  "$(python_path python3)" -m venv --clear "$1" &&
    again "$1/bin/pip" install --quiet --disable-pip-version-check --requirement "$2" &&
    cp "$2" "$1/installed.txt"
}

llvm_release() { rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p'; }

# Prints the path of rustup's llvm-profdata, or else conda-forge's. That of another LLVM release may not read the compiler's profiles.
llvm_profdata() {
  local path
  path=$(rustc --print target-libdir 2>/dev/null)/../bin/llvm-profdata
  [ -x "$path" ] || path=$conda_tools/llvm-$(llvm_release)/bin/llvm-profdata
  echo "$path"
}

# Prints the path of the system's CA certificates, which differs between distributions.
system_ca_file() {
  local file
  for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    [ -s "$file" ] && echo "$file" && return
  done
}

# Whether a program is there, in a version that will do. A builtin of this shell is none that others can start.
has() {
  case $1 in
    libssl-dev) pkg-config --exists openssl 2>/dev/null ;;
    ca-certificates) system_ca_file >/dev/null ;;
    zlib1g-dev) has macos || pkg-config --exists zlib 2>/dev/null ;;
    macos) [ "$(uname -s)" = Darwin ] ;;
    linux) [ "$(uname -s)" = Linux ] ;;
    rust-macos) [ -d "$(rustc --print target-libdir --target aarch64-apple-darwin 2>/dev/null)" ] ;;
    libsasl2-modules-gssapi-mit)
      compgen -G '/usr/lib*/sasl2/libgssapiv2.so*' >/dev/null || compgen -G '/usr/lib/*/sasl2/libgssapiv2.so*' >/dev/null
      ;;
    postgresql) compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || has initdb ;;
    cargo) version_at_least "$rust_needed" cargo --version ;;
    rust-arm64) [ -d "$(rustc --print target-libdir --target aarch64-unknown-linux-gnu 2>/dev/null)" ] ;;
    llvm-tools) [ -x "$(llvm_profdata)" ] ;;
    clippy) cargo clippy --version >/dev/null 2>&1 ;;
    rustfmt) cargo fmt --version >/dev/null 2>&1 ;;
    java | javac) version_at_least $java_needed "$1" --version ;;
    mvn) version_at_least $maven_needed mvn --batch-mode --version ;;
    go) version_at_least $go_needed go version ;;
    node) version_at_least $node_needed node --version && has npm ;;
    python3) python_path "$conda_tools/bin/python3" >/dev/null || link_python ;;
    mdbook) version_at_least $mdbook_needed mdbook --version ;;
    chromium) type -P "${CHROMIUM:-chromium}" >/dev/null ;;
    docker-engine) has dockerd || docker info >/dev/null 2>&1 ;;
    x86-64) [ "$(uname -m)" = x86_64 ] ;;
    glibc) getconf GNU_LIBC_VERSION >/dev/null 2>&1 ;;
    root) [ "$(id -u)" -eq 0 ] ;;
    user-namespaces) unshare --map-root-user --net --pid --mount-proc --fork true 2>/dev/null ;;
    cgroup-v1) [ -e /sys/fs/cgroup/memory/tasks ] ;;
    history) git -C "$ottla_source" cat-file -e "$last_release" 2>/dev/null ;;
    *) type -P "$1" >/dev/null ;;
  esac
}

# Whether this machine uses Debian's packages, and they have a version of the tool that is new enough.
debian_supplies() {
  has apt-get || return
  case $1 in
    rust-arm64 | rust-macos | x86-64 | linux | glibc) false ;;
    # Debian's releases of these are too old.
    python3 | java | javac | mvn | go | node) false ;;
    cgroup-v1 | micromamba | mdbook | llvm-tools) false ;;
    # Its package would start a web server on port 80.
    nginx) false ;;
    # Its package may replace a client that was installed without an engine.
    docker-engine) ! has docker ;;
    cargo | clippy | rustfmt | rustup | cargo-fuzz | weed | helm | root | user-namespaces | history) false ;;
  esac
}

# How to get a tool that these scripts could not install.
advice_for() {
  case $1 in
    cargo) echo "Rust $rust_needed or newer (https://rustup.rs)" ;;
    rust-arm64) echo "Rust for arm64 (rustup target add aarch64-unknown-linux-gnu)" ;;
    rust-macos) echo "Rust for macOS (rustup target add aarch64-apple-darwin)" ;;
    cc) echo "a C compiler (gcc, or on macOS: xcode-select --install)" ;;
    c++) echo "a C++ compiler (g++ or gcc-c++, or on macOS: xcode-select --install)" ;;
    pkg-config) echo "pkg-config (the package may be named pkgconf)" ;;
    libssl-dev) echo "OpenSSL's headers, where pkg-config finds them (libssl-dev, openssl-devel or openssl)" ;;
    zlib1g-dev) echo "zlib's headers, where pkg-config finds them (zlib1g-dev, zlib-devel or zlib)" ;;
    libsasl2-modules-gssapi-mit) echo "Cyrus SASL's GSSAPI plugin ($1 or cyrus-sasl-gssapi)" ;;
    docker-engine) echo "a running Docker engine, or dockerd (Debian has it in docker.io)" ;;
    linux) echo "Linux" ;;
    x86-64) echo "an x86-64 machine" ;;
    glibc) echo "Linux with the GNU C library" ;;
    rustup) echo "rustup (https://rustup.rs)" ;;
    clippy | rustfmt) echo "$1 (rustup component add $1)" ;;
    llvm-tools) echo "$1 (rustup component add $1), or micromamba to install it" ;;
    cargo-fuzz) echo "cargo-fuzz (cargo install cargo-fuzz; rustup toolchain install nightly)" ;;
    java | javac) echo "a JDK $java_needed or newer, first on the PATH (https://adoptium.net), or micromamba to install it" ;;
    mvn) echo "Maven $maven_needed or newer, first on the PATH (https://maven.apache.org/download.cgi)" ;;
    python3) echo "Python $python_needed with venv and ensurepip, as python$python_needed or python3 on the PATH, or micromamba to install it" ;;
    go) echo "Go $go_needed or newer (https://go.dev/dl/), or micromamba to install it" ;;
    node) echo "Node.js $node_needed or newer with npm (https://nodejs.org), or micromamba to install it" ;;
    nginx) echo "nginx, or micromamba to install it" ;;
    weed) echo "weed (https://github.com/seaweedfs/seaweedfs), or micromamba to install it" ;;
    mdbook) echo "mdBook $mdbook_needed or newer (https://github.com/rust-lang/mdBook), or micromamba to install it" ;;
    helm) echo "helm (https://helm.sh/docs/intro/install/), or micromamba to install it" ;;
    root) echo 'root (sudo -E env "PATH=$PATH" "HOME=$HOME" CARGO_TARGET_DIR="$PWD/target/root" scripts/test.sh NAME)' ;;
    user-namespaces) echo "permission to create user namespaces, or root" ;;
    cgroup-v1) echo "a machine that is booted with cgroup v1" ;;
    history) echo "a git clone that has commit $last_release" ;;
    *) if [ "$(package_of "$1")" = "$1" ]; then echo "$1"; else echo "$1 (Debian has it in $(package_of "$1"))"; fi ;;
  esac
}

# Installs a tool that Debian lacks, if micromamba is there and conda-forge has the tool.
install_from_conda() {
  local package programs=("$1") program
  case $1 in
    llvm-tools)
      has micromamba && again micromamba create --quiet -y -p "$conda_tools/llvm-$(llvm_release)" -c conda-forge "$1=$(llvm_release)" >&2
      return
      ;;
    python3) package="python=$python_needed" ;;
    java | javac) package="openjdk>=$java_needed" programs=(java javac jcmd keytool) ;;
    go) package="go-nocgo>=$go_needed" programs+=(gofmt) ;;
    node) package="nodejs>=$node_needed" programs+=(npm) ;;
    weed) package=seaweedfs ;;
    # Its wrapper in bin/ does not work through a link.
    nginx) package=nginx programs=(../sbin/nginx) ;;
    mdbook) package="mdbook=$mdbook_needed" ;;
    helm) package=kubernetes-helm ;;
    *) return 1 ;;
  esac
  has micromamba && again micromamba create --quiet -y -p "$conda_tools/$1" -c conda-forge "$package" >&2 || return
  mkdir -p "$conda_tools/bin"
  for program in "${programs[@]}"; do ln -sf "../$1/bin/$program" "$conda_tools/bin/"; done
  hash -r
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

# Whether this user may install packages. At a terminal, sudo may ask for a password.
may_install() {
  type -P apt-get >/dev/null && { [ "$(id -u)" -eq 0 ] || sudo -n true 2>/dev/null || { [ -t 0 ] && has sudo && sudo -v; }; }
}

# install_packages PACKAGE…, with the lists of packages that are there, or new ones. Another installation may be under way.
install_packages() {
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300)
  [ "$(id -u)" -eq 0 ] || apt=(sudo -n "${apt[@]}")
  "${apt[@]}" install -y --no-install-recommends "$@" >/dev/null 2>&1 </dev/null && return
  "${apt[@]}" update >/dev/null </dev/null
  "${apt[@]}" install -y --no-install-recommends "$@" >/dev/null </dev/null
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

# For cargo, in development builds: selects the features that the tests have, so that no library is compiled twice.
# shellcheck disable=SC2034
as_tested=(--workspace --features tokio/test-util)

# install_available TOOL…: installs the missing tools that Debian or conda-forge has. If this user cannot install Debian's
# packages, prints one command for all of them and exits.
install_available() {
  local tool packages=() others=()
  for tool in $(printf '%s\n' "$@" | sort -u); do
    if has "$tool"; then
      continue
    elif debian_supplies "$tool"; then
      packages+=($(package_of "$tool"))
    else
      others+=("$tool")
    fi
  done
  if [ ${#packages[@]} -gt 0 ]; then
    echo "missing packages: ${packages[*]}" >&2
    if ! { may_install && echo "installing them…" >&2 && again install_packages "${packages[@]}"; }; then
      echo "They could not be installed. On Debian, run this command as root, and then start again:" >&2
      echo "  apt-get update && apt-get install --no-install-recommends ${packages[*]}" >&2
      [[ " ${others[*]} " != *" cargo "* ]] || echo "You also need $(advice_for cargo)." >&2
      exit 2
    fi
  fi
  for tool in "${others[@]}"; do has "$tool" || install_from_conda "$tool" || true; done
}

# missing_tools TOOL…: prints a line of advice for each tool that is missing or too old.
missing_tools() {
  local tool
  for tool in "$@"; do has "$tool" || advice_for "$tool"; done
}

# require TOOL…
require() {
  local missing
  # librdkafka is built from source.
  [[ " $* " != *" cargo "* ]] || set -- "$@" cc c++ make pkg-config libssl-dev zlib1g-dev
  install_available "$@"
  missing=$(missing_tools "$@")
  [ -n "$missing" ] || return 0
  sort -u <<<"$missing" | sed 's/^/missing: /' >&2
  echo "Install what is missing, and then start again." >&2
  exit 2
}

# Exports OTTLA_BIN. If it is not set, it names a fresh development build.
require_ottla() {
  if [ -z "${OTTLA_BIN:-}" ]; then
    require cargo
    cargo build --quiet --manifest-path "$ottla_source/Cargo.toml" "${as_tested[@]}" --bin ottla --locked >&2
    OTTLA_BIN=${CARGO_TARGET_DIR:-$ottla_source/target}/debug/ottla
  fi
  export OTTLA_BIN
}
