package agentserver

import (
	"errors"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

// renewCertificate handles KindRenew, at members and relays. No chain closes the connection, even
// if it is too long to read.
func (ac *agentConn) renewCertificate(f protocol.Frame) error {
	var request protocol.Renewal
	var result protocol.RenewalResult
	if f.Oversize > 0 || len(f.Body) > protocol.MaxRenewal {
		result.Rejection = "the certificate chain is too long: remove the certificates that it does not need"
	} else if err := wire.Unmarshal(f.Body, &request); err != nil {
		return err
	} else if err := peernet.AcceptRenewal(ac.conn, request.Chain, ac.server.log); err != nil {
		result.Rejection, result.OtherSubject = err.Error(), errors.Is(err, certs.ErrOtherSubject)
	}
	ac.respond(f.Number, 100+len(result.Rejection), func() any { return &result })
	return nil
}
