{{- /* If the value is not set, guards.yaml fails unless the policy is safe to apply. */}}
{{- if ne (toString .Values.networkPolicy.enabled) "false" }}
{{- $name := include "strata.name" . }}
{{- $components := list "member" }}
{{- if .Values.agents.enabled }}{{ $components = append $components "agent" }}{{ end }}
{{- range $component := $components }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{ include "strata.labels" (list $ $component) }}
spec:
  podSelector:
    matchLabels: {{ include "strata.labels" (list $ $component) }}
  policyTypes: [Ingress]
  ingress:
    {{- if eq $component "member" }}
    - from:
        - podSelector: {matchLabels: {{ include "strata.labels" (list $ "member") }}}
        - podSelector: {matchLabels: {{ include "strata.labels" (list $ "agent") }}}
      ports: [{port: 7400}, {port: 7400, protocol: UDP}]
    - from:
        - podSelector: {matchLabels: {{ include "strata.labels" (list $ "backup") }}}
      ports: [{port: 8080}]
    {{- end }}
    {{- /* A rule with an empty "from" would admit everyone, so such a rule is omitted. */}}
    {{- with $.Values.networkPolicy.clients }}
    - from: {{- toYaml . | nindent 8 }}
      {{- if eq $component "member" }}
      # Go applications and strata commands connect to port 7400 with an agent's certificate.
      ports: [{port: 2181}, {port: 8080}, {port: 7400}]
      {{- else }}
      ports: [{port: 2181}, {port: 8080}, {port: 5353}, {port: 5353, protocol: UDP}]
      {{- end }}
    {{- end }}
    {{- with $.Values.networkPolicy.monitoring }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 8080}]
    {{- end }}
{{- end }}
{{- end }}
