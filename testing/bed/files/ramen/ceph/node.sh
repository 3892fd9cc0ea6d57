#!/bin/sh
# Starts ceph-csi's node plugin. As a pod, the same programs would only be slower.
set -e
modprobe rbd
mkdir -p /tmp/csi/keys
socket=/run/rbd.sock
setsid --fork cephcsi --type rbd --drivername rbd.csi.ceph.com --nodeserver --nodeid "$NODE" \
    --endpoint unix://$socket --csi-addons-endpoint unix:///run/rbd-addons.sock >/var/log/cephcsi.log 2>&1
until [ -S $socket ]; do sleep 1; done
setsid --fork csi-node-driver-registrar --csi-address $socket --kubelet-registration-path $socket --timeout 1m \
    --plugin-registration-path /var/lib/kubelet/plugins_registry >/var/log/registrar.log 2>&1
