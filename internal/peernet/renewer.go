package peernet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/align"
)

const (
	// renewalInterval is how often a Renewer checks for a new certificate.
	renewalInterval = 2 * time.Second
	// maxRenewalDelay limits the backoff between the failed renewals of one stream.
	maxRenewalDelay = time.Minute
	// renewalDials limits the connections of one attempt. A load balancer or a relay may lead each
	// of them to another listener than the stream's.
	renewalDials = 8
)

// DialFunc opens an agent's stream to a member or a relay.
type DialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// Renewer presents an agent's new certificate to the listeners of its open streams; see
// renewalProtocol. It retries until a listener accepts the certificate, or the stream closes. It is
// safe for concurrent use, and a nil Renewer does nothing.
type Renewer struct {
	network Network
	own     *certs.Source
	log     *slog.Logger
	stop    context.CancelFunc
	work    sync.WaitGroup

	mu      sync.Mutex
	streams map[net.Conn]*renewableStream // by the connection underneath TLS; guarded by mu
}

// renewableStream is an open stream of an agent. Once tracked, it belongs to Renewer.run.
type renewableStream struct {
	id    string
	proto Protocol // Agents or Feeds
	// addr is the address that was dialed, and peer the one that responded. They differ for a host
	// name, which may have several addresses.
	addr, peer string

	// chain is the latest certificate chain that the agent has presented, or has tried to.
	chain [][]byte
	// retryAt is when to present chain again, or zero if that is not necessary.
	retryAt time.Time
	delay   time.Duration // before the last retry
	warned  bool          // a failure to present chain has been logged
}

// NewRenewer starts a Renewer, which the caller must close. It returns nil if own has no
// certificate.
func NewRenewer(n Network, own *certs.Source, log *slog.Logger) *Renewer {
	if own == nil || own.Chain() == nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	r := &Renewer{
		network: n, own: own, log: log, stop: stop, streams: make(map[net.Conn]*renewableStream),
	}
	r.work.Go(func() { r.run(ctx) })
	return r
}

// Close stops the Renewer. It leaves the streams open.
func (r *Renewer) Close() {
	if r != nil {
		r.stop()
		r.work.Wait()
	}
}

// Track returns a function that is like dial, and renews its streams until they are closed. dial
// opens streams of the protocol Agents or Feeds, and may be nil.
func (r *Renewer) Track(proto Protocol, dial DialFunc) DialFunc {
	if r == nil || dial == nil {
		return dial
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		s, ok := c.(secured)
		if err != nil || !ok {
			return c, err
		}
		id := s.renewalID()
		if id == "" {
			return c, nil
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.streams[s.NetConn()] = &renewableStream{
			id: id, proto: proto, addr: addr, peer: s.RemoteAddr().String(), chain: s.own.Certificate,
		}
		s.renewer = r
		return s, nil
	}
}

func (r *Renewer) forget(c net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.streams, c)
}

func (r *Renewer) run(ctx context.Context) {
	tick := align.NewTicker(renewalInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		chain := r.own.Chain()
		r.mu.Lock()
		streams := slices.Collect(maps.Values(r.streams))
		r.mu.Unlock()
		for _, s := range streams {
			if !slices.EqualFunc(s.chain, chain, bytes.Equal) {
				s.chain, s.retryAt, s.delay, s.warned = chain, time.Now(), 0, false
			}
			if !s.retryAt.IsZero() && !time.Now().Before(s.retryAt) {
				r.attempt(ctx, s)
			}
		}
	}
}

// attempt renews s, and schedules a retry if that fails.
func (r *Renewer) attempt(ctx context.Context, s *renewableStream) {
	err := r.renew(ctx, s)
	s.retryAt = time.Time{}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		r.log.Info("the peer has verified this agent's new certificate", "peer", s.addr)
	case errors.Is(err, certs.ErrOtherSubject):
		r.log.Warn("this agent's new certificate has another subject: restart the agent to use that identity",
			"peer", s.addr)
	default:
		s.delay = min(max(2*s.delay, renewalInterval), maxRenewalDelay)
		s.retryAt = time.Now().Add(s.delay)
		// Other failures are usually transient, so log them only once they have persisted.
		if !s.warned && (errors.Is(err, ErrCertificate) || s.delay == maxRenewalDelay) {
			s.warned = true
			r.log.Warn("the peer has not verified this agent's new certificate, so reconnecting may fail; retrying",
				"peer", s.addr, "err", err)
		}
	}
}

// renew presents the current certificate to the listener of s.
func (r *Renewer) renew(ctx context.Context, s *renewableStream) error {
	err := r.present(ctx, s, s.addr)
	if err != nil && s.peer != s.addr && r.present(ctx, s, s.peer) == nil {
		return nil
	}
	for dials := 1; dials < renewalDials && errors.Is(err, certs.ErrUnknownConnection); dials++ {
		err = r.present(ctx, s, s.addr)
	}
	return err
}

// present performs one renewal of s with the listener at addr.
func (r *Renewer) present(ctx context.Context, s *renewableStream, addr string) error {
	dialing, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	c, err := r.network.Dial(dialing, addr)
	if err != nil {
		return err
	}
	defer c.Close()

	return withHandshakeTimeout(ctx, c, func() (err error) {
		var host string
		if s.proto == Feeds {
			if host, _, err = net.SplitHostPort(s.addr); err != nil {
				return err
			}
			if _, err := c.Write([]byte{byte(Feeds)}); err != nil {
				return err
			}
		}
		t, err := handshakeTLS(c, r.own, host, renewalProtocol)
		if err != nil {
			return err
		}
		if !t.isRenewal() {
			return certs.ErrUnknownConnection // an older release, so not the listener of s
		}
		// Read even if the write fails, because the listener's alert names the cause.
		_, _ = io.WriteString(t, s.id)
		var result [1]byte
		if _, err := io.ReadFull(t, result[:]); err != nil {
			return certs.Explain(err)
		}
		return renewalResult(result[0]).err()
	})
}
