apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: topolvm.io
spec:
  attachRequired: false
  podInfoOnMount: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: topolvm
provisioner: topolvm.io
parameters: {topolvm.io/device-class: bed, csi.storage.k8s.io/fstype: ext4}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
# On the disk with sectors of 4 KiB.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: topolvm-4k
provisioner: topolvm.io
parameters: {topolvm.io/device-class: wide, csi.storage.k8s.io/fstype: ext4}
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: topolvm
driver: topolvm.io
deletionPolicy: Delete
