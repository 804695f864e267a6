package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
)

const (
	// httpHolders is the number of HTTP clients. They share the hosts of the ZooKeeper clients.
	httpHolders        = 6
	simulatedAdminPort = ":8080"
	// httpLock is used only by HTTP clients. Whenever a fault meets its holder, another one waits.
	httpLock = "/locks/http"
)

// These subjects count the responses to HTTP holders.
const (
	movedRenewals = "HTTP renewals at another server"
	movedReleases = "HTTP releases at another server"
	// unattachedRenewals is followed by the result of placeOf.
	unattachedRenewals = "unattached HTTP renewals "
	attachedRenewals   = "attaching HTTP renewals"
)

// serveHTTP serves the admin API of each node on the simulated network, until the node crashes.
func (x *holderRun) serveHTTP() {
	for node := range x.scenario.Nodes() {
		network, addr := x.cluster.Network(node), x.cluster.simulation.Host(node)+simulatedAdminPort
		x.cluster.Go(node, func(ctx context.Context) {
			l, err := network.Listen(addr)
			if err != nil {
				return // the node has crashed again
			}
			web := &http.Server{Handler: x.adminHandler(node), ReadHeaderTimeout: 5 * time.Second}
			defer context.AfterFunc(ctx, func() { web.Close() })()
			_ = web.Serve(l) // fails only because of a crash
			web.Close()
		})
	}
}

// adminHandler passes requests to a node's latest server, as those of a local client.
func (x *holderRun) adminHandler(node int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s, started := x.cluster.servers.Load(node)
		if !started {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		editHolderParts(s.(*Server), func(p *holderParts) { x.prepareHolder(node, p) })
		local := context.WithValue(r.Context(), http.LocalAddrContextKey, new(net.UnixAddr))
		s.(*Server).admin.ServeHTTP(w, r.WithContext(local))
	}
}

// attachesToRenew reports whether a node attaches the sessions that it renews. In every fifth seed,
// a member and an agent do so, as during a rolling upgrade.
func (x *holderRun) attachesToRenew(node int) bool {
	return x.scenario.Seed%5 == 0 && (node == 0 || node == x.scenario.Nodes()-1)
}

// prepareHolder makes a node's lock endpoint count its unattached renewals, and injects any bug.
func (x *holderRun) prepareHolder(node int, p *holderParts) {
	renewer := p.renewer
	p.renewer = renewerFunc(func(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
		length, err := renewer.RenewLease(ctx, r)
		if err == nil {
			x.checked.Add(unattachedRenewals+x.placeOf(node), 1)
		}
		return length, err
	})
	if x.attachesToRenew(node) {
		attachToRenew(p)
	}
	if x.bug != nil {
		x.bug(p)
	}
}

// contendOverHTTP runs client i, which uses all nodes, until the run drains. Half of the clients
// compete with the Go and ZooKeeper clients.
func (x *holderRun) contendOverHTTP(ctx context.Context, i int) {
	var servers []string
	for node := range x.scenario.Nodes() {
		servers = append(servers, x.cluster.simulation.Host(node)+simulatedAdminPort)
	}
	c := &lockholders.HTTPContender{
		Name: fmt.Sprint("http", i), Dial: x.cluster.net.Host(zooKeeperHost(i)).Dial, Servers: servers,
		Ledger: x.ledger, Rand: rand.New(rand.NewPCG(x.scenario.Seed, uint64(200+i))),
		Locks: [][]string{sharedLocks, {httpLock}}[i%2], MaxHold: 30 * time.Second,
		Draining: x.draining.Load,
		OnResponse: func(method, server string, status int, moved bool) {
			node := slices.Index(servers, server)
			if method == http.MethodPut && status == http.StatusOK && x.attachesToRenew(node) {
				x.checked.Add(attachedRenewals, 1)
			}
			switch {
			case method == http.MethodPost:
				x.checked.Add("HTTP grants "+x.placeOf(node), 1)
			case status == http.StatusOK && moved:
				x.checked.Add(movedRenewals, 1)
			case status == http.StatusNoContent && moved:
				x.checked.Add(movedReleases, 1)
			case status == http.StatusGone:
				x.checked.Add("lost HTTP locks", 1) // too rare to be mandatory
			}
		},
	}
	x.unfinished.Store(c.Name, true)
	defer x.unfinished.Delete(c.Name)
	for ctx.Err() == nil && !x.draining.Load() {
		if err := c.Contend(ctx); err != nil {
			x.t.Errorf("seed %d: %v", x.scenario.Seed, err)
		}
		select {
		case <-time.After(randomDuration(c.Rand, 2*time.Second)):
		case <-ctx.Done():
		}
	}
}
