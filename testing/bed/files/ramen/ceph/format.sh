#!/bin/sh
# Creates the configuration, the keys and the stores of a Ceph cluster with one OSD. The argument is its address.
set -eu
fsid=$(cat /proc/sys/kernel/random/uuid)
monitor="[v2:$1:3300,v1:$1:6789]"
cat >/etc/ceph/ceph.conf <<END
[global]
fsid = $fsid
mon_host = $monitor
keyring = /etc/ceph/keyring
log_file =
mon_allow_pool_size_one = true
mon_data_avail_crit = 1
mgr_initial_modules = iostat
osd_pool_default_size = 1
osd_pool_default_pg_autoscale_mode = off
osd_crush_chooseleaf_type = 0
[mon]
public_addr = $1
[mgr]
public_addr = $1
[osd]
public_addr = $1
cluster_addr = $1
bluestore_block_size = 4294967296
END

key() { ceph-authtool /etc/ceph/keyring --gen-key --name "$@"; }
key mon. --create-keyring --cap mon 'allow *'
key client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
key mgr.a --cap mon 'allow profile mgr' --cap osd 'allow *'
key osd.0 --cap mon 'allow profile osd' --cap osd 'allow *' --cap mgr 'allow profile osd'
key client.mirror --cap mon 'profile rbd-mirror' --cap osd 'profile rbd'
key client.csi --cap mon 'profile rbd' --cap osd 'profile rbd' --cap mgr 'allow rw'

mkdir -p /run/ceph /tmp/csi/keys /var/lib/ceph/mon/ceph-a /var/lib/ceph/mgr/ceph-a /var/lib/ceph/osd/ceph-0
monmaptool --create --fsid "$fsid" --addv a "$monitor" /tmp/monmap
ceph-mon --mkfs --id a --monmap /tmp/monmap --keyring /etc/ceph/keyring
ceph-osd --mkfs --id 0 --no-mon-config --osd-uuid "$(cat /proc/sys/kernel/random/uuid)"
