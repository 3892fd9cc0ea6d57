# Each site's storage, which the bed's provisioner serves.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: bed.example/lvm
volumeBindingMode: WaitForFirstConsumer
