# Manual would not make it run.
desired: running
vms:
  - { name: db, spec: { runStrategy: Manual }, role: Primary }
