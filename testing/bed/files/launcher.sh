#!/bin/sh
# Stands for virt-launcher, libvirt and swtpm, and for QEMU unless the image has it:
# runs the guest on the pod's volumes until the pod is stopped.
set -e
while [ $# -gt 0 ]; do
    case $1 in
    --name) name=$2 ;;
    --namespace) [ "$2" = shop ] || export PREFIX=test: ;;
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

for volume; do
    guest install "${volume#*=}" "$name/${volume%%=*}"
done

if command -v qemu-system-x86_64; then
    cd $private
    until [ -e disks ]; do sleep 1; done
    set --
    # KubeVirt's settings: no cache, a pause at an error, and native I/O on block devices.
    while read -r volume io; do
        path=vmi-disks/$volume/disk.img
        [ -e "$path" ] || path=/dev/$volume io=${io:-native}
        set -- "$@" "$volume=$path"
        drives="$drives -drive file=$path,id=$volume,if=none,format=raw,cache=none,aio=${io:-threads},werror=stop,rerror=stop,discard=unmap"
        drives="$drives -device virtio-blk-pci-non-transitional,drive=$volume,bootindex=$#"
    done <disks
    export SERIAL=serial
    qemu-system-x86_64 -M q35 -accel tcg,tb-size=16 -m 32 -nodefaults -no-user-config -display none -daemonize $drives \
        -serial unix:serial,server=on,wait=off -monitor unix:monitor,server=on,wait=off
fi

trap 'kill "$guest"; wait; exit 0' TERM
guest write 10.77.0.1:9100 "$name" "$instance" "$@" &
guest=$!
wait "$guest"
