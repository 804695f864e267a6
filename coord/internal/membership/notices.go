package membership

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/errno"
)

const (
	// maxNotices limits how many problems with peers are recorded. At the limit, all are discarded,
	// so those that persist are logged again.
	maxNotices = 256
	// NoticeTTL is how long a problem with a peer stays listed after it last occurred. Peers are
	// retried every few seconds.
	NoticeTTL = time.Minute
	// minCloses is how many consecutive connections a peer must close before that suggests a problem
	// with the cluster key. A peer also closes them while it stops.
	minCloses = 4
)

// The descriptions of a closed connection, on a member with and without a cluster key.
const (
	whyClosedWithKey    = "the peer closed the connection: check that both members use the same key file"
	whyClosedWithoutKey = "the peer closed the connection: it may require a cluster key, and this member has no key file"
)

// notice is a reason for not communicating with a peer.
type notice struct {
	why        string
	persistent bool // it needs an operator's intervention
	seen       time.Time
}

// Notices records the latest problem with each peer, so that it is logged once per cause.
type Notices struct {
	log     *slog.Logger
	hasKeys bool // this member has cluster keys

	mu     sync.Mutex
	latest map[string]notice // by address or other key; guarded by mu
	closes map[string]int    // consecutive joins that the peer closed, by address; guarded by mu
}

func newNotices(log *slog.Logger, keyed bool) *Notices {
	return &Notices{
		log: log, hasKeys: keyed, latest: make(map[string]notice), closes: make(map[string]int),
	}
}

// recordJoin records the result of an attempt to join addr, and logs it if it has changed.
func (n *Notices) recordJoin(addr string, err error) {
	if errors.Is(err, context.Canceled) {
		return // the member is shutting down
	}
	why, persistent := n.classify(err)
	if closes := n.countCloses(addr, why); closes > 0 && closes < minCloses {
		return
	}
	if !n.Record(addr, why, persistent) {
		return
	}
	switch {
	case err == nil:
		n.log.Info("a previously unreachable join address is now reachable", "address", addr)
	case persistent:
		n.log.Warn("failed to connect to a member at a join address", "address", addr, "why", why)
	default:
		n.log.Info("failed to connect to a member at a join address; will retry", "address", addr, "why", why)
	}
}

// countCloses records why a join of addr failed, if it did. It returns the number of consecutive
// joins, up to this one, that the peer has closed.
func (n *Notices) countCloses(addr, why string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if why != whyClosedWithKey && why != whyClosedWithoutKey {
		delete(n.closes, addr)
		return 0
	}
	if len(n.closes) >= maxNotices && n.closes[addr] == 0 {
		clear(n.closes)
	}
	n.closes[addr]++
	return n.closes[addr]
}

// Record stores the current problem with the peer at addr, and reports whether it differs from the
// previous one. An empty description clears the problem.
func (n *Notices) Record(addr, why string, persistent bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	was := n.latest[addr].why
	if len(n.latest) >= maxNotices && was == "" {
		clear(n.latest)
	}
	n.latest[addr] = (notice{why, persistent, time.Now()})
	if why == "" {
		delete(n.latest, addr)
	}
	return was != why
}

// List returns the current problems with peers, sorted. If persistentOnly is set, it returns only
// those that need an operator.
func (n *Notices) List(persistentOnly bool) (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr, x := range n.latest {
		if time.Since(x.seen) < NoticeTTL && (x.persistent || !persistentOnly) {
			list = append(list, "can't join "+addr+": "+x.why)
		}
	}
	slices.Sort(list)
	return list
}

// classify returns a description of err that is stable across retries, and whether the problem
// needs an operator's intervention.
func (n *Notices) classify(err error) (why string, persistent bool) {
	var dns *net.DNSError
	var op *net.OpError
	switch {
	case err == nil:
		return "", false
	case errors.Is(err, ErrOtherCluster), errors.Is(err, ErrJoinConflict),
		errors.Is(err, errLoneCluster):
		return err.Error(), true
	case errors.Is(err, peernet.ErrKey):
		return peernet.ErrKey.Error(), true
	case peernet.IsNoMembers(err):
		return peernet.ErrNoMembers.Error(), true
	case errors.Is(err, peernet.ErrNoTLS):
		return peernet.ErrNoTLS.Error(), true
	case errors.Is(err, peernet.ErrNoHandshake):
		return peernet.ErrNoHandshake.Error(), true
	case errors.Is(err, peernet.ErrCertificate):
		return err.Error(), true
	case errors.As(err, &dns) && dns.IsNotFound:
		return "no such host", true
	case errors.As(err, &dns):
		return "DNS lookup failed", false // the details vary between attempts
	case errno.Is(err, syscall.ECONNREFUSED):
		return "connection refused", false
	case errors.Is(err, io.EOF),
		errors.Is(err, io.ErrUnexpectedEOF),
		errno.Is(err, syscall.ECONNRESET, syscall.EPIPE):
		if n.hasKeys {
			return whyClosedWithKey, true
		}
		return whyClosedWithoutKey, true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "timed out waiting for a response", false
	case errors.As(err, &op):
		return op.Err.Error(), false
	}
	return err.Error(), false
}
