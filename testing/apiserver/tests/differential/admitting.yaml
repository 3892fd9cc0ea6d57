# What admission is told of a request: a policy warns with it.

- script: admitting
  steps:
  - is: a policy that tells
    do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
    body:
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata: {name: $ns-tells}
      spec:
        failurePolicy: Fail
        matchConstraints:
          namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}
          resourceRules: [{apiGroups: ['*'], apiVersions: ['*'], operations: ['*'], resources: ['*/*']}]
        variables:
        - {name: new, expression: "object == null ? 'nothing' : '%s/%s/%s'.format([has(object.metadata) ? object.metadata.?name.orValue('-') : 'without', has(object.metadata) ? object.metadata.?namespace.orValue('-') : 'without', has(object.metadata) && has(object.metadata.uid) ? 'uid' : '-'])"}
        - {name: old, expression: "oldObject == null ? 'nothing' : '%s/%s/%s'.format([has(oldObject.metadata) ? oldObject.metadata.?name.orValue('-') : 'without', has(oldObject.metadata) ? oldObject.metadata.?namespace.orValue('-') : 'without', has(oldObject.metadata) && has(oldObject.metadata.uid) ? 'uid' : '-'])"}
        validations:
        - {expression: 'false', messageExpression: "'%s %s %s/%s of %s as %s, new %s, old %s, dry %s'.format([request.operation, request.kind.kind, request.?namespace.orValue('-'), request.?name.orValue('-'), request.resource.resource + '/' + request.?subResource.orValue('-'), request.?requestKind.kind.orValue('-'), variables.new, variables.old, request.?dryRun.orValue(false)])"}
  - {is: it holds, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings, body: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: $ns-tells}, spec: {policyName: $ns-tells, validationActions: [Warn]}}, only: [/kind]}
  - {is: a policy that refuses, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies, body: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: $ns-refuses}, spec: {matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}, resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]}, validations: [{expression: "object.metadata.name != 'gate'", message: not this one}]}}, only: [/kind]}
  - {is: it holds too, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings, body: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: $ns-refuses}, spec: {policyName: $ns-refuses, validationActions: [Deny]}}, only: [/kind]}
  - {is: it refuses, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: gate}}, until: {code: 422}}
  - {is: created, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {of: all}}}, only: [/kind]}
  - {is: created under a made name, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-, labels: {of: all}}}, only: [/kind]}
  - {is: replaced, do: PUT /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {of: all}}, data: {a: b}}, only: [/kind]}
  - {is: replaced for trying, do: 'PUT /api/v1/namespaces/$ns/configmaps/a?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: c}}, only: [/kind]}
  - {is: patched, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {data: {a: c}}, only: [/kind]}
  - {is: patched with nothing, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {data: {a: c}}, only: [/kind]}
  - {is: applied, do: 'PATCH /api/v1/namespaces/$ns/configmaps/b?fieldManager=m', type: apply, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}, only: [/kind]}
  - {is: deleted, do: DELETE /api/v1/namespaces/$ns/configmaps/b, only: [/kind]}
  - {is: all deleted, do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=of=all', only: [/kind]}
  - {is: a deployment, do: POST /apis/apps/v1/namespaces/$ns/deployments, body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: d}, spec: {replicas: 1, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: scaled, do: PATCH /apis/apps/v1/namespaces/$ns/deployments/d/scale, type: merge, body: {spec: {replicas: 2}}, only: [/spec]}
  - {is: scaled by another body, do: PUT /apis/apps/v1/namespaces/$ns/deployments/d/scale, body: {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: d, namespace: $ns}, spec: {replicas: 3}}, only: [/spec]}
  - {is: its status, do: PATCH /apis/apps/v1/namespaces/$ns/deployments/d/status, type: merge, body: {status: {replicas: 2}}, only: [/status]}
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {terminationGracePeriodSeconds: 5, containers: [{name: c, image: i}]}}, only: [/kind]}
  - {is: bound, do: POST /api/v1/namespaces/$ns/pods/p/binding, body: {apiVersion: v1, kind: Binding, metadata: {name: p}, target: {kind: Node, name: node}}, only: [/kind]}
  - {is: evicted for trying, do: POST /api/v1/namespaces/$ns/pods/p/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: p}, deleteOptions: {dryRun: [All]}}, only: [/kind]}
  - {is: evicted, do: POST /api/v1/namespaces/$ns/pods/p/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: p}}, only: [/kind]}
  - {is: as it leaves, do: GET /api/v1/namespaces/$ns/pods/p, only: [/status, /metadata/deletionGracePeriodSeconds, /metadata/managedFields]}
  - {is: a token, do: POST /api/v1/namespaces/$ns/serviceaccounts/default/token, body: {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, spec: {}}, only: [/kind]}
  - {is: of whom it may, do: POST /apis/authorization.k8s.io/v1/namespaces/$ns/localsubjectaccessreviews, body: {apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, metadata: {namespace: $ns}, spec: {user: a, resourceAttributes: {namespace: $ns, verb: get, resource: pods}}}, only: [/kind]}
  - {is: the namespace, do: PATCH /api/v1/namespaces/$ns, type: merge, body: {metadata: {labels: {a: b}}}, only: [/kind]}
  - {is: its status again, do: PUT /api/v1/namespaces/$ns/status, body: {apiVersion: v1, kind: Namespace, metadata: {name: $ns}}, only: [/kind]}
  - {is: the telling ends, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/$ns-tells, only: [/kind]}
  - {is: the refusing ends, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/$ns-refuses, only: [/kind]}
  - {is: the policy that told goes, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/$ns-tells, only: [/kind]}
  - {is: the policy that refused goes, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/$ns-refuses, only: [/kind]}
  # What comes next must not hear of them either.
  - {is: nobody refuses any more, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: gate}}, only: [/kind], until: {code: 201}}
