# As desired.
desired: stopped
before: stopped
vms:
  - { name: db, spec: { running: false }, role: Secondary }
  - { name: app, spec: { runStrategy: Halted }, role: Secondary }
