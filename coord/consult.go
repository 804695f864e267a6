package coord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/strong"
)

func (m *member) settings() ClusterSettings { return m.agreement.now() }

// decidedInLog is told by the strong tier, from the goroutine that applies.
func (a *agreement) decidedInLog(b []byte) {
	s, err := decodeSettings(b)
	if err == nil {
		err = a.decided(&s)
	}
	if err != nil {
		a.stop(fmt.Errorf("coord: member %s can't follow its cluster: %w", a.self,
			err))
	}
}

// offer returns what this member says of the settings.
func (a *agreement) offer() offer {
	return offer{
		Member: a.self, Cluster: a.belonging.AnnouncedID(), Old: a.old,
		Joined: a.old || a.belonging.HasState(),
		Runs:   a.now(), Alone: a.own, Told: a.told,
	}
}

// consult asks members what they run with. Those that don't answer are left out, as are members
// of other clusters, and those of release 0.1.0, which can't say it.
func (a *agreement) consult(ctx context.Context, addrs []string) (offers []offer) {
	body, err := json.Marshal(a.offer())
	if err != nil {
		a.log.Error("could not tell others of the settings of this member", "err", err)
		return nil
	}
	var mu sync.Mutex
	var work sync.WaitGroup
	for _, addr := range addrs {
		work.Go(func() {
			b, err := a.greeter.Call(ctx, peerrpc.MethodSettings, addr, body)
			var x offer
			if err == nil {
				x, err = decodeOffer(b)
			}
			old := ""
			if remote := (*peernet.RemoteError)(nil); errors.As(err, &remote) &&
				remote.Code == peernet.CodeUnknownMethod {
				old = "it runs release 0.1.0, which can't say its routes: see that they are the " +
					"same"
			}
			if (err == nil || old != "") && a.greeter.Notices.Record(addr+" (routes)", old, false) &&
				old != "" {
				a.log.Info("a member's routes are not known", "address", addr, "why", old)
			}
			if err == nil && (x.Cluster == "" || a.belonging.AnnouncedID() == "" ||
				x.Cluster == a.belonging.AnnouncedID()) {
				mu.Lock()
				offers = append(offers, x)
				mu.Unlock()
			}
		})
	}
	work.Wait()
	return offers
}

func decodeOffer(b []byte) (x offer, err error) {
	if err = json.Unmarshal(b, &x); err == nil {
		err = errors.Join(x.Runs.check(), x.Alone.check())
	}
	if err == nil && len(x.Told.Routes) > 0 {
		x.Told.Routes, err = completeRoutes(x.Told.Routes)
	}
	if err != nil {
		return x, fmt.Errorf("malformed settings: %w", err)
	}
	return x, nil
}

// handle answers consult of another member, and takes in what that one says.
func (a *agreement) handle(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	x, err := decodeOffer(body)
	if err != nil {
		return nil, err
	}
	me := a.offer()
	if x.Member != me.Member && (x.Cluster == "" || me.Cluster == "" || x.Cluster == me.Cluster) {
		a.hear(x)
		me = a.offer()
	}
	return json.Marshal(me)
}

// start finds what this member begins with, by what others say. Errors: *RoutesError; what the
// log of this member has decided against it.
func (a *agreement) start(offers []offer) error {
	err := a.heed(a.offer(), offers)
	if dispute := (*DisputeError)(nil); errors.As(err, &dispute) {
		err = nil // it waits until one of them is told otherwise
	}
	if err == nil {
		err = context.Cause(a.valid)
	}
	if err == nil {
		err = a.canRoute(a.now().Routes)
	}
	if err != nil {
		return fmt.Errorf("coord: member %s: %w", a.self, err)
	}
	return nil
}

// hear takes in what a member of a cluster says, as long as this one belongs to none; then it
// hears of the settings by the log.
func (a *agreement) hear(x offer) {
	me := a.offer()
	if me.Joined || !x.Joined {
		return
	}
	var routes *RoutesError
	err := a.heed(me, []offer{x})
	if errors.As(err, &routes) || errors.Is(err, ErrNoTier) {
		a.stop(fmt.Errorf("coord: member %s can't join the cluster: %w", a.self, err))
	}
}

// Agree compares what this member was told with what the others say, before it forms a cluster with
// them. Error: *DisputeError.
func (a *agreement) Agree(ctx context.Context, addrs []string) error {
	return a.heed(a.offer(), a.consult(ctx, addrs))
}

// CheckCandidate tells why a member that wants to be taken in can't be: its routes would show other
// znodes. It learns of the cluster's.
func (a *agreement) CheckCandidate(ctx context.Context, addr string) error {
	routes := a.now().Routes
	for _, x := range a.consult(ctx, []string{addr}) {
		if len(x.Told.Routes) > 0 && len(differences(x.Told.Routes, routes, sameTree)) > 0 {
			return &RoutesError{Told: x.Told.Routes, Cluster: routes, By: a.self}
		}
	}
	return nil
}

// History returns the version retention rules of the current routes.
func (a *agreement) History() *strong.History { return historyOf(a.now().Routes) }
