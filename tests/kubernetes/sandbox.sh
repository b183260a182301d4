#!/usr/bin/env bash
# Runs a command in namespaces and cgroups in which a kubelet cannot change the host. HOME is a temporary folder.
#
#   tests/kubernetes/sandbox.sh COMMAND…
set -euo pipefail

# Prints the caller's cgroup in each v1 hierarchy, as "CONTROLLERS PATH".
own_cgroups() { awk -F: '$2 != "" && $2 !~ /=/ { print $2, $3 }' /proc/self/cgroup; }

clean_up() {
  # The kernel releases a cgroup shortly after its last process has ended.
  local group
  for group in "${groups[@]}"; do
    for _ in {1..100}; do
      find "$group" -type d -delete 2>/dev/null && break
      sleep 0.2
    done
  done
  rm -rf --one-file-system "$work"
}

if [ $$ -ne 1 ]; then
  work=$(mktemp -d -t ottla-kubernetes-XXXXXX) groups=()
  trap clean_up EXIT
  while read -r controllers path; do
    group=/sys/fs/cgroup/$controllers$path/${work##*/}
    mkdir "$group"
    groups+=("$group")
    if [ "$controllers" = cpuset ]; then cp "$group"/../cpuset.{cpus,mems} "$group"; fi
    # By default, all of the cluster would get the CPU time of one process on a busy machine.
    if [ -e "$group/cpu.shares" ]; then echo 8192 >"$group/cpu.shares"; fi
  done < <(own_cgroups)
  (
    for group in "${groups[@]}"; do echo 0 >"$group/cgroup.procs"; done
    HOME=$work TMPDIR=$work exec setpriv --pdeathsig KILL unshare --cgroup --ipc --net --uts --pid --mount-proc --kill-child "$0" "$@"
  )
  exit
fi

# cover FILE TEXT: shows a private file in place of the host's.
cover() {
  local file
  file=$(mktemp)
  echo "$2" >"$file"
  mount --bind "$file" "$1"
}

hostname worker
mount --bind "$HOME" "$HOME"
resolver=$(realpath /etc/resolv.conf)
mount -t tmpfs none /run
[[ $resolver != /run/* ]] || install -D /dev/null "$resolver"
cover "$resolver" 'nameserver 192.0.2.1'
for folder in /var/lib /var/log; do mount --bind "$(mktemp -d)" $folder; done
mount --bind /dev/null /dev/kmsg

umount --lazy /sys
mount --read-only -t sysfs none /sys
mount -t tmpfs none /sys/fs/cgroup
while read -r controllers _; do
  mount --mkdir -t cgroup -o "$controllers" none "/sys/fs/cgroup/$controllers"
done < <(own_cgroups)

# Only the network's settings belong to this namespace. The kubelet insists on the values below.
for folder in /proc/sys /proc/sys/net; do mount --bind $folder $folder; done
cover /proc/sys/kernel/keys/root_maxbytes 25000000
cover /proc/sys/kernel/keys/root_maxkeys 1000000
cover /proc/sys/kernel/panic 10
cover /proc/sys/kernel/panic_on_oops 1
cover /proc/sys/vm/overcommit_memory 1
cover /proc/sys/vm/panic_on_oom 0
for folder in /proc/sys /; do mount -o remount,bind,ro $folder; done
mount --make-rshared /

# This shell stays process 1, and reaps the containers' shims.
"$@"
