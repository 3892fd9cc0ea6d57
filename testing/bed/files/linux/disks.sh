#!/bin/bash
# Makes the guest's disks from a Debian in ./guest: root.img, which boots, and log.img, with PostgreSQL's log.
# The arguments are a node's system, whose kernel the guest gets, and a static BusyBox.
set -euo pipefail
node=$1 busybox=$2 files=$(dirname "$0")
kernel=$(ls "$node/lib/modules")

install "$busybox" guest/usr/bin/busybox
install "$files"/{boot,dhcp}.sh guest/etc
cp "$files/inittab" guest/etc
ln -sf /usr/bin/busybox guest/sbin/init
# The guest agent runs the first, and the power button the second.
printf '#!/bin/sh\nexec busybox poweroff\n' | install /dev/stdin guest/sbin/shutdown
install -D guest/sbin/shutdown guest/etc/acpi/PWRF/00000080

chroot guest install -d -o postgres /log/wal
chroot --userspec postgres:postgres guest /usr/lib/postgresql/15/bin/initdb --no-sync --no-locale --auth trust \
    --data-checksums --waldir /log/wal /var/lib/postgresql/data
echo 'host all all all trust' >>guest/var/lib/postgresql/data/pg_hba.conf
cat "$files/postgresql.conf" >>guest/var/lib/postgresql/data/postgresql.conf

# Otherwise the guest would initialize the inode tables, and flood the link.
format() { mke2fs -q -t ext4 -b 4096 -E "lazy_itable_init=0,offset=$1" -d "${@:2}"; }
format 0 guest/log log.img 128M
rm -r guest/log/wal
truncate --size 2G root.img
format $((32 << 20)) guest root.img 2016M
printf '1M,31M,e,*\n,\n' | sfdisk --quiet root.img

"$files/../make-initrd.sh" "$node" "$busybox" virtio_net virtio_console evdev button >guest.initrd
# The serial console is slow under emulation, and so are the self-tests.
echo 'DEFAULT linux initrd=initrd ROOT=/dev/vda2 console=ttyS0 quiet panic=-1 mitigations=off nokaslr norandmaps' \
    'cryptomgr.notests init_on_alloc=0 nowatchdog no_timer_check' >syslinux.cfg
mformat -i root.img@@1M -T $((31 << 11)) -H 2048 -h 64 -s 32
mcopy -i root.img@@1M "$node/boot/vmlinuz-$kernel" ::linux
mcopy -i root.img@@1M guest.initrd ::initrd
mcopy -i root.img@@1M syslinux.cfg ::
syslinux --offset $((1 << 20)) --install root.img
dd if=/usr/lib/SYSLINUX/mbr.bin of=root.img conv=notrunc status=none
