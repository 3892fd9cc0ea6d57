# No claim at all: there is nothing to replicate.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: cirros
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        resources: {requests: {memory: 128Mi}}
        devices: {disks: [{name: root, disk: {bus: virtio}}, {name: init, disk: {bus: virtio}}]}
      volumes:
      - {name: root, containerDisk: {image: "images.example/cirros:1"}}
      - {name: init, cloudInitNoCloud: {userData: "#!/bin/sh\necho up\n"}}
