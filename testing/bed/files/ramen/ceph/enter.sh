#!/bin/sh
# Runs a command in a site's own Debian with Ceph, from the site's folder. The mounts end with the command.
exec unshare --mount sh -ec '
    for folder in dev proc sys; do mount --rbind /$folder ceph/$folder; done
    exec env -i PATH=/usr/sbin:/usr/bin GOMAXPROCS=1 chroot ceph "$@"' sh "$@"
