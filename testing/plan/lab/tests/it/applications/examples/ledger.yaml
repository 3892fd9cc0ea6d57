# A VM with its surroundings.
apiVersion: v1
kind: Secret
metadata: {name: ledger-init}
stringData: {userdata: "#cloud-config"}
---
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachineInstancetype
metadata: {name: small}
spec: {cpu: {guest: 1}, memory: {guest: 256Mi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: ledger-root}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: ledger, labels: {team: finance}}
spec:
  runStrategy: Always
  instancetype: {kind: VirtualMachineInstancetype, name: small}
  template:
    metadata: {labels: {app: ledger}}
    spec:
      domain: {devices: {}}
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: ledger-root}}
        - {name: init, cloudInitNoCloud: {secretRef: {name: ledger-init}}}
---
apiVersion: v1
kind: Service
metadata: {name: ledger, labels: {team: finance}}
spec: {type: NodePort, selector: {app: ledger}, ports: [{port: 443, nodePort: 30443}]}
---
apiVersion: route.openshift.io/v1
kind: Route
metadata: {name: ledger, annotations: {haproxy.router.openshift.io/timeout: 5m}}
spec: {host: ledger.example.com, to: {kind: Service, name: ledger}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all}
spec: {podSelector: {}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: office}
spec: {podSelector: {matchLabels: {app: ledger}}, ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/24}}]}]}
