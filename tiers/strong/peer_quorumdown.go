package strong

import (
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/sys/errno"
)

const (
	// refusalProbeInterval is the minimum time between two of QuorumDown's probes of a voter.
	refusalProbeInterval = 50 * time.Millisecond
	// refusalAge is how long a refused probe counts.
	refusalAge = 250 * time.Millisecond
)

// refusalProbe records whether a voter refuses connections.
type refusalProbe struct {
	inFlight bool
	finished time.Time
	refused  bool
}

// QuorumDown reports whether so many voters refuse connections that no election can succeed. That
// is known long before the member enters read-only mode. QuorumDown does not block: it uses the
// probes that earlier calls have started, so the caller must poll it several times per second.
func (t *Tier) QuorumDown() bool {
	voters, down := 0, 0
	for _, s := range t.Servers() {
		if !s.Voter {
			continue
		}
		voters++
		if s.Name != t.cfg.Name && t.refuses(s.Name) {
			down++
		}
	}
	return down > 0 && voters-down <= voters/2
}

// refuses reports whether a voter has just refused a connection, and probes it again if that is due.
func (e *engine) refuses(voter string) (refused bool) {
	due := false
	e.view.update(voter, func(p *peer) {
		r, age := &p.refusal, time.Since(p.refusal.finished)
		refused, due = r.refused && age < refusalAge, !r.inFlight && age >= refusalProbeInterval
		r.inFlight = r.inFlight || due
	})
	if due {
		e.peers.Get(voter).Go(methodProbe, nil, func(_ []byte, err error) {
			result := refusalProbe{finished: time.Now(), refused: errno.Is(err, syscall.ECONNREFUSED)}
			e.view.update(voter, func(p *peer) { p.refusal = result })
		})
	}
	return refused
}
