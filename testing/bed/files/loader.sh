#!/bin/sh
# Stands for a module loader, which would build DRBD for the node's kernel or bring it along. Where the story has taken
# the module from a node, it is in a folder that modprobe does not search.
set -e
module=/lib/modules/withheld/drbd.ko
[ -e $module ] || module=$(modinfo --filename drbd)
modprobe --all $(modinfo --field depends "$module" | tr , ' ')
insmod "$module" usermode_helper=disabled
if grep -q '^version: 9' /proc/drbd; then
    # Not modprobe, which skips the other dependencies when it cannot find the file of drbd.
    for needed in $(modinfo --field depends drbd_transport_tcp | tr , ' '); do
        [ -e "/sys/module/$needed" ] || modprobe "$needed"
    done
    insmod "$(modinfo --filename drbd_transport_tcp)"
fi
