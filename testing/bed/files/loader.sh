#!/bin/sh
# Stands for LINBIT's /entry.sh, which would build DRBD for the node's kernel or bring it along. Like that, it loads the
# modules from /tmp/ko and leaves them there. Where the story has taken the module from a node, it is in a folder that
# modprobe does not search.
set -e
module=/lib/modules/withheld/drbd.ko
[ -e $module ] || module=$(modinfo --filename drbd)
transport=
if modinfo --field version "$module" | grep -q '^9'; then
    transport=$(modinfo --filename drbd_transport_tcp)
fi
for needed in $(modinfo --field depends "$module" $transport | tr , ' '); do
    [ "$needed" = drbd ] || modprobe "$needed"
done
[ "$LB_HOW" != deps_only ] || exit 0

echo "Building the module."
rm -rf /tmp/ko
mkdir -p /tmp/ko
cp "$module" $transport /tmp/ko
cd /tmp/ko
insmod ./drbd.ko usermode_helper=disabled
[ -z "$transport" ] || insmod ./drbd_transport_tcp.ko
