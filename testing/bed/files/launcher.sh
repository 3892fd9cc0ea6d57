#!/bin/sh
# Stands for virt-launcher, libvirt, QEMU and swtpm: runs the guest on the pod's volumes until the pod is stopped.
set -e
while [ $# -gt 0 ]; do
    case $1 in
    --name) name=$2 ;;
    --uid) instance=$2 ;;
    esac
    shift
done
private=/var/run/kubevirt-private

for path in /dev/*; do
    [ -L "$path" ] || [ ! -b "$path" ] || set -- "$@" "${path##*/}=$path"
done
for folder in "$private"/vmi-disks/*; do
    [ -d "$folder" ] || continue
    # Where a volume is as small as its claim, virt-handler gives the image all free space but 128 KiB. Real volumes
    # are large enough for blocks of 4 KiB.
    if [ ! -e "$folder/disk.img" ]; then
        truncate --size $((($(stat --file-system --format '%a * %S' "$folder") - 131072) / 4096 * 4096)) "$folder/disk.img"
        sync "$folder/disk.img" "$folder"
    fi
    set -- "$@" "${folder##*/}=$folder/disk.img"
done
tpm=$private/libvirt/qemu/swtpm
if [ -d $tpm ]; then
    # Private, like swtpm's files: a copy that loses their owner is of no use.
    (umask 077 && : >>$tpm/records)
    sync $tpm/records $tpm
    set -- "$@" "tpm=$tpm/records"
fi

trap 'kill "$guest"; wait; exit 0' TERM
guest write 10.77.0.1:9100 "$name" "$instance" "$@" &
guest=$!
wait "$guest"
