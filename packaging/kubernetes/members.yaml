# A three-member cluster. First create a Secret with the cluster key and a certificate:
#
#   strata ca --member strata=strata --agent node
#   kubectl create secret generic strata-member --from-file=strata-ca/strata
#
# See docs/deployment.md for a walkthrough.
apiVersion: v1
kind: Service
metadata:
  name: strata-members
  labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
spec:
  clusterIP: None
  # Members must find each other to become ready, and agents must reach them for discovery while
  # there is no quorum and no member is ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
  ports:
    - {name: members, port: 7400}
    - {name: gossip, port: 7400, protocol: UDP}
    - {name: zookeeper, port: 2181}
    - {name: admin, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: strata-members
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: strata
  labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
spec:
  serviceName: strata-members
  replicas: 3
  # Start the pods in parallel, because no member becomes ready without a quorum.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
  template:
    metadata:
      labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # Spread the members so that a quorum survives the loss of a node or, with three zones, a zone.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: member}
      containers:
        - name: strata
          image: strata:latest
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - --name=$(NAME)
            - --data-dir=/data
            # The brackets are required for IPv6 and harmless for IPv4.
            - --bind=[$(ADDRESS)]:7400
            - --join=strata-0.strata-members:7400,strata-1.strata-members:7400,strata-2.strata-members:7400
            - --bootstrap-expect=3
            - --key-file=/etc/strata/strata.key
            - --member-tls-cert=$(STRATA_MEMBER_TLS_CERT)
            - --zk-listen=0.0.0.0:2181
            - --admin-listen=0.0.0.0:8080
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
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
          # The disruption budget and rolling updates count ready pods, so a member is ready only
          # while it is connected to a quorum and has its vote.
          readinessProbe:
            httpGet: {path: "/readyz?for=quorum", port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certificates, mountPath: /etc/strata, readOnly: true}
      volumes:
        - name: certificates
          secret: {secretName: strata-member, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
