{{- if .Values.podMonitor.enabled }}
{{- $name := include "strata.name" . -}}
# The job is named NAMESPACE/{{ $name }}, so each cluster has its own, as the alert rules expect.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "strata.strings" (list (dict "app.kubernetes.io/name" $name) .Values.podMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [member, agent]}
  podMetricsEndpoints:
    - port: admin
      interval: {{ .Values.podMonitor.interval }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          regex: (agent)
          targetLabel: role
{{- end }}
