# A VM that KubeVirt cannot start says why, in KubeVirt's words.
desired: running
vms:
  - {name: db01, spec: {runStrategy: Always}, role: Primary, instance: {phase: Scheduling, message: "Unschedulable: 0/3 nodes are available: 3 Insufficient memory."}}
