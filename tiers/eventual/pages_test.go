package eventual

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// updatedPath is the znode that interruptedTransfer creates and then updates.
const updatedPath = "/services/updated"

// interruptedTransfer returns two members that cannot reach each other. The holder has the first
// version of updatedPath. The receiver has only the first page from a third member, which has the
// second version on a later page, and then fails permanently.
func interruptedTransfer(t *testing.T) (c *cluster, holder, receiver *member) {
	c = newCluster(t, 2)
	holder, receiver = c.members[0], c.members[1]
	c.net.Partition([]string{holder.ip}, []string{receiver.ip})
	<-time.After(30 * time.Second) // until the connections have failed
	holder.merge(crdt.Record{Path: updatedPath})

	sender, created := crdt.New(), holder.record(updatedPath)
	sender.Merge(&created)
	for i, path := range []string{"/services/other", updatedPath} {
		r := created
		r.Path, r.Seq, r.Clock = path, uint64(i+2), created.Clock+1000
		sender.Merge(&r)
	}
	var page message
	page.records, page.known, page.more = sender.Delta(nil, nil, 1)
	if err := c.syncWithScript(receiver, respondWith(page)); err == nil {
		t.Fatal("sync = nil, want it to fail after the first page")
	}
	if !receiver.has(t, "/services/other") {
		t.Fatal("the receiver lacks the znode of the first page, want it merged")
	}
	return c, holder, receiver
}

func TestReconcilingWithReceiverOfInterruptedTransferKeepsZnode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, holder, receiver := interruptedTransfer(t)
		v := receiver.tier.view
		missed := crdt.Vector{{Name: "other", Incarnation: 1}: 1}
		v.mu.Lock()
		v.records.Learn(missed)
		v.records.LearnDropped(missed)
		v.mu.Unlock()

		c.net.Heal()
		c.until("the holder has reconciled", func() bool {
			return covers(holder.tier.known().dropped, missed)
		})
		<-time.After(5 * time.Second)
		if got := c.membersWith(updatedPath); len(got) != 2 {
			t.Errorf("members with %s = %v, want both", updatedPath, got)
		}
	})
}

func TestDeliveryToReceiverOfInterruptedTransferIncludesZnode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, holder, receiver := interruptedTransfer(t)
		d := holder.tier.NewDelivery()
		defer d.Close()
		c.net.Heal()
		c.until("the delivery is confirmed", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return d.Await(ctx, receiver.name)
		})
		if !receiver.has(t, updatedPath) {
			t.Errorf("the receiver lacks %s after a confirmed delivery, want it present", updatedPath)
		}
	})
}

func TestInterruptedPullResumesAfterItsLastPage(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const numRecords = 10
		c := newCluster(t, 1)
		m, sender := c.members[0], crdt.New()
		now := millisToClock(time.Now().UnixMilli())
		for i := range uint64(numRecords) { // the gaps keep the records from advancing the vector
			sender.Merge(&crdt.Record{Path: fmt.Sprint("/services/", i), Origin: remoteOrigin,
				Seq: 2 * (i + 1), Whole: true, Clock: now, Created: now, Changed: now})
		}
		sender.Learn(crdt.Vector{remoteOrigin: 2 * numRecords})

		var requests atomic.Int64
		respond := func(_ context.Context, request *message) ([]byte, error) {
			if requests.Add(1)%3 == 0 {
				return nil, errors.New("interrupted")
			}
			page := message{revision: 1, incarnation: 1}
			page.records, page.known, page.more = sender.Delta(request.known, nil, 1)
			return encode(&page)
		}
		err := c.withScriptedPeer(m, func(p *peer) (err error) {
			for range numRecords / 2 {
				_, err = p.pull()
			}
			return err
		}, respond, func(*message) {})
		if err != nil {
			t.Fatalf("the last pull = %v, want nil", err)
		}
		if got, want := m.tier.known().known, sender.Known(); !maps.Equal(got, want) {
			t.Errorf("version vector = %v, want %v", got, want)
		}
	})
}

// The peer's next run has lost the update in a crash, and has the superseded record again.
func TestInterruptedPullStartsOverIfPeerMayHaveRestarted(t *testing.T) {
	for name, runs := range map[string][2]uint64{"another run": {1, 2}, "unknown run": {0, 0}} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				m, before, after := c.members[0], crdt.New(), crdt.New()
				now := millisToClock(time.Now().UnixMilli())
				for i, path := range []string{updatedPath, "/services/other", updatedPath} {
					r := crdt.Record{Path: path, Origin: remoteOrigin, Seq: uint64(i + 1), Whole: true,
						Clock: now + uint64(i), Created: now, Changed: now}
					before.Merge(&r)
					if i < 2 {
						after.Merge(&r)
					}
				}

				var requests atomic.Int64
				respond := func(_ context.Context, request *message) ([]byte, error) {
					page := message{revision: 1}
					switch requests.Add(1) {
					case 1:
						page.incarnation = runs[0]
						page.records, page.known, page.more = before.Delta(request.known, nil, 1)
					case 2:
						return nil, errors.New("interrupted")
					default:
						page.incarnation = runs[1]
						page.records, page.known, page.more = after.Delta(request.known, nil, 1)
					}
					return encode(&page)
				}
				err := c.withScriptedPeer(m, func(p *peer) (err error) {
					for range 3 {
						_, err = p.pull()
					}
					return err
				}, respond, func(*message) {})
				if err != nil {
					t.Fatalf("the last pull = %v, want nil", err)
				}
				if !m.has(t, updatedPath) {
					t.Errorf("%s is missing after a complete pull, want it present", updatedPath)
				}
			})
		})
	}
}

func TestSyncResponseIdentifiesRun(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		b, err := m.tier.replicator.handleSync(new(message))
		if err != nil {
			t.Fatal(err)
		}
		want := m.tier.origin.Incarnation
		if x, err := decode(b); err != nil || x.incarnation != want {
			t.Errorf("decode = %+v, %v; want incarnation %d", x, err, want)
		}
	})
}

func TestOnlyLastPageOfPushHasVersionVector(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := c.members[0]
		paths := []string{"/services/1", "/services/2", "/services/3"}
		for _, path := range paths {
			m.merge(crdt.Record{Path: path, Data: make([]byte, maxBatchBytes)})
		}
		pages := make(chan *message, len(paths))
		err := c.withScriptedPeer(m, func(p *peer) error {
			p.laggingSince = m.tier.clock.Now().Add(-selfFetchGrace)
			return p.push(new(message))
		}, nil, func(x *message) { pages <- x })
		if err != nil || len(pages) != len(paths) {
			t.Fatalf("push = %v after %d pages, want nil after %d", err, len(pages), len(paths))
		}
		for i, want := range []crdt.Vector{nil, nil, m.tier.known().known} {
			if got := (<-pages).known; !maps.Equal(got, want) {
				t.Errorf("version vector of page %d = %v, want %v", i+1, got, want)
			}
		}
	})
}
