{{- if .Values.agents.enabled }}
{{- $name := include "strata.name" . }}
{{- $labels := include "strata.labels" (list . "agent") }}
{{- $agents := .Values.agents -}}
# Connects each pod to the agent on its own node.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  internalTrafficPolicy: Local
  ports:
    - {name: zookeeper, port: 2181}
    - {name: http, port: 8080, targetPort: admin}
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-agent
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ $labels }}
  # Start a node's new agent before stopping its old one.
  updateStrategy:
    rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}
  template:
    metadata:
      labels: {{- include "strata.podLabels" (list . "agent" $agents) | nindent 8 }}
      annotations: {{- include "strata.annotations" $agents | nindent 8 }}
    spec:
      {{- include "strata.pod" (list . $agents) | nindent 6 }}
      containers:
        - name: strata
          {{- include "strata.container" (list . $agents) | nindent 10 }}
          args:
            - agent
            - --members=$(STRATA_MEMBERS)
            - --member-tls-cert=$(STRATA_MEMBER_TLS_CERT)
            - --dir=/data
            - --zk-listen=0.0.0.0:2181
            - --admin-listen=0.0.0.0:8080
            - --trust-loopback=false
            # Access to HTTP service discovery without credentials: none, read or register.
            - --admin-open-discovery={{ $agents.openDiscovery }}
            - --dns-listen=0.0.0.0:5353
            {{- range $agents.extraArgs }}
            - {{ quote . }}
            {{- end }}
          # Defaults for strata commands that are run with kubectl exec.
          env:
            - name: STRATA_MEMBERS
              value: {{ include "strata.seeds" . }}
            - {name: STRATA_MEMBER_TLS_CERT, value: /etc/strata/cert.pem}
          ports:
            - {name: zookeeper, containerPort: 2181}
            - {name: admin, containerPort: 8080}
            - {name: dns, containerPort: 5353, protocol: UDP}
            - {name: dns-tcp, containerPort: 5353}
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Without members, an agent stays ready as long as it has cached data to serve.
          readinessProbe:
            httpGet: {path: "/readyz?for=reads", port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          # Wait for the Service to stop routing here. Remaining clients then reconnect to the new agent.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certificates, mountPath: /etc/strata, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        {{- include "strata.certificates" (list . "agent") | nindent 8 }}
{{- end }}
