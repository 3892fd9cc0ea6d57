{{- if .Values.anchor.createPriorityClass }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ required "anchor.priorityClassName: name the class to create" .Values.anchor.priorityClassName }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
description: Anchor pods keep the disks of protected VMs attached.
# The highest that is not reserved for the system. An anchor is not preempted, and preempts nothing.
value: 1000000000
preemptionPolicy: Never
{{- end }}
