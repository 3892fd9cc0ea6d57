{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise a single replica that is not ready would block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "plan.selector" . | nindent 6 }}
{{- end }}
