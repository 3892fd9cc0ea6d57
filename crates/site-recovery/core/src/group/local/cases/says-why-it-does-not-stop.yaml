# Finalizers, a paused guest, a refused deletion.
desired: stopped
vms:
  - { name: held, spec: { running: false }, kept: 'running:true', role: Primary, instance: { phase: Succeeded, deleting: true, finalizers: [example.com/hold] } }
  - { name: paused, spec: { running: false }, kept: 'running:true', role: Primary, instance: { phase: Running, deleting: true, paused: true } }
  - name: refused
    spec: { running: false }
    kept: 'running:true'
    status: { conditions: [{ type: Failure, status: 'True', reason: FailedDelete, message: denied by a webhook }] }
    role: Primary
    instance: { phase: Running }
