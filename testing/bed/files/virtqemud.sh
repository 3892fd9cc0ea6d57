#!/bin/sh
# Debian 12 has no virtqemud. libvirtd with only the QEMU driver does the same, on a socket of another name.
ln -sf libvirt-sock /run/libvirt/virtqemud-sock
exec /usr/sbin/libvirtd "$@"
