{{- if and .Values.gke .Values.agent.priorityClassName }}
# Outside kube-system, GKE admits a pod with a system PriorityClass only if a quota covers that class.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: drbd-node-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
spec:
  hard:
    pods: "1M"
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values:
          - {{ .Values.agent.priorityClassName | quote }}
{{- end }}
