# As desired.
desired: running
before: running
vms:
  - { name: db, spec: { running: true }, role: Primary, instance: { phase: Running, node: n1, ready: true } }
