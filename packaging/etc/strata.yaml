# A member of a Strata cluster. The keys are the flags of "strata serve"; "strata serve --help"
# explains them, and "strata serve --config /etc/strata/strata.yaml --check" finds mistakes.
#
# As it is, this is a cluster of one member, which only clients on this host can use.

data-dir: /var/lib/strata

# Other hosts can read /metrics, /healthz and /readyz. Administration is restricted to this host.
admin-listen: 0.0.0.0:8080

# Three members: the same on each, but for name and bind. "strata ca" makes the files.
#name: one
#bind: 10.0.0.1:7400
#join: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
#bootstrap-expect: 3
#key-file: /etc/strata/one/strata.key
#member-tls-cert: /etc/strata/one/cert.pem

# Where ZooKeeper clients on other machines connect.
#zk-listen: 10.0.0.1:2181
