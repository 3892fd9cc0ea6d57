# What expressions and messages make of what is not there, and of values that are written in more than one way.

- script: odd-fields-of-nothing
  steps:
  - is: a kind with rules
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    only: [/kind]
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: voids.nothing.example.com}
      spec:
        group: nothing.example.com
        scope: Namespaced
        names: {plural: voids, singular: void, kind: Void, listKind: VoidList}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties:
                    items: {type: array, maxItems: 3, items: {type: object, nullable: true, properties: {a: {type: string, maxLength: 5}}}}
                    named: {type: object, maxProperties: 3, additionalProperties: {type: object, nullable: true, properties: {a: {type: string, maxLength: 5}}}}
                    number: {type: number}
                    is: {type: string, maxLength: 20}
                  x-kubernetes-validations:
                  - {rule: "!has(self.items) || !self.items.exists(x, has(x.a) && x.a == 'bad')", message: no bad one}
                  - {rule: "!has(self.items) || self.items.all(x, x.?a.orValue('none') != 'worse')", message: no worse one}
                  - {rule: "!has(self.named) || self.named.all(k, self.named[k].a != '<bad>')", message: no bad one by name}
                  - {rule: "!has(self.number) || !has(self.is) || string(self.number) == self.is", messageExpression: "string(self.number)"}
  - {is: something and nothing, do: POST /apis/nothing.example.com/v1/namespaces/$ns/voids, until: {code: 201}, body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: a}, spec: {items: [{a: ok}, null]}}, only: [/spec]}
  - {is: something bad and nothing, do: POST /apis/nothing.example.com/v1/namespaces/$ns/voids, body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: b}, spec: {items: [null, {a: bad}]}}}
  - {is: something worse and nothing, do: POST /apis/nothing.example.com/v1/namespaces/$ns/voids, body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: b}, spec: {items: [null, {a: worse}]}}}
  - {is: nothing by name, do: POST /apis/nothing.example.com/v1/namespaces/$ns/voids, body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: c}, spec: {named: {x: null}}}}
  - {is: a hundred thousand, do: 'POST /apis/nothing.example.com/v1/namespaces/$ns/voids?dryRun=All', body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: d}, spec: {number: 100000, is: '-'}}}
  - {is: a million, do: 'POST /apis/nothing.example.com/v1/namespaces/$ns/voids?dryRun=All', body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: d}, spec: {number: 1000000, is: '-'}}}
  - {is: more digits, do: 'POST /apis/nothing.example.com/v1/namespaces/$ns/voids?dryRun=All', body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: d}, spec: {number: 1234567.5, is: '-'}}}
  - {is: a small one, do: 'POST /apis/nothing.example.com/v1/namespaces/$ns/voids?dryRun=All', body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: d}, spec: {number: 0.0001, is: '-'}}}
  - {is: a smaller one, do: 'POST /apis/nothing.example.com/v1/namespaces/$ns/voids?dryRun=All', body: {apiVersion: nothing.example.com/v1, kind: Void, metadata: {name: d}, spec: {number: 0.00001, is: '-'}}}
  - {is: its kind goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/voids.nothing.example.com, only: [/kind]}

- script: odd-conditions-on-nothing
  steps:
  - is: a policy
    do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
    only: [/kind]
    body:
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata: {name: $ns-nothing}
      spec:
        matchConstraints:
          namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}
          resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE, DELETE], resources: [configmaps]}]
        matchConditions:
        - {name: not-when-it-goes, expression: "has(object.metadata) && object.metadata.name != 'free'"}
        variables:
        - {name: size, expression: "object.data.size"}
        validations:
        - {expression: "variables.size == '1'"}
  - {is: it holds, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings, body: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: $ns-nothing}, spec: {policyName: $ns-nothing, validationActions: [Deny]}}, only: [/kind]}
  - {is: another size, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', until: {code: 422}, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {size: '2'}}}
  - {is: no size, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {b: '2'}}}
  - {is: no data, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: one that is free, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: free}}, only: [/kind]}
  - {is: it goes, do: DELETE /api/v1/namespaces/$ns/configmaps/free, only: [/status]}
  - {is: no binding, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/$ns-nothing, only: [/status]}
  - {is: no policy, do: DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/$ns-nothing, only: [/status]}

- script: odd-brackets-in-messages
  steps:
  - {is: a role with brackets, do: 'POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All', body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: odds.nothing.example.com}, spec: {group: nothing.example.com, scope: Namespaced, names: {plural: odds, singular: odd, kind: Odd, listKind: OddList}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {n: {type: integer, x-kubernetes-validations: [{rule: "self < 3 && self > 'a' && true", message: "<3 & >1"}]}}}}}]}}}

- script: odd-in-no-namespace
  steps:
  - {is: an object, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {of: $ns}}}, only: [/kind]}
  - {is: objects of no namespace, do: 'GET /api/v1/namespaces//configmaps?labelSelector=of%3D$ns'}
  - {is: one of no namespace, do: GET /api/v1/namespaces//configmaps/a}
  - {is: created in no namespace, do: POST /api/v1/namespaces//configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}}
  - {is: leases of no namespace, do: 'GET /apis/coordination.k8s.io/v1/namespaces//leases?labelSelector=of%3D$ns'}

- script: odd-held-by-anything
  steps:
  - {is: a lease, do: 'POST /apis/coordination.k8s.io/v1/namespaces/$ns/leases?dryRun=All', body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: a, finalizers: [cleanup]}}, only: [/metadata/finalizers]}
  - {is: a budget, do: 'POST /apis/policy/v1/namespaces/$ns/poddisruptionbudgets?dryRun=All', body: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a, finalizers: [cleanup]}, spec: {minAvailable: 1}}, only: [/metadata/finalizers]}
  - {is: a runtime, do: 'POST /apis/node.k8s.io/v1/runtimeclasses?dryRun=All', body: {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: $ns, finalizers: [cleanup]}, handler: h}, only: [/metadata/finalizers]}
  - {is: an ingress, do: 'POST /apis/networking.k8s.io/v1/namespaces/$ns/ingresses?dryRun=All', body: {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a, finalizers: [cleanup]}, spec: {defaultBackend: {service: {name: s, port: {number: 80}}}}}}
  - {is: a role, do: 'POST /apis/rbac.authorization.k8s.io/v1/namespaces/$ns/roles?dryRun=All', body: {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: a, finalizers: [cleanup]}}}
  - {is: a scaler, do: 'POST /apis/autoscaling/v2/namespaces/$ns/horizontalpodautoscalers?dryRun=All', body: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a, finalizers: [cleanup]}, spec: {scaleTargetRef: {kind: Deployment, name: d}, maxReplicas: 3}}}
  - {is: a class, do: 'POST /apis/storage.k8s.io/v1/storageclasses?dryRun=All', body: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: $ns, finalizers: [cleanup]}, provisioner: p}}
  - {is: a priority, do: 'POST /apis/scheduling.k8s.io/v1/priorityclasses?dryRun=All', body: {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: $ns, finalizers: [cleanup]}, value: 3}}

- script: odd-fields-for-two
  steps:
  - is: selected in both versions of two schemas
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: pairs.nothing.example.com}
      spec:
        group: nothing.example.com
        scope: Namespaced
        names: {plural: pairs, singular: pair, kind: Pair, listKind: PairList}
        versions:
        - {name: v1, served: true, storage: true, selectableFields: [{jsonPath: .spec.a}], schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}}}}}}}
        - {name: v2, served: true, storage: false, selectableFields: [{jsonPath: .spec.a}], schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string}}}}}}}

- script: odd-ends-of-lists
  steps:
  - is: what lists hold
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    only: [/kind]
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: ends.nothing.example.com}
      spec:
        group: nothing.example.com
        scope: Namespaced
        names: {plural: ends, singular: end, kind: End, listKind: EndList}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties:
                    l: {type: array, maxItems: 4, items: {type: string, maxLength: 5}}
                  x-kubernetes-validations:
                  - {rule: "self.l.first().orValue('-') != 'x'", message: the first}
                  - {rule: "self.l.last().orValue('-') != 'y'", message: the last}
                  - {rule: "optional.unwrap([self.l.first(), optional.none(), self.l.last()]).size() != 2 || self.l[0] != 'z'", message: both}
                  - {rule: "[optional.of(1), optional.none()].unwrapOpt() == [1]", message: one}
  - {is: none, do: POST /apis/nothing.example.com/v1/namespaces/$ns/ends, until: {code: 201}, body: {apiVersion: nothing.example.com/v1, kind: End, metadata: {name: a}, spec: {l: []}}, only: [/spec]}
  - {is: the first and the last, do: POST /apis/nothing.example.com/v1/namespaces/$ns/ends, body: {apiVersion: nothing.example.com/v1, kind: End, metadata: {name: b}, spec: {l: [x, a, y]}}}
  - {is: both of them, do: POST /apis/nothing.example.com/v1/namespaces/$ns/ends, body: {apiVersion: nothing.example.com/v1, kind: End, metadata: {name: b}, spec: {l: [z]}}}
  - {is: its kind goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/ends.nothing.example.com, only: [/kind]}

- script: odd-names-in-pods
  steps:
  - {is: odd names, do: 'POST /apis/apps/v1/namespaces/$ns/deployments?dryRun=All', body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {serviceAccountName: Bad_Name, runtimeClassName: Bad, os: {name: mac}, containers: [{name: c, image: i}]}}}}}
  - {is: a system, do: 'POST /apis/apps/v1/namespaces/$ns/deployments?dryRun=All', body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {os: {name: linux}, containers: [{name: c, image: i}]}}}}, only: [/spec/template/spec/os]}
  - {is: a service with a dot, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {serviceName: a.b, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}
  - {is: a service with capitals, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {serviceName: My, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}
  - {is: a service with a number, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {serviceName: 1a, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}

- script: odd-who-is-told-first
  steps:
  - {is: one writes, do: 'POST /api/v1/namespaces/$ns/configmaps?fieldManager=one', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: '1'}}, only: [/kind]}
  - {is: one applies, do: 'PATCH /api/v1/namespaces/$ns/configmaps/a?fieldManager=one', type: apply, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {z: '1'}}}, only: [/kind]}
  - {is: another applies both, do: 'PATCH /api/v1/namespaces/$ns/configmaps/a?fieldManager=two', type: apply, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {z: '2'}}, data: {a: '2'}}}
  - {is: deletion in a wrong way, do: 'DELETE /api/v1/namespaces/$ns/configmaps/a', body: {apiVersion: v1, kind: DeleteOptions, gracePeriodSeconds: 1.5}}
