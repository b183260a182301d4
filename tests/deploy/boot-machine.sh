#!/usr/bin/env bash
# Boots systemd as the first process of new namespaces: boot-machine.sh FOLDER. machines.py starts it.
#
# The machine sees this system's /usr, /etc and /var, but its changes go to FOLDER. It starts none of this system's services, and has
# no devices and no writable kernel settings.
set -euo pipefail
[ $$ -eq 1 ] || { echo "boot-machine: this must be the first process of its namespaces" >&2 && exit 2; }
home=${1:?} root=$1/root
mkdir -p "$root"
mount -t tmpfs -o mode=755 tmpfs "$root"
mkdir -p "$root"/{proc,sys,dev,run,tmp,root,home,old}
for name in usr etc var; do
  mkdir -p "$home/$name"/{upper,work} "$root/$name"
  mount -t overlay -o "lowerdir=/$name,upperdir=$home/$name/upper,workdir=$home/$name/work" overlay "$root/$name"
done
cp -P /bin /sbin /lib* "$root"
mkdir -p "$home/disk" "$root/var/lib/ottla"
mount --bind "$home/disk" "$root/var/lib/ottla"

mount -t proc proc "$root/proc"
mount --bind -o ro "$root/proc/sys" "$root/proc/sys"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for name in null zero full random urandom tty; do cp -a "/dev/$name" "$root/dev"; done
mkdir "$root"/dev/{pts,shm}
mount -t devpts -o newinstance devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"

cd "$root"
pivot_root . old
umount --lazy /old
cd /
if [ ! -e /etc/ottla ]; then
  rm -rf /etc/systemd/system/* /usr/lib/systemd/system/*.target.wants /usr/lib/systemd/system-generators /var/log/journal
  systemd-id128 new >/etc/machine-id
  : >/etc/fstab
fi
exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio env -i container=ottla-test /usr/lib/systemd/systemd --unit=multi-user.target
