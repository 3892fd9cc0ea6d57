# One VirtualMachine does not exist.
desired: stopped
before: stopped
vms:
  - { name: db, spec: { running: false }, role: Secondary }
  - { name: app, role: Secondary }
