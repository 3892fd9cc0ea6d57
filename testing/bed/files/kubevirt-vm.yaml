apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
# With a node, so that it can get its boot sector before the VM starts.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app01, namespace: shop, annotations: {volume.kubernetes.io/selected-node: east-1}}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
# The smallest VM for KubeVirt's own launcher.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: app01
  namespace: shop
spec:
  runStrategy: Halted
  template:
    spec:
      # The guest ignores the power button.
      terminationGracePeriodSeconds: 0
      domain:
        cpu: {model: Westmere, sockets: 1, maxSockets: 1}
        memory: {guest: 32Mi}
        # A larger share of the node, because libvirt has only 15 seconds to open its socket.
        resources: {requests: {cpu: 300m}}
        devices:
          autoattachPodInterface: false
          autoattachGraphicsDevice: false
          autoattachMemBalloon: false
          # Leaves out the SCSI controller, which the BIOS would scan.
          disableHotplug: true
          disks:
            - {name: root, bootOrder: 1, disk: {bus: virtio}}
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: app01}}
