apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: db01
  namespace: shop
spec:
  runStrategy: Always
  template:
    metadata:
      labels: {app: db}
    spec:
      terminationGracePeriodSeconds: 180
      domain:
        # libvirt finds no named model usable on the emulated processor.
        cpu: {model: host-passthrough, sockets: 1, maxSockets: 1}
        memory: {guest: 256Mi}
        # A larger share of the node, because libvirt has only 15 seconds to open its socket.
        resources: {requests: {cpu: 300m}}
        devices:
          autoattachGraphicsDevice: false
          autoattachMemBalloon: false
          # Leaves out the SCSI controller, which the BIOS would scan.
          disableHotplug: true
          interfaces:
            - {name: default, masquerade: {}}
          disks:
            - {name: root, bootOrder: 1, disk: {bus: virtio}}
            - {name: log, disk: {bus: virtio}}
      networks:
        - {name: default, pod: {}}
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: db01-root}}
        - {name: log, persistentVolumeClaim: {claimName: db01-log}}
---
apiVersion: v1
kind: Service
metadata:
  name: db
  namespace: shop
spec:
  selector: {app: db}
  ports:
    - {port: 5432}
