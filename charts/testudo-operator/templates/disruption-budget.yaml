{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise a single replica that is not ready would block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "testudo.selector" . | nindent 6 }}
{{- end }}
