{{- if .Values.backup.enabled }}
{{- $name := include "strata.name" . }}
{{- $labels := include "strata.labels" (list . "backup") }}
{{- $backup := .Values.backup -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{ $labels }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # With --detailed-exit-code, a command that has stored no backup exits with 75, and is retried.
      # After status 1, each retry would store an incomplete backup and delete a complete one.
      backoffLimit: 4
      podFailurePolicy:
        rules:
          - action: Count
            onPodConditions: [{type: DisruptionTarget, status: "True"}]
          - action: FailJob
            onExitCodes: {containerName: strata, operator: In, values: [1]}
      # A job that hangs must not block the following ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- include "strata.podLabels" (list . "backup" $backup) | nindent 12 }}
          {{- with $backup.podAnnotations }}
          annotations: {{- include "strata.strings" (list .) | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          {{- include "strata.pod" (list . $backup) | nindent 10 }}
          containers:
            - name: strata
              {{- include "strata.container" (list . $backup) | nindent 14 }}
              args:
                - backup
                - /backups
                - --keep={{ int $backup.keep }}
                - --detailed-exit-code
                - --admin=https://{{ $name }}-admin:8080
                - --admin-cert=/etc/strata/cert.pem
                - --admin-key=/etc/strata/key.pem
                - --admin-ca=/etc/strata/ca.pem
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: certificates, mountPath: /etc/strata, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $backup.existingClaim | default (printf "%s-backups" $name) | toYaml }}
            {{- include "strata.certificates" (list . "backup") | nindent 12 }}
{{- if not $backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  labels: {{ $labels }}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "strata.claim" $backup.storage | nindent 2 }}
---
{{- $pod := include "strata.bindPod" . }}
# A storage class with WaitForFirstConsumer binds the claim only when a pod mounts it, and
# "helm --wait" waits for that. A Job's pod is immutable, so the name contains its hash.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ sha256sum $pod | trunc 8 }}
  labels: {{ $labels }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- if not .Values.members.adminUsersSecret }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-users
  labels: {{ $labels }}
data:
  users.yaml: |
    backup: {role: backup, certificate: "CN=backup"}
{{- end }}
{{- end }}
