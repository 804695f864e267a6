# Configuration of a Strata agent, which serves the clients on this host. The keys are the flags of
# "strata agent"; "strata agent --help" explains them.

# Addresses of one or more members. Issue the certificate with "strata ca --agent NAME".
members: [127.0.0.1:7400]
#member-tls-cert: /etc/strata/web/cert.pem

# Directory of the disk cache, which the agent serves if no member is reachable at startup.
# Commands find the local admin token there too, because the unit's /tmp is private.
dir: /var/lib/strata-agent

# Anyone can read /metrics, /healthz and /readyz. All other endpoints need a credential, even from
# this host. Commands that run as root or as the user strata find one automatically.
admin-listen: 0.0.0.0:8080
trust-loopback: false

# If a member on this host uses ports 2181 and 8080, change admin-listen to port 8081 and set:
#zk-listen: 127.0.0.1:2182

# Programs on this host to register and check. Edits apply without a restart. The keys are name,
# address and the flags of "strata services register". ":80" means port 80 at this host's address.
#services:
#  - {name: web, address: ":80", check-http: /healthz}
#  - {name: redis, address: ":6379", check-tcp: true, check-every: 1s}
