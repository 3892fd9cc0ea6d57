# The guests have no network, so the probe connects to west's API server.
apiVersion: farshore.io/v1alpha1
kind: RecoveryPlan
metadata:
  name: shop
  namespace: dr-plans
spec:
  primary: { name: east, kubeconfigSecretRef: { name: east } }
  recovery: { name: west, kubeconfigSecretRef: { name: west } }
  steps:
    - name: vms
      timeoutSeconds: 900
      protectionGroup: { namespace: dr-metro, name: shop }
    - name: answers
      dependsOn: [vms]
      probe: { namespace: shop, host: 10.77.3.1, port: 6443 }
