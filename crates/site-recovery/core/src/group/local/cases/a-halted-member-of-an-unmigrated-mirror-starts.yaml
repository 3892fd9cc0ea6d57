# In the middle of a failover, with a standby that has no annotation.
desired: running
before: stopped
upgraded: true
vms:
  - { name: db, spec: { runStrategy: Halted }, role: Primary }
  - { name: web, order: 1, spec: { running: false }, role: Primary }
