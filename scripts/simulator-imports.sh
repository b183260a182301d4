#!/usr/bin/env bash
# Fails if the simulator imports a C library function for files, sockets, threads, time or randomness that
# tests/sim/host-functions.txt does not list. The simulated functions are not imports, because the binary defines them.
#
#   scripts/simulator-imports.sh SIM_BINARY
set -euo pipefail
[[ $# -eq 1 && -f $1 ]] || { sed -n '2,5s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2 && exit 2; }
exceptions=$(dirname "${BASH_SOURCE[0]}")/../tests/sim/host-functions.txt

# Other imports are not checked, because they differ between build profiles and between releases of the C library.
patterns=(
  # Files
  '(f|fre|fd)?open(at|dir)?' 'creat' 'close(dir|_range)?' 'p?(read|write)v?(64v)?2?' '(read|scan|seek|rewind)dir(_r)?' 'getdents' 'lseek'
  '[fl]?stat(at|x|fs|vfs)?' '(f|e|eu)?access(at)?' '(mk|rm|f?ch)dir(at)?' 'mk(o?s|d)temp' 'rename(at2?)?' 'remove' '(un|sym|read)?link(at)?'
  'realpath' 'getcwd' '[fl]?ch(mod|own)(at)?' '[fl]?utime(s|ns|nsat)?' '[fl]?(get|set|list|remove)xattr' 'f?truncate' '(f|fdata|m)?sync(fs)?'
  'sync_file_range' '(posix_)?(fallocate|fadvise)' 'readahead' 'flock' 'lockf' 'fcntl' 'ioctl' 'dup[23]?' 'pipe2?' 'sendfile' '(vm)?splice'
  'copy_file_range' 'memfd_create' '(aio|inotify)_.*'
  # Sockets
  'socket(pair)?' 'bind' 'listen' 'accept4?' 'connect' 'shutdown' '(send|recv)(to|from|m?msg)?' '[gs]etsockopt' 'get(sock|peer|host)name'
  'get(addr|name)info' 'gethostby.*' 'getifaddrs' 'p?(poll|select)' 'epoll_.*' '(event|signal)fd.*'
  # Threads and processes
  'pthread_(create|.*join.*|cancel|kill|(cond|barrier)_.*wait|(mutex|rwlock|spin)_.*lock)' 'thrd_(create|join|sleep|yield)' 'cnd_.*wait'
  'mtx_.*lock' 'sem_.*wait' 'sched_(yield|get.*|set.*)' 'v?fork' 'clone' 'exec[lv].*' 'posix_spawnp?' 'system' 'popen' 'wait(id|pid|[34])?'
  'kill' 'get(p?pid|tid|rusage|loadavg)' '(get|set|p)rlimit' 'sys(call|conf|info)' 'uname'
  # Time. Several of these make no system call, so the seccomp filter cannot see them.
  'times?' 'gettimeofday' 'timespec_get' 'clock(_.*)?' '(u|nano)?sleep' 'pause' 'alarm' 'setitimer' 'timer(fd)?_.*' 'localtime(_r)?'
  # Randomness
  'get(random|entropy)' 'arc4random.*' 's?rand(om)?(_r)?' '.rand48'
)

imports=$(nm --dynamic --undefined-only "$1" | sed -n 's/.* \([^ @]*\)@GLIBC_.*/\1/p' | sort -u)
[ -n "$imports" ] || { echo "$1 imports nothing from the GNU C library; name a build of tests/sim" >&2 && exit 2; }
unlisted=$(grep -xE -f <(printf '(%s)(64)?\n' "${patterns[@]}") <<<"$imports" | grep -vxFf <(sed 's/#.*//' "$exceptions" | xargs -n 1)) || true
if [ -n "$unlisted" ]; then
  echo "The simulator does not simulate these functions: ${unlisted//$'\n'/ }" >&2
  echo "Use others, or define them in tests/sim/src/os/calls. If no simulated node calls them, list them in tests/sim/host-functions.txt." >&2
  exit 1
fi
echo "simulator-imports: ok"
