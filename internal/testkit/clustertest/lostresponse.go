package clustertest

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/tiers"
)

var errResponseLost = errors.New("the test has dropped the response")

// LoseResponse makes the application's next successful write at or below path report an unknown
// outcome. Each call affects one write.
func (m *Machine) LoseResponse(path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lose = append(m.lose, path)
}

// KeepResponses cancels the lost responses that LoseResponse has scheduled and that have not
// occurred yet.
func (m *Machine) KeepResponses() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lose = nil
}

// losesResponse reports whether LoseResponse has scheduled a lost response for a path that txn
// writes. If consume is true, that scheduled loss is used up.
func (m *Machine) losesResponse(txn tiers.Txn, consume bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.lose, func(path string) bool {
		return slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool {
			return !op.Kind.IsReadOnly() && tiers.AtOrBelow(op.Path, path)
		})
	})
	if i >= 0 && consume {
		m.lose = slices.Delete(m.lose, i, i+1)
	}
	return i >= 0
}

// InterceptTier implements simhook.Interceptor.
func (m *Machine) InterceptTier(t tiers.Tier) tiers.Tier {
	if m.WrapTier != nil {
		t = m.WrapTier(t)
	}
	return &lossyTier{t, m}
}

// lossyTier wraps a tier, and reports an unknown outcome for the successful writes that
// Machine.LoseResponse selects. It also counts Machine.InstantReads.
type lossyTier struct {
	tiers.Tier
	machine *Machine
}

var _ simhook.HostTier = (*lossyTier)(nil)

// SimulatedHost implements simhook.HostTier.
func (t *lossyTier) SimulatedHost() *simhook.Host {
	ip, _ := netip.ParseAddr(t.machine.IP) // simulated machines have valid addresses
	return &simhook.Host{IP: ip, Dial: t.machine.Dial}
}

func (t *lossyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	in := t.Tier.Submit(ctx, txn)
	if !t.machine.losesResponse(txn, false) {
		return in
	}
	out := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		if err == nil && t.machine.losesResponse(txn, true) {
			r, err = tiers.Receipt{}, &tiers.UnknownOutcomeError{
				Cause: errResponseLost, Write: r.Write,
			}
		}
		out.Complete(r, err)
	})
	return out
}

func (t *lossyTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(t.Tier, q) }

func (t *lossyTier) Uncopied() tiers.Tier { return &lossyTier{tiers.Uncached(t.Tier), t.machine} }

func (t *lossyTier) ReadsParts() bool { return tiers.ReadsParts(t.Tier) }

// Scans implements tiers.Scanner.
func (t *lossyTier) Scans(path string) bool { return tiers.Scans(t.Tier, path) }
