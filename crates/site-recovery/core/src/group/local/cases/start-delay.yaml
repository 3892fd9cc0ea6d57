# The former wave is ready for 60 s, the delay is 90 s.
desired: running
vms:
  - { name: db, spec: { running: true }, role: Primary, instance: { phase: Running, node: n1, ready: true, since: '2026-01-01T00:00:00Z' } }
  - { name: app, order: 1, delay: 90, spec: { running: false }, kept: 'running:true', role: Primary }
