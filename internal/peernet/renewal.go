package peernet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
)

// A listener reports an agent's expiring certificate for as long as the agent's stream is open, and
// TLS cannot change the certificate of a stream. An agent that has loaded a new certificate
// therefore sends its chain, a renewal, in a request of the protocol that each stream carries. It
// thus reaches the stream's listener through any relay or load balancer. A renewal changes only the
// report; see [certs.Monitor.Renew].
const (
	// renewalInterval is how often PresentRenewals checks for a new certificate.
	renewalInterval = 2 * time.Second
	// maxRenewalDelay limits the backoff between the failed renewals of one stream.
	maxRenewalDelay = time.Minute
)

// AcceptRenewal verifies the chain that an agent has sent on the accepted stream c, and reports its
// expiry from then on. It returns certs.ErrOtherSubject, or another reason for a rejection.
func AcceptRenewal(c net.Conn, chain [][]byte, log *slog.Logger) error {
	s, ok := c.(secured)
	if !ok {
		return fmt.Errorf("%w: the connection has no certificate to renew", ErrCertificate)
	}
	return s.monitor.Renew(s.NetConn(), chain, log)
}

// PresentRenewals calls send with each chain that the agent loads after it has dialed c, until ctx
// is done. It returns immediately if the agent has presented no certificate on c.
//
// send returns a *Refusal or certs.ErrOtherSubject if the listener rejects the chain. Every failure
// but the latter is retried, because the listener may load another CA file.
func PresentRenewals(
	ctx context.Context, c net.Conn, log *slog.Logger, send func(chain [][]byte) error,
) {
	s, ok := c.(secured)
	if !ok || s.presented == nil {
		return
	}
	tick := align.NewTicker(renewalInterval)
	defer tick.Stop()
	r := renewal{chain: s.presented.Certificate, finished: true}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if chain := s.own.Chain(); !slices.EqualFunc(r.chain, chain, bytes.Equal) {
			r = renewal{chain: chain, backoff: retry.Backoff{
				Min: renewalInterval, Max: maxRenewalDelay, Jitter: retry.NoJitter,
			}}
		}
		if r.finished || time.Now().Before(r.retryAt) {
			continue
		}
		if err := send(r.chain); ctx.Err() == nil {
			r.recordResult(err, log)
		}
	}
}

// renewal is the state of the latest chain on one stream.
type renewal struct {
	chain    [][]byte
	finished bool // chain need not be sent again
	warned   bool // a failure has been logged
	retryAt  time.Time
	backoff  retry.Backoff
}

// recordResult logs the result of sending the chain, and schedules a retry if that can help.
func (r *renewal) recordResult(err error, log *slog.Logger) {
	switch {
	case err == nil:
		r.finished = true
		log.Info("the peer has verified this agent's new certificate")
	case errors.Is(err, certs.ErrOtherSubject):
		r.finished = true
		log.Warn("this agent's new certificate has another subject: restart the agent to use that identity")
	default:
		delay := r.backoff.Next()
		r.retryAt = time.Now().Add(delay)
		// Other failures than a rejection are usually transient, so log them only once they persist.
		_, rejected := errors.AsType[*Refusal](err)
		if !r.warned && (rejected || delay == maxRenewalDelay) {
			r.warned = true
			log.Warn("the peer has not verified this agent's new certificate, so reconnecting may fail; retrying",
				"err", err)
		}
	}
}
