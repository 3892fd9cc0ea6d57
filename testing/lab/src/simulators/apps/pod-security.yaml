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
