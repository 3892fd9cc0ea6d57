# Under OLM, the zone controller applies this.
# OLM adds the kinds of a bundle to the roles `admin` and `edit`, so every namespace's users could write these:
# - a zone, for which the controller creates a cluster-wide webhook that is served from the zone's namespace;
# - if the hub is also a site, a DRBDResource or a group's mirror, which direct the node agents and start and stop VMs.
# OLM grants no subresource. The processes and `site-recovery-zone-admin` may patch the status, and Kubernetes' own
# controllers may delete in all namespaces.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: site-recovery-olm
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [siterecovery.trilio.io]
        apiVersions: ["*"]
        resources: [protectionzones]
        operations: [CREATE]
      - apiGroups: [siterecovery.trilio.io]
        apiVersions: ["*"]
        resources: [drbdresources, protectiongroups]
        operations: [CREATE, UPDATE, DELETE]
  validations:
    - expression: >-
        (request.resource.resource == 'protectiongroups' && [object, oldObject].all(o,
        o == null || !has(o.metadata.labels) || !('siterecovery.trilio.io/mirror' in o.metadata.labels)))
        || authorizer.group(request.resource.group).resource(request.resource.resource).subresource('status').namespace(request.namespace).check('patch').allowed()
        || authorizer.group(request.resource.group).resource(request.resource.resource).check('delete').allowed()
      reason: Forbidden
      message: >-
        the roles admin and edit do not cover zones, DRBDResources and the mirrors of groups. To create a zone, you need the role
        site-recovery-zone-admin
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: site-recovery-olm
spec:
  policyName: site-recovery-olm
  validationActions: [Deny]
