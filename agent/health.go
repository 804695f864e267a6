package agent

import (
	"context"
	"time"
)

// ReadErr returns nil if the agent can serve any reads: from a member, from a relay, or from cached
// application data. Otherwise it returns an error that wraps the result of ReadyErr. Use it for
// readiness probes that should keep passing while the cluster is unreachable. ctx bounds the time
// spent loading the cache from Config.Dir.
func (a *Agent) ReadErr(ctx context.Context) error { return a.conn.ReadErr(ctx) }

// CertificateExpiry returns when the agent's certificate and the cluster's CA expire. A result is
// zero if Config.TLS has no such certificate.
func (a *Agent) CertificateExpiry() (cert, ca time.Time) { return a.conn.CertificateExpiry() }
