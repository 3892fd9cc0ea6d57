# What controllers, Helm and generated clients send beside what people type.

- script: operators
  steps:
  - {is: a deployment of generated Go, do: POST /apis/apps/v1/namespaces/$ns/deployments, body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: d, creationTimestamp: null}, spec: {replicas: 1, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, creationTimestamp: null}, spec: {serviceAccountName: web, containers: [{name: c, image: i}]}}}, status: {}}}
  - {is: its account taken away, do: PATCH /apis/apps/v1/namespaces/$ns/deployments/d, type: merge, body: {spec: {template: {spec: {serviceAccountName: null}}}}, only: [/spec/template/spec/serviceAccountName, /spec/template/spec/serviceAccount]}
  - {is: both names taken away, do: PATCH /apis/apps/v1/namespaces/$ns/deployments/d, type: merge, body: {spec: {template: {spec: {serviceAccountName: null, serviceAccount: null}}}}, only: [/spec/template/spec/serviceAccountName, /spec/template/spec/serviceAccount]}
  - {is: an odd field of a scale, do: PATCH /apis/apps/v1/namespaces/$ns/deployments/d/scale, type: merge, body: {spec: {replicas: 2, bogus: 1}}, only: [/spec]}
  - {is: an odd field of a scale refused, do: 'PATCH /apis/apps/v1/namespaces/$ns/deployments/d/scale?fieldValidation=Strict', type: merge, body: {spec: {replicas: 3, bogus: 1}}, only: [/code, /reason]}
  - {is: a budget, do: POST /apis/policy/v1/namespaces/$ns/poddisruptionbudgets, body: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: x}, spec: {minAvailable: 1, selector: {matchLabels: {a: b}}}}, only: [/metadata/managedFields]}
  - {is: its status applied, do: 'PATCH /apis/policy/v1/namespaces/$ns/poddisruptionbudgets/x/status?fieldManager=ctrl', type: apply, body: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: x}, status: {currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 1, expectedPods: 1}}, only: [/status, /metadata/managedFields]}
  - {is: a stateful set, do: POST /apis/apps/v1/namespaces/$ns/statefulsets, body: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: s}, spec: {serviceName: s, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, creationTimestamp: null}, spec: {serviceAccountName: web, containers: [{name: c, image: i}]}}}}, only: [/metadata/managedFields]}
  - {is: a daemon set, do: POST /apis/apps/v1/namespaces/$ns/daemonsets, body: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: s}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, creationTimestamp: null}, spec: {serviceAccountName: web, containers: [{name: c, image: i}]}}}}, only: [/metadata/managedFields]}
  - {is: an apply without a name, do: 'PATCH /api/v1/namespaces/$ns/configmaps/x?fieldManager=a', type: apply, body: {apiVersion: v1, kind: ConfigMap, data: {a: b}}}
  - {is: a class of ingresses, do: POST /apis/networking.k8s.io/v1/ingressclasses, body: {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: $ns, annotations: {ingressclass.kubernetes.io/is-default-class: 'true'}}, spec: {controller: example.com/c}}, only: [/spec]}
  - {is: an ingress of no class, do: 'POST /apis/networking.k8s.io/v1/namespaces/$ns/ingresses?dryRun=All', body: {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: i}, spec: {defaultBackend: {service: {name: s, port: {number: 80}}}}}, only: [/spec/ingressClassName], until: {code: 201, values: {/spec/ingressClassName: operators}}}
  - {is: the class goes, do: DELETE /apis/networking.k8s.io/v1/ingressclasses/$ns, only: [/kind]}
  - is: a definition
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: whats.operators.example.com}
      spec:
        group: operators.example.com
        scope: Namespaced
        names: {plural: whats, singular: what, kind: What}
        versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties: {size: {type: integer}, plain: {type: string}, namespace: {type: string, maxLength: 9}}
                  x-kubernetes-validations: [{rule: "!has(self.namespace) || self.namespace != 'no'", message: not that one}]
                status: {type: object, properties: {phase: {type: string}}}
    only: [/kind]
  - {is: is served, do: GET /apis/operators.example.com/v1/namespaces/$ns/whats, until: {code: 200}, only: [/kind]}
  - {is: a null that is posted, do: POST /apis/operators.example.com/v1/namespaces/$ns/whats, body: {apiVersion: operators.example.com/v1, kind: What, metadata: {name: a}, spec: {size: 1, plain: null}}, only: [/spec]}
  - {is: a null that is applied, do: 'PATCH /apis/operators.example.com/v1/namespaces/$ns/whats/b?fieldManager=m&force=true', type: apply, body: {apiVersion: operators.example.com/v1, kind: What, metadata: {name: b}, spec: {size: 1, plain: null}}}
  - {is: a null in an applied status, do: 'PATCH /apis/operators.example.com/v1/namespaces/$ns/whats/a/status?fieldManager=m&force=true', type: apply, body: {apiVersion: operators.example.com/v1, kind: What, metadata: {name: a}, status: {phase: null}}}
  - {is: a field of a reserved name, do: POST /apis/operators.example.com/v1/namespaces/$ns/whats, body: {apiVersion: operators.example.com/v1, kind: What, metadata: {name: c}, spec: {namespace: 'no'}}}
  - {is: a finalizer without a domain, do: POST /apis/operators.example.com/v1/namespaces/$ns/whats, body: {apiVersion: operators.example.com/v1, kind: What, metadata: {name: d, finalizers: [cleanup]}}, only: [/metadata/finalizers]}
  - {is: it is let go, do: PATCH /apis/operators.example.com/v1/namespaces/$ns/whats/d, type: merge, body: {metadata: {finalizers: null}}, only: [/kind]}
  - {is: the definition goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/whats.operators.example.com, only: [/kind]}

- script: growing
  steps:
  - {is: a class that grows, do: POST /apis/storage.k8s.io/v1/storageclasses, body: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: $ns-yes}, provisioner: example.com/p, allowVolumeExpansion: true}, only: [/kind]}
  - {is: a class that does not, do: POST /apis/storage.k8s.io/v1/storageclasses, body: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: $ns-no}, provisioner: example.com/p}, only: [/kind]}
  - {is: a claim, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: $ns-yes}}, only: [/spec]}
  - {is: a claim of the other, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: b}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: $ns-no}}, only: [/spec]}
  - {is: grown before it is bound, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/a, type: merge, body: {spec: {resources: {requests: {storage: 2Gi}}}}}
  - {is: bound, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/a/status, type: merge, body: {status: {phase: Bound, capacity: {storage: 1Gi}}}, only: [/status]}
  - {is: the other bound, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/b/status, type: merge, body: {status: {phase: Bound, capacity: {storage: 1Gi}}}, only: [/status]}
  - {is: grown, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/a, type: merge, body: {spec: {resources: {requests: {storage: 2Gi}}}}, only: [/spec/resources]}
  - {is: grown where it cannot, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/b, type: merge, body: {spec: {resources: {requests: {storage: 2Gi}}}}}
  - {is: back to what it has, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/a, type: merge, body: {spec: {resources: {requests: {storage: 1Gi}}}}}
  - {is: a source under one name, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: $ns-yes, dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: s}}}, only: [/spec/dataSource, /spec/dataSourceRef]}
  - {is: the class goes, do: DELETE /apis/storage.k8s.io/v1/storageclasses/$ns-yes, only: [/kind]}
  - {is: the other class goes, do: DELETE /apis/storage.k8s.io/v1/storageclasses/$ns-no, only: [/kind]}

- script: lesserdefaults
  steps:
  - {is: behaviour in part, do: POST /apis/autoscaling/v2/namespaces/$ns/horizontalpodautoscalers, body: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: h}, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: d}, behavior: {scaleDown: {stabilizationWindowSeconds: 60}}}}, only: [/spec/behavior]}
  - {is: a target applied, do: 'PATCH /apis/autoscaling/v2/namespaces/$ns/horizontalpodautoscalers/two?fieldManager=a', type: apply, body: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: two}, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: x}}}, only: [/metadata/managedFields]}
  - {is: a part of it applied by another, do: 'PATCH /apis/autoscaling/v2/namespaces/$ns/horizontalpodautoscalers/two?fieldManager=b', type: apply, body: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: two}, spec: {minReplicas: 2, scaleTargetRef: {kind: Deployment, name: x}}}, only: [/metadata/managedFields]}
  - {is: a gated pod, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: g}, spec: {schedulingGates: [{name: example.com/g}], containers: [{name: c, image: i, resources: {limits: {cpu: '1'}}, env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]}], volumes: [{name: v, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]}}, only: [/status, /spec/volumes/0, /spec/containers/0/env], until: {code: 201}}
  - {is: a job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: j}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/spec/manualSelector, /spec/backoffLimit]}
  - {is: a job for later, do: POST /apis/batch/v1/namespaces/$ns/cronjobs, body: {apiVersion: batch/v1, kind: CronJob, metadata: {name: j}, spec: {schedule: '@daily', jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}}, only: [/spec/jobTemplate]}
