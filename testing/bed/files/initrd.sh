#!/busybox sh
# Mounts the root disk, ROOT. The kernel has NVMe built in and would need no initrd for that, but QEMU 7.2's NVMe
# controller stalls when its queue is full, as it is while a journal is replayed after a power cut.
set -e
for module in /*.ko; do /busybox insmod "$module"; done
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 "$ROOT" /root
/busybox umount /dev
exec /busybox switch_root /root /sbin/init
