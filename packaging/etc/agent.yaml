# An agent serves the programs of this host without being a member. The keys are the flags of
# "strata agent"; "strata agent --help" explains them.

# Some members of the cluster. "strata ca --agent NAME" makes the certificate.
members: [127.0.0.1:7400]
#member-tls-cert: /etc/strata/web/cert.pem

# What clients read is kept here, and served when no member can be reached at the start.
dir: /var/lib/strata-agent

# Other hosts can read /metrics, /healthz and /readyz. Administration is restricted to this host.
admin-listen: 0.0.0.0:8080

# If a member on this host uses ports 2181 and 8080, change admin-listen to port 8081 and set:
#zk-listen: 127.0.0.1:2182
