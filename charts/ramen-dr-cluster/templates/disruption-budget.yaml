{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise a single replica that is not ready would block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "ramen-dr-cluster.selector" . | nindent 6 }}
{{- end }}
