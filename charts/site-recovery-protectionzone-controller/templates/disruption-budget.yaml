{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: protectionzone-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise a single replica that is not ready would block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "site-recovery.selector" . | nindent 6 }}
{{- end }}
