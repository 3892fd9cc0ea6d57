# A service of three parts: a database VM, a Testudo namespace and a Ramen application.
apiVersion: farshore.io/v1alpha1
kind: RecoveryPlan
metadata:
  name: shop
  namespace: dr-plans
spec:
  primary: { name: east, kubeconfigSecretRef: { name: east } }
  recovery: { name: west, kubeconfigSecretRef: { name: west } }
  test: { schedule: "0 3 * * 6" }
  steps:
    - name: db
      protectionGroup: { namespace: dr-metro, name: database }
    - name: db-answers
      dependsOn: [db]
      probe: { namespace: database, vm: db01, port: 5432 }
    - name: billing
      dependsOn: [db-answers]
      drPlacementControls: [{ namespace: billing-ns, name: billing }]
    - name: web
      dependsOn: [db-answers]
      disasterInstance: { namespace: disaster-system, name: shop }
    - name: web-answers
      dependsOn: [web]
      probe: { namespace: shop, host: web, port: 80, http: { path: /healthz } }
    - name: go-live
      dependsOn: [web-answers, billing]
      timeoutSeconds: 3600
      approval: { message: "Check the shop. The next step sends customers to it." }
    - name: traffic
      dependsOn: [go-live]
      dns:
        name: shop.example.com
        ttlSeconds: 10
        targets: { east: [192.0.2.1], west: [198.51.100.1] }
