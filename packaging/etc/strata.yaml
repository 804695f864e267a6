# Configuration of a Strata member. The keys are the flags of "strata serve"; "strata serve --help"
# explains them, and "strata serve --config /etc/strata/strata.yaml --check" validates this file.
#
# Unmodified, this file runs a single-member cluster that accepts only local clients.

data-dir: /var/lib/strata

# Anyone can read /metrics, /healthz and /readyz. All other endpoints need a credential, even from
# this host. Commands that run as root or as the user strata find one automatically.
admin-listen: 0.0.0.0:8080
trust-loopback: false

# For three members, uncomment these keys, adjusting name, bind and the file names on each host.
# Create the cluster key and the certificates with "strata ca".
#name: one
#bind: 10.0.0.1:7400
#join: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
#bootstrap-expect: 3
#tls-dir: /etc/strata/one
#super-user: ["x509:CN=admin"]
#zk-tls-listen: 10.0.0.1:2281

# Uncomment to accept ZooKeeper clients from other hosts.
#zk-listen: 10.0.0.1:2181
