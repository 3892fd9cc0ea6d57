#!/bin/sh
# Starts the node's part of TopoLVM, on a thin pool of each disk. As pods, the same programs would only be slower.
set -e
modprobe dm_thin_pool
vgcreate wide /dev/vdc
echo 'device-classes:' >/run/lvmd.yaml
for group in bed wide; do
    lvcreate --thin --size 4G $group/pool
    echo "- {name: $group, volume-group: $group, type: thin, thin-pool: {name: pool, overprovision-ratio: 5}}" >>/run/lvmd.yaml
done
socket=/run/topolvm.sock
setsid --fork hypertopolvm topolvm-node --nodename "$NODE" --csi-socket $socket --embed-lvmd --config /run/lvmd.yaml \
    --metrics-bind-address 0 >/var/log/topolvm.log 2>&1
until [ -S $socket ]; do sleep 1; done
setsid --fork csi-node-driver-registrar --csi-address $socket --kubelet-registration-path $socket --timeout 1m \
    --plugin-registration-path /var/lib/kubelet/plugins_registry >/var/log/registrar.log 2>&1
