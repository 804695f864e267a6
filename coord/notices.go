package coord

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
)

const (
	// maxNotices bounds what is remembered: beyond it, all is said once more.
	maxNotices = 256
	// noticeAge is for how long a cause is shown that is not met again: members are tried every few
	// seconds.
	noticeAge = time.Minute
)

// notice is a reason for not speaking with a member.
type notice struct {
	why     string
	serious bool // it does not pass by itself
	met     time.Time
}

// notices says why members are not spoken with: once for each address and cause, and again when
// that changes.
type notices struct {
	log   *slog.Logger
	keyed bool // this member has keys

	mu   sync.Mutex
	said map[string]notice // by address; what was said last. Guarded by mu
}

func newNotices(log *slog.Logger, keyed bool) *notices {
	return &notices{log: log, keyed: keyed, said: make(map[string]notice)}
}

// note takes in how it went with an address; nil: well.
func (n *notices) note(addr string, err error) {
	if errors.Is(err, context.Canceled) {
		return // this member stops
	}
	why, serious := n.cause(err)
	if !n.news(addr, why, serious) {
		return
	}
	switch {
	case err == nil:
		n.log.Info("a member can be joined now", "address", addr)
	case serious:
		n.log.Warn("can't join a member", "address", addr, "why", why)
	default:
		n.log.Info("can't join a member yet; trying again", "address", addr, "why", why)
	}
}

// news tells whether that was not said of the address last; it is from now on. An empty why takes
// back what was said.
func (n *notices) news(addr, why string, serious bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	was := n.said[addr].why
	if len(n.said) >= maxNotices && was == "" {
		clear(n.said)
	}
	if n.said[addr] = (notice{why, serious, time.Now()}); why == "" {
		delete(n.said, addr)
	}
	return was != why
}

// all returns the notices that still hold, sorted; serious: only what does not pass by itself.
func (n *notices) all(serious bool) (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr, x := range n.said {
		if time.Since(x.met) < noticeAge && (x.serious || !serious) {
			list = append(list, "can't join "+addr+": "+x.why)
		}
	}
	slices.Sort(list)
	return list
}

// cause is an error in words that stay the same while it does. serious: it does not pass by itself.
func (n *notices) cause(err error) (why string, serious bool) {
	var dns *net.DNSError
	var op *net.OpError
	switch {
	case err == nil:
		return "", false
	case errors.Is(err, ErrOtherCluster), errors.Is(err, errJoinConflict):
		return err.Error(), true
	case errors.Is(err, peernet.ErrKey):
		return peernet.ErrKey.Error(), true
	case errors.Is(err, peernet.ErrNoTLS):
		return peernet.ErrNoTLS.Error(), true
	case errors.Is(err, peernet.ErrNoHandshake):
		return peernet.ErrNoHandshake.Error(), true
	case errors.Is(err, peernet.ErrCertificate):
		return err.Error(), true
	case errors.As(err, &dns) && dns.IsNotFound:
		return "no such host", true
	case errors.As(err, &dns):
		return "its name can't be looked up", false // the rest of it changes each time
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nobody listens there", false
	case errors.Is(err, io.EOF),
		errors.Is(err, io.ErrUnexpectedEOF),
		errors.Is(err, syscall.ECONNRESET),
		errors.Is(err, syscall.EPIPE):
		if n.keyed {
			return "it hangs up: has it the same key file?", true
		}
		return "it hangs up: has it a key file, which this member has not?", true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "no answer in time", false
	case errors.As(err, &op):
		return op.Err.Error(), false
	}
	return err.Error(), false
}
