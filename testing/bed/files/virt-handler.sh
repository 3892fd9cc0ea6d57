#!/bin/sh
# Starts KubeVirt's virt-handler, with what its pod would give it. Nothing calls its ports, so it has no certificates.
set -e
# Its device plugins offer these to the launchers. The mode is the one that its init container sets.
modprobe -a kvm_amd tun vhost_net
udevadm settle
chmod 666 /dev/kvm
# It gives a launcher's sockets and disks to the user of this name.
grep -q ^qemu: /etc/passwd || echo qemu:x:107:107::/:/bin/false >>/etc/passwd
mount --mkdir --bind --make-private /var/lib/kubelet/pods /pods
mkdir -p /run/kubevirt /var/lib/kubevirt-node-labeller /etc/virt-handler/clientcertificates /etc/virt-handler/servercertificates
sed "s/$TOKEN-kubelet/${HOST%-*}-virt-handler/" /run/kubelet.kubeconfig >/run/virt-handler.kubeconfig

# What libvirt would say of the node. virt-handler panics without the empty elements.
cd /var/lib/kubevirt-node-labeller
echo '<cpu/>' >supported_features.xml
echo '<capabilities>
  <host><cpu/><topology><cells/></topology></host>
  <guest><arch name="x86_64"><machine>q35</machine></arch></guest>
</capabilities>' >capabilities.xml
echo '<domainCapabilities><cpu>
  <mode name="host-model"><model usable="yes">Westmere</model><vendor>AMD</vendor></mode>
</cpu></domainCapabilities>' >virsh_domcapabilities.xml

# A launcher drops an event that it cannot deliver in 20 seconds. The resync makes up for it.
NODE_NAME=$NODE setsid --fork virt-handler --kubeconfig /run/virt-handler.kubeconfig --hostname-override "$NODE" \
    --pod-ip-address "$ADDRESS" --listen 127.0.0.1 --max-devices 4 --domain-resync-period-seconds 60 \
    >>/var/log/virt-handler.log 2>&1
