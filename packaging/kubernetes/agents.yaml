# An agent on each node. Pods reach the agent on their own node at strata:2181 (ZooKeeper) and
# http://strata:8080/v1/services (HTTP discovery). It needs a certificate:
#
#   kubectl create secret generic strata-agent --from-file=strata-ca/node
apiVersion: v1
kind: Service
metadata:
  name: strata
  labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: agent}
spec:
  selector: {app.kubernetes.io/name: strata, app.kubernetes.io/component: agent}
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
  name: strata-agent
  labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: agent}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: agent}
  # Start a node's new agent before stopping its old one.
  updateStrategy:
    rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}
  template:
    metadata:
      labels: {app.kubernetes.io/name: strata, app.kubernetes.io/component: agent}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The service routes only to the local agent, so tainted nodes need one too.
      tolerations:
        - operator: Exists
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: strata
          image: strata:latest
          imagePullPolicy: IfNotPresent
          args:
            - agent
            - --members=$(STRATA_MEMBERS)
            - --member-tls-cert=$(STRATA_MEMBER_TLS_CERT)
            - --dir=/data
            - --zk-listen=0.0.0.0:2181
            - --admin-listen=0.0.0.0:8080
            # Pods may look up and register services. Administrative routes stay closed to them.
            - --admin-open-discovery=register
            - --dns-listen=0.0.0.0:5353
          # Defaults for strata commands that are run with kubectl exec.
          env:
            - name: STRATA_MEMBERS
              value: strata-0.strata-members:7400,strata-1.strata-members:7400,strata-2.strata-members:7400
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
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certificates, mountPath: /etc/strata, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: certificates
          secret: {secretName: strata-agent, defaultMode: 0440}
