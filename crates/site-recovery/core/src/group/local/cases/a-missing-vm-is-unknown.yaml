# One VirtualMachine does not exist.
desired: stopped
before: stopped
vms:
  - { name: db, spec: { running: false }, kept: 'running:true', role: Secondary }
  - { name: app, role: Secondary }
