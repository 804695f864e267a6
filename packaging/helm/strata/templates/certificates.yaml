{{- $name := include "strata.name" . }}
{{- $certManager := .Values.tls.certManager }}
{{- if and $certManager.issuerRef (not $certManager.enabled) }}
{{- fail "tls.certManager.issuerRef needs tls.certManager.enabled" }}
{{- end }}
{{- $subjects := dict "member" "strata" }}
{{- if .Values.agents.enabled }}{{ $_ := set $subjects "agent" "node" }}{{ end }}
{{- if .Values.backup.enabled }}{{ $_ := set $subjects "backup" "backup" }}{{ end }}
{{- if $certManager.issuerRef }}
{{- range $component, $subject := $subjects }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{ include "strata.labels" (list $ $component) }}
spec:
  secretName: {{ include "strata.secret" (list $ $component) }}
  issuerRef: {{- toYaml $certManager.issuerRef | nindent 4 }}
  commonName: {{ $subject }}
  duration: {{ $certManager.duration }}
  renewBefore: {{ $certManager.renewBefore }}
  privateKey: {algorithm: ECDSA, size: 256}
  {{- if eq $component "member" }}
  # The first name marks a member's certificate.
  dnsNames:
    - member.strata.internal
    - {{ $name }}-admin
    - {{ $name }}-admin.{{ $.Release.Namespace }}.svc
  usages: [digital signature, client auth, server auth]
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
{{- end }}
{{- end }}
