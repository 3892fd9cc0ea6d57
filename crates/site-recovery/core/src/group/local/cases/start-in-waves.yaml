# The database runs for 60 s; the app waits for its 30 s no longer, the web tier waits for the app.
desired: running
vms:
  - { name: db, order: 0, spec: { running: true }, role: Primary, instance: { phase: Running, node: n1, ready: true, since: '2026-01-01T00:00:00Z' } }
  - { name: app, order: 1, delay: 30, spec: { running: false }, kept: 'running:true', role: Primary }
  - { name: web, order: 2, spec: { runStrategy: Halted }, kept: 'runStrategy:RerunOnFailure', role: Primary }
