# shellcheck shell=bash disable=SC2034,SC2154  # It shares variables with its callers and with scripts/requirements.sh.
# Selects the architecture that packages and images are built for: DEPLOY_ARCH, or this machine's. Source it after
# scripts/requirements.sh. A cross build calls qemu by name, and registers no binary format or dpkg architecture on this machine.

case ${DEPLOY_ARCH:-} in
  '') machine=$(uname -m) ;;
  amd64 | x86_64) machine=x86_64 ;;
  arm64 | aarch64) machine=aarch64 ;;
  *)
    echo "DEPLOY_ARCH=$DEPLOY_ARCH is not supported; use amd64 or arm64" >&2
    exit 2
    ;;
esac
triple=$machine-unknown-linux-gnu

# `sysroot` is the prefix of the target's files, `tool_prefix` that of its binutils, and `emulator` that of its commands.
is_cross=false sysroot='' tool_prefix='' emulator=()
if [ "$machine" != "$(uname -m)" ]; then
  if [ "$machine" != aarch64 ]; then
    echo "DEPLOY_ARCH=$DEPLOY_ARCH needs an x86-64 machine; only arm64 can be cross-built" >&2
    exit 2
  fi
  is_cross=true
  sysroot=$(realpath -m "${CARGO_TARGET_DIR:-$ottla_source/target}/sysroot-arm64")
  tool_prefix=aarch64-linux-gnu-
  emulator=(qemu-aarch64 -L "$sysroot")
fi

# Unpacks Debian's arm64 packages of OpenSSL and of the Kafka image's programs. The package lists are private, so it needs no root.
unpack_sysroot() (
  mkdir -p "$(dirname "$sysroot")" && work=$(mktemp -d "$sysroot.XXXXXX") || exit
  trap 'rm -rf "$work"' EXIT
  cd "$work" && mkdir -p {lists,archives}/partial root/usr/{bin,lib} && ln -s usr/{bin,lib} root/ && touch status || exit
  cat >apt.conf <<EOF
#clear APT::Architectures;
#clear APT::Update;
APT { Architecture "arm64"; Architectures { "arm64"; }; Sandbox::User "$(id -un)"; };
Dir { State::Lists "$work/lists"; State::Status "$work/status"; Cache "$work"; };
EOF
  # A third party's repository may fail without harm. If Debian's does, the download fails too.
  apt-get -qq -c apt.conf update || true
  apt-get -qq -c apt.conf install --download-only --no-install-recommends libssl-dev bash busybox netcat-openbsd procps || exit
  for package in archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink --directory root || exit
  done
  # The openssl-sys crate takes a single include directory.
  cp root/usr/include/aarch64-linux-gnu/openssl/* root/usr/include/openssl/ && mv --no-target-directory root "$sysroot"
)

# Provides the target's programs and libraries, and the emulator that runs them.
require_sysroot() {
  $is_cross || return 0
  require qemu-aarch64 dpkg-deb
  if [ ! -d "$sysroot" ] && ! { has apt-get && again unpack_sysroot >&2; }; then
    echo "cannot download Debian's arm64 packages; cross-build on Debian, or build on an arm64 machine" >&2
    exit 2
  fi
}

# Sets up the environment in which cargo builds for the target.
require_toolchain() {
  if $is_cross; then require "${tool_prefix}g++" rust-arm64; fi
  require cargo cc make
  $is_cross || return 0
  require_sysroot
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=${tool_prefix}gcc
  export OPENSSL_INCLUDE_DIR=$sysroot/usr/include OPENSSL_LIB_DIR=$sysroot/usr/lib/aarch64-linux-gnu
  # librdkafka's configure script does not know cargo's target. It reads these, and must not find this machine's libraries.
  export CC=${tool_prefix}gcc CXX=${tool_prefix}g++ AR=${tool_prefix}ar HOST_CC=cc HOST_CXX=c++ HOST_AR=ar
  export LD=${tool_prefix}ld NM=${tool_prefix}nm RANLIB=${tool_prefix}ranlib STRIP=${tool_prefix}strip
  export CPPFLAGS=-I$OPENSSL_INCLUDE_DIR LDFLAGS=-L$OPENSSL_LIB_DIR PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH=''
}

# target_program NAME: prints the path of one of the target's programs.
target_program() {
  if $is_cross; then echo "$sysroot/usr/bin/$1"; else type -P "$1"; fi
}

# is_dynamic PROGRAM: whether it needs a dynamic loader.
is_dynamic() { [[ $(LC_ALL=C readelf --program-headers "$1") == *INTERP* ]]; }

# check_architecture PROGRAM: exits if it was built for another processor, because a package or image of it would never start.
check_architecture() {
  local built_for
  built_for=$(LC_ALL=C readelf --file-header "$1" | sed -n 's/^ *Machine: *//p')
  if [[ $machine == aarch64 && $built_for != AArch64 || $machine == x86_64 && $built_for != *X86-64 ]]; then
    echo "$1 is built for $built_for, but the target is $machine; set DEPLOY_ARCH to match it, or use another binary" >&2
    exit 2
  fi
}
