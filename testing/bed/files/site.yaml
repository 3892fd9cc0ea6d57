# What each site has of KubeVirt before Site Recovery is installed.
apiVersion: v1
kind: Namespace
metadata:
  name: kubevirt
---
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata:
  name: kubevirt
  namespace: kubevirt
spec:
  configuration:
    # That gate needs the token of a pod, and virt-handler is a plain process here.
    developerConfiguration: {disabledFeatureGates: [NodeRestriction]}
    virtualMachineOptions:
      # The launcher image has no program for that sidecar.
      disableSerialConsoleLog: {}
---
# The golden image that the RHEL 9 template clones. Its disk is empty.
apiVersion: v1
kind: Namespace
metadata:
  name: kubevirt-os-images
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: rhel9
  namespace: kubevirt-os-images
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  resources:
    requests:
      storage: 64Mi
---
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataSource
metadata:
  name: rhel9
  namespace: kubevirt-os-images
spec:
  source:
    pvc:
      name: rhel9
      namespace: kubevirt-os-images
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: clone
  namespace: kubevirt-os-images
rules:
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes/source]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: clone
  namespace: kubevirt-os-images
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: clone
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: system:serviceaccounts
