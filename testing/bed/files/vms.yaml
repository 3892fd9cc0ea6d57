apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
# The shape of the RHEL 9 template of kubevirt/common-templates, with a small disk and a persistent TPM. Its owner keeps
# it on the database nodes: the last node of each site.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: db01
  namespace: shop
  labels:
    app: db01
    vm.kubevirt.io/template: rhel9-server-tiny
spec:
  runStrategy: RerunOnFailure
  dataVolumeTemplates:
    - apiVersion: cdi.kubevirt.io/v1beta1
      kind: DataVolume
      metadata:
        name: db01
      spec:
        sourceRef: {kind: DataSource, name: rhel9, namespace: kubevirt-os-images}
        storage:
          resources:
            requests:
              storage: 64Mi
  template:
    metadata:
      annotations:
        vm.kubevirt.io/os: rhel9
        vm.kubevirt.io/workload: server
        vm.kubevirt.io/flavor: tiny
      labels:
        kubevirt.io/domain: db01
        kubevirt.io/size: tiny
    spec:
      architecture: amd64
      nodeSelector:
        tier: database
      terminationGracePeriodSeconds: 180
      domain:
        cpu: {sockets: 1, cores: 1, threads: 1}
        memory: {guest: 1536Mi}
        features:
          smm: {enabled: true}
        firmware:
          bootloader:
            efi: {}
        devices:
          rng: {}
          tpm: {persistent: true}
          disks:
            - {name: rootdisk, disk: {bus: virtio}}
            - {name: cloudinitdisk, disk: {bus: virtio}}
          interfaces:
            - {name: default, model: virtio, masquerade: {}}
      networks:
        - {name: default, pod: {}}
      volumes:
        - name: rootdisk
          dataVolume: {name: db01}
        - name: cloudinitdisk
          cloudInitNoCloud:
            userData: |-
              #cloud-config
              user: cloud-user
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: web01-root
  namespace: shop
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  resources:
    requests:
      # The provisioner rounds this up, as LVM does.
      storage: 50M
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: web01-data
  namespace: shop
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Filesystem
  resources:
    requests:
      storage: 64Mi
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: installer
  namespace: shop
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  resources:
    requests:
      storage: 16Mi
---
# A Block disk, a Filesystem disk and a CD-ROM. It may run anywhere, but prefers east-1 to the database node.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: web01
  namespace: shop
spec:
  runStrategy: Always
  template:
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: tier, operator: DoesNotExist}
      domain:
        memory: {guest: 512Mi}
        devices:
          disks:
            - {name: root, disk: {bus: virtio}}
            - {name: data, disk: {bus: virtio}}
            - {name: cdrom, cdrom: {bus: sata}}
      volumes:
        - name: root
          persistentVolumeClaim: {claimName: web01-root}
        - name: data
          persistentVolumeClaim: {claimName: web01-data}
        - name: cdrom
          persistentVolumeClaim: {claimName: installer, readOnly: true}
