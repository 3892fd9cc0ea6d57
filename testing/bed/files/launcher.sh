#!/bin/sh
# Stands for virt-launcher, libvirt and QEMU: runs the guest on the pod's block devices until the pod is stopped.
while [ $# -gt 0 ]; do
    case $1 in
    --name) name=$2 ;;
    --uid) instance=$2 ;;
    esac
    shift
done
trap 'kill "$guest"; wait; exit 0' TERM
guest write 10.77.0.1:9100 "$name" "$instance" &
guest=$!
wait "$guest"
