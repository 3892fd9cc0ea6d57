#!/bin/sh
# Process 1 of a node. The kernel's command line gives NODE, HOST, ADDRESS, GATEWAY, PODS, SERVER and TOKEN.
set -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mkdir -p /dev/pts /dev/shm /etc/cni/net.d
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /dev/shm
mount -t tmpfs tmpfs /run
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --make-rshared /
mkdir -p /run/lock /var/lib/cni
# A power cut can leave empty files in this cache, and containerd then never removes their pods.
mount -t tmpfs tmpfs /var/lib/cni
modprobe -a virtio_net virtio_scsi sd_mod dm_mod dm_thin_pool dm_multipath dm_service_time loop overlay br_netfilter veth nf_conntrack

hostname "$HOST"
ip link set lo up
ip address add "$ADDRESS/16" dev eth0
ip link set eth0 up
ip route add default via "$GATEWAY"
echo 1 >/proc/sys/net/ipv4/ip_forward

# udev, multipath and LVM have Debian's settings. Its multipathd takes only the LUNs that were added.
/lib/systemd/systemd-udevd --daemon
udevadm trigger --action add --subsystem-match block --settle
[ ! -e /dev/sda ] || multipath -a /dev/sda
multipathd
vgchange --activate y bed || vgs bed || vgcreate bed /dev/vda

cat >/etc/cni/net.d/10-bed.conflist <<EOF
{"cniVersion": "1.0.0", "name": "bed", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
  "ipam": {"type": "host-local", "dataDir": "/run/cni", "ranges": [[{"subnet": "$PODS"}]]}}]}
EOF
for user in kubelet proxy; do
    cat >/run/$user.kubeconfig <<EOF
{"apiVersion": "v1", "kind": "Config", "current-context": "bed",
 "clusters": [{"name": "bed", "cluster": {"server": "https://$SERVER:6443", "certificate-authority": "/etc/bed/ca.crt"}}],
 "users": [{"name": "bed", "user": {"token": "$TOKEN-$user"}}],
 "contexts": [{"name": "bed", "context": {"cluster": "bed", "user": "bed"}}]}
EOF
done

# An emulated kubelet polls so much that it would starve the pods. As under systemd, the daemons share one cgroup.
# Its weight is above that of all pods together, so that the kubelet of a busy node still sends its heartbeats.
mkdir /sys/fs/cgroup/system
echo +cpu >/sys/fs/cgroup/cgroup.subtree_control
echo 60 >/sys/fs/cgroup/system/cpu.weight
echo $$ >/sys/fs/cgroup/system/cgroup.procs

# Go's runtime sleeps for microseconds thousands of times a second, and an emulated context switch is slow.
# Late timers and long time slices make a quarter of the switches.
echo 50000000 >/proc/$$/timerslack_ns
mount -t debugfs none /sys/kernel/debug
echo NO_WAKEUP_PREEMPTION >/sys/kernel/debug/sched/features
echo 200000000 >/sys/kernel/debug/sched/latency_ns
echo 40000000 >/sys/kernel/debug/sched/min_granularity_ns

# Memory is cheap here, and emulated garbage collection is not.
export GOGC=400
service() {
    while :; do
        "$@" >>"/var/log/$1.log" 2>&1 || sleep 2
    done
}
service containerd &
service kube-proxy --kubeconfig /run/proxy.kubeconfig --hostname-override "$NODE" --proxy-mode nftables \
    --conntrack-max-per-core 0 --iptables-sync-period 5m &
until [ -S /run/containerd/containerd.sock ]; do sleep 1; done
service kubelet --config /etc/bed/kubelet.yaml --kubeconfig /run/kubelet.kubeconfig --hostname-override "$NODE" \
    --node-ip "$ADDRESS" --node-labels "kubernetes.io/hostname=$HOST" --housekeeping-interval 5m &

# The bed's way to run commands here. Only its own network namespace reaches the port.
service busybox nc -ll -p 2222 -e /bin/sh &
wait
