# The original operator, as a cluster administrator. There is no OLM, no policy add-on and no VolSync.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: ramen-@ROLE-operator, namespace: ramen-system}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: ramen-@ROLE-operator}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
    subjects: [{kind: ServiceAccount, name: ramen-@ROLE-operator, namespace: ramen-system}]
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: ramen-@ROLE-operator-config, namespace: ramen-system}
    data:
      ramen_manager_config.yaml: |
        metrics: {bindAddress: "0"}
        # It would end whenever the machine is busy for ten seconds.
        leaderElection: {leaderElect: false}
        drClusterOperator: {deploymentAutomationEnabled: false, s3SecretDistributionEnabled: false}
        volSync: {disabled: true}
        s3StoreProfiles:
          - s3ProfileName: s3-east
            s3Bucket: ramen
            s3CompatibleEndpoint: http://10.77.2.1:9000
            s3Region: us-east-1
            s3SecretRef: {name: s3}
          - s3ProfileName: s3-west
            s3Bucket: ramen
            s3CompatibleEndpoint: http://10.77.3.1:9000
            s3Region: us-east-1
            s3SecretRef: {name: s3}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: ramen-@ROLE-operator, namespace: ramen-system}
    spec:
      replicas: 1
      selector: {matchLabels: {app: ramen-@ROLE}}
      template:
        metadata: {labels: {app: ramen-@ROLE}}
        spec:
          serviceAccountName: ramen-@ROLE-operator
          containers:
            - name: original
              image: peer
              command: [ramen]
              env:
                - {name: RAMEN_CONTROLLER_TYPE, value: dr-@KIND}
                - {name: POD_NAMESPACE, value: ramen-system}
