{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise a single replica that is not ready would block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "ramen-hub.selector" . | nindent 6 }}
{{- end }}
