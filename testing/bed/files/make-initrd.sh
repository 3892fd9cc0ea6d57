#!/bin/bash
# Prints an initrd that mounts a virtio disk. The arguments are a system with the kernel, a static BusyBox, and more modules.
set -euo pipefail
initrd=$(mktemp --directory -p .)
mkdir "$initrd"/{dev,root}
cp "$2" "$initrd/busybox"
install "$(dirname "$0")/initrd.sh" "$initrd/init"
modprobe --dirname "$1" --set-version "$(ls "$1/lib/modules")" --show-depends --all virtio_pci virtio_blk "${@:3}" |
    awk -v to="$initrd" '$1 == "insmod" && !seen[$2]++ { printf "%s %s/%02d.ko\n", $2, to, ++count }' | xargs -L 1 cp
cd "$initrd"
find . | ./busybox cpio -o -H newc
