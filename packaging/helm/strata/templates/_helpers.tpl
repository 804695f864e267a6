{{/* The prefix of all object names. It contains "strata", as the alert rules expect of a job. */}}
{{- define "strata.name" -}}
{{- $name := ternary .Release.Name (printf "%s-strata" .Release.Name) (contains "strata" .Release.Name) -}}
{{- if gt (len $name) 45 -}}
{{- fail (printf "the name %s is too long for a CronJob: want at most 45 characters" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/*
The labels of a component, given as (list $ COMPONENT). They are also the selectors, which are
immutable, so a label must never be added here.
*/}}
{{- define "strata.labels" -}}
{app.kubernetes.io/name: {{ include "strata.name" (first .) }}, app.kubernetes.io/component: {{ last . }}}
{{- end -}}

{{/* The labels of a component's pods, given as (list $ COMPONENT VALUES-OF-THE-COMPONENT). */}}
{{- define "strata.podLabels" -}}
{{ include "strata.strings" (list (last .).podLabels (include "strata.labels" (initial .) | fromYaml)) }}
{{- end -}}

{{/* The number of members. The result of "kubectl scale" stays until members.replicas changes. */}}
{{- define "strata.replicas" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "strata.name" .) -}}
{{- $applied := dig "metadata" "annotations" "strata-replicas" "0" $live -}}
{{- if and .Release.IsUpgrade (eq (int $applied) (int .Values.members.replicas)) -}}
{{ $live.spec.replicas }}
{{- else -}}
{{ .Values.members.replicas }}
{{- end -}}
{{- end -}}

{{/*
The number of members that bootstrap the cluster, at most three. A scale-down keeps the previous
number, because a changed pod template would restart the remaining members at the same time.
*/}}
{{- define "strata.seedCount" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "strata.name" .) -}}
{{- $count := int (include "strata.replicas" .) | default (int .Values.members.replicas) -}}
{{- if gt (int (dig "spec" "replicas" 0 $live)) $count -}}
{{- $count = dig "metadata" "annotations" "strata-seeds" $count $live -}}
{{- end -}}
{{ min $count 3 }}
{{- end -}}

{{/* The addresses of the members that bootstrap the cluster. */}}
{{- define "strata.seeds" -}}
{{- $name := include "strata.name" . -}}
{{- range $i := until (int (include "strata.seedCount" .)) -}}
{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $name }}-members:7400
{{- end -}}
{{- end -}}

{{/* The fields that all pods share, given as (list $ VALUES-OF-THE-COMPONENT). */}}
{{- define "strata.pod" -}}
{{- $values := (first .).Values -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml $values.podSecurityContext | nindent 2 }}
{{- with $values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $key, $value := pick (last .) "nodeSelector" "priorityClassName" "tolerations" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share, given as (list $ VALUES-OF-THE-COMPONENT). */}}
{{- define "strata.container" -}}
{{- $image := (first .).Values.image -}}
image: {{ printf "%s:%s" $image.repository $image.tag }}
imagePullPolicy: {{ $image.pullPolicy }}
resources: {{- toYaml (last .).resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The annotations of a pod that serves metrics, given the values of the component. */}}
{{- define "strata.annotations" -}}
{{ include "strata.strings" (list (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080") .podAnnotations) }}
{{- end -}}

{{/*
A map of strings, given a list of maps of which later ones take precedence. Helm's "merge" would
skip the values false and "".
*/}}
{{- define "strata.strings" -}}
{{- $all := dict -}}
{{- range . }}{{ range $key, $value := . }}{{ $_ := set $all $key (toString $value) }}{{ end }}{{ end -}}
{{ toYaml $all }}
{{- end -}}

{{/* The name of a component's Secret, given as (list $ COMPONENT). */}}
{{- define "strata.secret" -}}
{{- $default := printf "%s-%s" (include "strata.name" (first .)) (last .) -}}
{{ get (first .).Values.tls (printf "%sSecret" (last .)) | default $default | toYaml }}
{{- end -}}

{{/* The volume with a component's files under the names of "strata ca", given as (list $ COMPONENT). */}}
{{- define "strata.certificates" -}}
{{- $certManager := (first .).Values.tls.certManager -}}
- name: certificates
{{- if $certManager.enabled }}
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ include "strata.secret" . }}
          items:
            - {key: tls.crt, path: cert.pem}
            - {key: tls.key, path: key.pem}
            - {key: ca.crt, path: ca.pem}
      {{- if eq (last .) "member" }}
      - secret:
          name: {{ $certManager.clusterKeySecret | default (printf "%s-key" (include "strata.name" (first .))) | toYaml }}
          items:
            - {key: strata.key, path: strata.key}
      {{- end }}
{{- else }}
  secret: {secretName: {{ include "strata.secret" . }}, defaultMode: 0440}
{{- end }}
{{- end -}}

{{/* The spec of a volume claim, given its storage values. */}}
{{- define "strata.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .className }}
storageClassName: {{ toYaml . }}
{{- end }}
{{- end -}}

{{/* A pod that only mounts the backup claim. It is scheduled like the pods that store backups. */}}
{{- define "strata.bindPod" -}}
{{- $backup := .Values.backup -}}
metadata:
  labels: {{- include "strata.podLabels" (list . "backup" $backup) | nindent 4 }}
  annotations: {{- include "strata.strings" (list $backup.podAnnotations) | nindent 4 }}
spec:
  restartPolicy: Never
  {{- include "strata.pod" (list . $backup) | nindent 2 }}
  containers:
    - name: strata
      {{- include "strata.container" (list . $backup) | nindent 6 }}
      args: [version]
      volumeMounts: [{name: backups, mountPath: /backups}]
  volumes:
    - name: backups
      persistentVolumeClaim: {claimName: {{ include "strata.name" . }}-backups}
{{- end -}}
