# A VM that KubeVirt cannot start says why, in KubeVirt's words.
desired: running
vms:
  - {name: db01, spec: {runStrategy: Always}, role: Primary, instance: {phase: Scheduling, message: "Unschedulable: 0/3 nodes are available: 3 Insufficient memory."}}
  - {name: paused, spec: {runStrategy: Always}, role: Primary, instance: {phase: Running, ready: false, paused: true}}
  - {name: crashed, spec: {runStrategy: Manual}, role: Primary, instance: {phase: Failed}}
  - {name: no-claim, spec: {runStrategy: Always}, status: {printableStatus: ErrorPvcNotFound}, role: Primary}
