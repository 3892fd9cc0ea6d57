# What the original's hub would distribute with OCM's policy add-on, which the bed does not have.
apiVersion: v1
kind: Secret
metadata: {name: vs3, namespace: velero}
stringData:
  ramengenerated: |
    [default]
    aws_access_key_id = bed-access
    aws_secret_access_key = bed-secret
