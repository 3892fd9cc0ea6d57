#!/usr/bin/busybox sh
# Takes the address that virt-launcher has offered.
[ "$1" = bound ] || exit 0
ip address add "$ip/$mask" dev "$interface"
ip route add default via "$router"
