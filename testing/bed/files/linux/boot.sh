#!/usr/bin/busybox sh
# What the guest does before it starts its services. BusyBox is its init, to keep the emulated boot short.
set -e
# The shell finds its other commands through /proc.
/usr/bin/busybox mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mkdir /dev/shm
mount -t tmpfs tmpfs /dev/shm
mount -t tmpfs tmpfs /run
mount -t ext4 /dev/vdb /log
ip link set lo up
ip link set eth0 up
udhcpc -q -s /etc/dhcp.sh
ln -s /dev/vport*p1 /dev/guest-agent
