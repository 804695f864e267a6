# NAME below is the release's name, with "-strata" appended unless it contains "strata".

image:
  repository: strata
  # Quote a tag that looks like a number, such as "1.10", or use --set-string.
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

# On OpenShift, which assigns them, set runAsUser and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}

tls:
  # Secrets with a directory from "strata ca". The defaults are NAME-member, NAME-agent and
  # NAME-backup.
  memberSecret: ""
  agentSecret: ""
  backupSecret: ""
  certManager:
    # If true, those Secrets have cert-manager's keys: tls.crt, tls.key and ca.crt.
    enabled: false
    # If set, the chart requests the certificates. Use a CA that serves only this cluster, such as
    # {name: strata-ca, kind: Issuer}. The CA must outlive them; see docs/kubernetes.md.
    issuerRef: {}
    duration: 8760h
    # Renew before the alert StrataCertificateExpiring fires, which it does 30 days before expiry.
    renewBefore: 1440h
    # The Secret with the cluster key in strata.key. The default is NAME-key.
    clusterKeySecret: ""

members:
  # To scale in either direction, change this number; see docs/kubernetes.md.
  replicas: 3
  # The longest time for which a deleted member keeps serving because the quorum needs it. This is
  # the time for repairing another member. Cluster autoscalers allow at most ten minutes by default.
  terminationGracePeriodSeconds: 600
  # Kubernetes cannot change the storage of an existing StatefulSet.
  storage: {size: 10Gi, className: ""}
  # If false, several members may run on one node, which is only suitable for a trial.
  onePerNode: true
  # Identities that bypass ACLs and administer the cluster, such as x509:CN=alice.
  superUsers: []
  # A Secret with an --admin-users file in users.yaml. With backup.enabled, it must contain
  #   backup: {role: backup, certificate: "CN=backup"}
  adminUsersSecret: ""
  extraArgs: []
  # Members reject writes above about 40% of the memory limit. 2Gi holds 800 MiB of data, or about
  # three million small znodes. Request as much as the limit to avoid evictions.
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

agents:
  enabled: true
  # Access to HTTP service discovery without credentials: none, read or register.
  openDiscovery: none
  extraArgs: []
  # Agents fit their cache and buffers to the memory limit.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  # The Service routes only to the local agent, so tainted nodes need one too.
  tolerations:
    - operator: Exists

backup:
  enabled: false
  schedule: "17 */6 * * *"
  keep: 28
  # Use storage that survives the loss of the members' volumes. Without existingClaim, the chart
  # creates the claim NAME-backups, which "helm uninstall" keeps.
  existingClaim: ""
  storage: {size: 20Gi, className: ""}
  # Verifying a backup needs enough memory for the tree.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

networkPolicy:
  # Unless this is true or false, a new installation gets the policy, and an upgrade keeps it. An
  # upgrade of a release without a policy then fails, so that it cuts off no client.
  enabled: null
  # The peers that may connect as clients, with any protocol. The default is the release's
  # namespace. An empty list admits none.
  clients:
    - podSelector: {}
  # Additional peers that may use the HTTP port, such as Prometheus.
  monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

podMonitor:
  # Requires the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}
