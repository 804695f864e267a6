package eventual_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// Two replicas share a service registration without a server. Across machines, set Bind to an
// address that the other members can reach, and set Keys.
func Example() {
	ctx := context.Background()
	first, err := eventual.Open(eventual.Config{Name: "first", Bind: "127.0.0.1:0", Expire: true})
	if err != nil {
		log.Fatal(err)
	}
	defer first.Close()
	second, err := eventual.Open(eventual.Config{Name: "second", Bind: "127.0.0.1:0", Expire: true,
		Seeds: []string{first.Addr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer second.Close()

	// The registration lasts as long as its session, which expires unless Touch is called.
	const session = 1
	do(ctx, first, session, tiers.Op{Kind: tiers.OpOpenSession, Timeout: 10 * time.Second})
	do(ctx, first, 0, tiers.Op{Kind: tiers.OpCreate, Path: "/api", ACL: tiers.OpenACL})
	do(ctx, first, session, tiers.Op{Kind: tiers.OpCreate, Path: "/api/one", Data: []byte("10.0.0.1:80"),
		Mode: tiers.Ephemeral, ACL: tiers.OpenACL})

	events := make(watcher, 100)
	if err := second.AddWatch("/api", tiers.ScopeRecursive, events); err != nil {
		log.Fatal(err)
	}
	for {
		v, err := second.Read(ctx, tiers.Query{Path: "/api/one", Want: tiers.WantData})
		if err == nil {
			fmt.Printf("%s\n", v.Data)
			return
		}
		<-events
	}
	// Output: 10.0.0.1:80
}

func do(ctx context.Context, t tiers.Tier, session tiers.SessionID, op tiers.Op) {
	if _, err := tiers.Do(ctx, t, tiers.Txn{Session: session, Ops: []tiers.Op{op}}); err != nil {
		log.Fatal(err)
	}
}

type watcher chan tiers.Event

func (w watcher) Notify(e tiers.Event) {
	select {
	case w <- e:
	default: // a Watcher must not block
	}
}
