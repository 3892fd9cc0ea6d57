#!/bin/sh
# Process 1 of a node. The kernel's command line gives $address.
export PATH=/usr/sbin:/sbin:/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
modprobe -a virtio_pci virtio_blk virtio_net virtio_console
ip link set lo up
# To the peer, and to QEMU's stand-in for the host's loopback.
ip address add "$address/24" dev eth0 && ip link set eth0 up
ip address add 10.0.2.15/24 dev eth1 && ip link set eth1 up
until [ -e /dev/vport*p1 ]; do sleep 0.1; done
exec 3<>"$(echo /dev/vport*p1)"
echo ready >&3
answer() {
    (eval "set -e; $1") </dev/null >/tmp/output 2>&1 3>&-
    code=$?
    cat /tmp/output >&3
    printf '\n@exit %s\n' $code >&3
}
# A command on each line. One that hangs does not block those that collect the evidence. The loop has no children, because
# the end of one would interrupt `read`. When the host hangs up this ends, the kernel panics, and QEMU ends too.
(while read -r command <&3; do (answer "$command" &); done)
exit
