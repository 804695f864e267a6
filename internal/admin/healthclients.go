package admin

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/certs"
)

// ExpiringCertificates describes the certificates of one listener's connected clients that have
// expired or expire within 30 days. Fields may be added.
type ExpiringCertificates struct {
	Listener string `json:"listener"` // "zookeeper", "agent" or "admin"; unique within a Status
	Total    int    `json:"total"`    // number of distinct certificates
	// First holds up to five of the certificates, sorted by expiry.
	First []ClientCertificate `json:"first"`
}

// ClientCertificate is an expiring certificate in the verified chain of a connected client. Subject
// and Address identify the client, or one of them if Connections is above 1. CA is the subject of
// the certificate that expires at Expires, or empty if that is the client's own.
type ClientCertificate = certs.ClientCertificate

// warnings returns a line for each listed certificate, and one for the rest.
func (e *ExpiringCertificates) warnings(now time.Time) (lines []string) {
	kind, condition := e.Listener, ""
	switch kind {
	case "zookeeper":
		kind = "ZooKeeper client"
	case "admin":
		kind = "admin client"
	case "agent":
		condition = " if this warning remains" // agents present a renewed certificate by themselves
	}
	for _, c := range e.First {
		what := "the certificate"
		if c.CA != "" {
			what = fmt.Sprintf("the CA certificate %q", c.CA)
		}
		where := c.Address
		if c.Connections > 1 {
			where += fmt.Sprintf(", one of %d connections", c.Connections)
		}
		lines = append(lines, fmt.Sprintf("%s of %s %q (%s) %s: renew it, and reconnect the %s%s",
			what, kind, c.Subject, where, expiryText(c.Expires, now), kind, condition))
	}
	if rest := e.Total - len(e.First); rest > 0 {
		lines = append(lines, fmt.Sprintf("more certificates of %ss are expiring: %d in total; see the log",
			kind, e.Total))
	}
	return lines
}
