apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: pod-security }
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: { pod-security.kubernetes.io/enforce: restricted }
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE] }
  validations:
    - message: violates PodSecurity "restricted:latest"
      reason: Forbidden
      expression: >-
        (object.spec.containers + object.spec.?initContainers.orValue([])).all(c,
          !c.?securityContext.?allowPrivilegeEscalation.orValue(true)
          && 'ALL' in c.?securityContext.?capabilities.?drop.orValue([])
          && c.?securityContext.?runAsNonRoot.orValue(object.spec.?securityContext.?runAsNonRoot.orValue(false))
          && c.?securityContext.?runAsUser.orValue(object.spec.?securityContext.?runAsUser.orValue(1)) != 0
          && c.?securityContext.?seccompProfile.?type.orValue(object.spec.?securityContext.?seccompProfile.?type.orValue(''))
            in ['RuntimeDefault', 'Localhost'])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: pod-security }
spec: { policyName: pod-security, validationActions: [Deny] }
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: pod-security-baseline }
spec:
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - { key: pod-security.kubernetes.io/enforce, operator: In, values: [baseline, restricted] }
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE] }
  validations:
    - message: 'violates PodSecurity "baseline:latest": host namespaces or hostPath volumes'
      reason: Forbidden
      expression: >-
        !object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false) && !object.spec.?hostIPC.orValue(false)
        && object.spec.?volumes.orValue([]).all(v, !has(v.hostPath))
    - message: 'violates PodSecurity "baseline:latest": privileged, hostPort or non-default capabilities'
      reason: Forbidden
      expression: >-
        (object.spec.containers + object.spec.?initContainers.orValue([])).all(c,
          !c.?securityContext.?privileged.orValue(false)
          && c.?ports.orValue([]).all(p, p.?hostPort.orValue(0) == 0)
          && c.?securityContext.?capabilities.?add.orValue([]).all(a, a in ['AUDIT_WRITE', 'CHOWN', 'DAC_OVERRIDE', 'FOWNER',
            'FSETID', 'KILL', 'MKNOD', 'NET_BIND_SERVICE', 'SETFCAP', 'SETGID', 'SETPCAP', 'SETUID', 'SYS_CHROOT']))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: pod-security-baseline }
spec: { policyName: pod-security-baseline, validationActions: [Deny] }
