#!/bin/sh
# Gives a process what a pod has: an address, its own ports, and a ServiceAccount. It runs in new network and mount
# namespaces, in its cluster's folder. Arguments: the last two bytes of the address, the namespace, the token, the command.
set -e
link=pod$(readlink /proc/self/ns/net | tr -dc 0-9)
ip link add eth0 address "$(printf '52:54:00:01:%02x:%02x' "$1" "$2")" type veth peer name "$link" netns farshore-bed
ip -netns farshore-bed link set "$link" master bed up
ip address add "10.77.$1.$2/16" dev eth0
ip link set eth0 up
ip link set lo up

mount -t tmpfs tmpfs /run
account=/run/secrets/kubernetes.io/serviceaccount
mkdir -p $account
cp ../pki/ca.crt $account
printf %s "$3" >$account/namespace
printf %s "$4" >$account/token
shift 4
exec "$@"
