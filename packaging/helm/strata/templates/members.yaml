{{- $name := include "strata.name" . }}
{{- $labels := include "strata.labels" (list . "member") }}
{{- $members := .Values.members }}
{{- $seeds := int (include "strata.seedCount" .) }}
{{- $hasUsers := or $members.adminUsersSecret .Values.backup.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: {{ $labels }}
spec:
  clusterIP: None
  # Members must find each other to become ready, and agents must reach them for discovery while
  # there is no quorum and no member is ready.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: members, port: 7400}
    - {name: gossip, port: 7400, protocol: UDP}
    - {name: zookeeper, port: 2181}
    - {name: admin, port: 8080}
{{- if or $hasUsers $members.superUsers }}
---
# The admin API of the members that have a quorum.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: admin, port: 8080}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-members
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
  annotations: {strata-replicas: "{{ $members.replicas }}", strata-seeds: "{{ $seeds }}"}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ include "strata.replicas" . }}
  # Start the pods in parallel, because no member becomes ready without a quorum.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{- include "strata.podLabels" (list . "member" $members) | nindent 8 }}
      annotations: {{- include "strata.annotations" $members | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: {{ int ($members.terminationGracePeriodSeconds | default 600) }}
      {{- include "strata.pod" (list . $members) | nindent 6 }}
      # Spread the members so that a quorum survives the loss of a node or, with three zones, a zone.
      {{- if $members.onePerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $labels }}
      containers:
        - name: strata
          {{- include "strata.container" (list . $members) | nindent 10 }}
          args:
            - serve
            - --name=$(NAME)
            - --data-dir=/data
            # The brackets are required for IPv6 and harmless for IPv4.
            - --bind=[$(ADDRESS)]:7400
            {{- if gt $seeds 1 }}
            - --join={{ include "strata.seeds" . }}
            - --bootstrap-expect={{ $seeds }}
            {{- else }}
            # Only the first pod can bootstrap a cluster, and only while there is no other pod.
            - --join={{ include "strata.seeds" . }},{{ $name }}-members:7400
            {{- end }}
            - --key-file=/etc/strata/strata.key
            - --member-tls-cert=$(STRATA_MEMBER_TLS_CERT)
            - --zk-listen=0.0.0.0:2181
            - --admin-listen=0.0.0.0:8080
            # Sidecars and forwarded ports need a credential. kubectl exec finds one in /data.
            - --trust-loopback=false
            {{- if or $hasUsers $members.superUsers }}
            - --admin-tls-cert=/etc/strata/cert.pem
            - --admin-tls-key=/etc/strata/key.pem
            - --admin-tls-ca=/etc/strata/ca.pem
            {{- end }}
            {{- if $hasUsers }}
            - --admin-users=/etc/strata-users/users.yaml
            {{- end }}
            # Existing and restored clusters ignore this flag.
            - --initial-acl-inherit
            # Commands in a member's pod can repair any znode.
            - --super-user=x509:CN=strata
            {{- range $members.superUsers }}
            - {{ printf "--super-user=%s" . | quote }}
            {{- end }}
            {{- range $members.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # For the local admin token if the volume is full. An emptyDir would block node drains.
            - {name: TMPDIR, value: /dev/shm}
            # Defaults for strata commands that are run with kubectl exec.
            - {name: STRATA_MEMBERS, value: "[$(ADDRESS)]:7400"}
            - {name: STRATA_MEMBER_TLS_CERT, value: /etc/strata/cert.pem}
          ports:
            - {name: members, containerPort: 7400}
            - {name: gossip, containerPort: 7400, protocol: UDP}
            - {name: zookeeper, containerPort: 2181}
            - {name: admin, containerPort: 8080}
          # Liveness ignores the quorum, because restarting a member would not restore it.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # The controller deletes pods regardless of the quorum when it updates or scales down. A
          # deleted member keeps serving until the cluster no longer needs it.
          lifecycle:
            preStop:
              exec: {command: [strata, prepare-stop, "--admin=127.0.0.1:8080"]}
          # The disruption budget and rolling updates count ready pods, so a member is ready only
          # while it is connected to a quorum and has its vote.
          readinessProbe:
            httpGet: {path: "/readyz?for=quorum", port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certificates, mountPath: /etc/strata, readOnly: true}
            {{- if $hasUsers }}
            - {name: users, mountPath: /etc/strata-users, readOnly: true}
            {{- end }}
      volumes:
        {{- include "strata.certificates" (list . "member") | nindent 8 }}
        {{- if $members.adminUsersSecret }}
        - name: users
          secret: {secretName: {{ toYaml $members.adminUsersSecret }}, defaultMode: 0440}
        {{- else if $hasUsers }}
        - name: users
          configMap: {name: {{ $name }}-users, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "strata.claim" $members.storage | nindent 8 }}
