# What the administrator of each site has set up.
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachineClusterInstancetype
metadata: {name: general.small}
spec: {cpu: {guest: 1}, memory: {guest: 2Gi}}
---
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachineClusterPreference
metadata: {name: enterprise-linux}
spec: {devices: {preferredDiskBus: virtio}, preferredTerminationGracePeriodSeconds: 180}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: office, namespace: default}
spec: {config: '{"type": "bridge", "bridge": "br-office"}'}
