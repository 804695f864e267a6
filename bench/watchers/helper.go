package watchers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/bench/zk"
)

// HelperCommand is the subcommand of the benchmark's binary that must call ServeHelper.
const HelperCommand = "watchers-helper"

const (
	watchedPath = "/config/bench/watched"
	writtenPath = "/bench/written"
	locksDir    = "/locks/bench"
	// services is the number of services over which the registrations are spread.
	services = 100
	// instanceAddr is the address in each registration. Nothing connects to it.
	instanceAddr = "127.0.0.1:9090"
	// listLength is the number of servers in a ZooKeeper client's connect string.
	listLength = 3
)

// These functions give the roles of client n: one in a hundred holds a lock, and one in ten has a
// registration.
func holdsLock(n int) bool { return n%100 == 0 }
func registers(n int) bool { return n%10 == 1 }

func clientName(n int) string { return fmt.Sprintf("client-%d", n) }
func serviceDir(n int) string { return fmt.Sprintf("/services/service-%d", n/10%services) }

// assignment describes the clients of one helper, whose numbers start at First.
type assignment struct {
	Go           bool // the clients use agent.Open instead of ZooKeeper's protocol
	Writers      bool // the clients only write
	First, Count int
	Servers      []string
	Timeout      time.Duration
}

// query asks a helper for its status.
type query struct{ Details bool }

// ServeHelper runs a helper process. Its input is an assignment and then queries, in JSON. It
// responds to each query with a status, and returns at the end of the input.
func ServeHelper(ctx context.Context, input io.Reader, w io.Writer) error {
	requests := json.NewDecoder(input)
	var a assignment
	if err := requests.Decode(&a); err != nil {
		return fmt.Errorf("read the helper's assignment: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := newLedger(a.Count)
	native := newGoGroup(a, l)
	var clients errgroup.Group
	clients.Go(func() error {
		if a.Go {
			native.run(ctx)
			return nil
		}
		err := zk.RunClients(ctx, a.zooKeeperClients(), a.Timeout, l)
		if err != nil {
			l.Failed(err)
		}
		return err
	})
	var err error
	for err == nil {
		var q query
		if err = requests.Decode(&q); err == nil {
			s := l.status(q.Details)
			if q.Details {
				s.Members = native.members()
			}
			err = json.NewEncoder(w).Encode(s)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	cancel()
	return errors.Join(err, clients.Wait())
}

func (a assignment) zooKeeperClients() []zk.Client {
	clients := make([]zk.Client, a.Count)
	for i := range clients {
		n := a.First + i
		c := zk.Client{Servers: serverList(a.Servers, n), Watch: watchedPath}
		switch {
		case a.Writers:
			c.Write = writtenPath
		case holdsLock(n):
			c.Ephemerals = []zk.Ephemeral{{Path: locksDir + "/" + clientName(n)}}
		case registers(n):
			c.Ephemerals = []zk.Ephemeral{{Path: serviceDir(n) + "/" + clientName(n),
				Data: []byte(`{"addr":"` + instanceAddr + `"}`)}}
		}
		clients[i] = c
	}
	return clients
}

// serverList returns the connect string of client n. The first servers rotate, with a shift after
// each hundred clients that spreads every role evenly. The other servers are random.
func serverList(servers []string, n int) []string {
	list := []string{servers[(n+n/100)%len(servers)]}
	for len(list) < min(listLength, len(servers)) {
		if s := servers[rand.N(len(servers))]; !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}
