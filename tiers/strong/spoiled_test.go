package strong

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// rottenLog shows one entry otherwise than it was written.
type rottenLog struct {
	raft.LogStore
	rot func(x *raft.Log) error
}

func (l rottenLog) GetLog(index uint64, to *raft.Log) error {
	if err := l.LogStore.GetLog(index, to); err != nil {
		return err
	}
	return l.rot(to)
}

// A member that can't read what was committed stands still, for good, and the cluster goes on. It
// does not differ from the others, and does not panic.
func TestAMemberThatCannotReadStandsStill(t *testing.T) {
	errBad := errors.New("bad sector")
	for _, test := range []struct {
		name string
		rot  func(x *raft.Log) error
		want error
		says string
	}{
		{"a bit is another one", func(x *raft.Log) error {
			x.Data = bytes.Clone(x.Data)
			x.Data[len(x.Data)-1] ^= 4
			return nil
		}, ErrCorrupt, "empty directory"},
		{"it is of a newer version", func(x *raft.Log) error {
			x.Data = bytes.Clone(x.Data)
			x.Data[0]++
			return nil
		}, tree.ErrVersion, "upgrade it to the version that the other members run"},
		{"the disk fails", func(*raft.Log) error { return errBad }, errBad, "empty directory"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var rots atomic.Pointer[string] // on which member
			onDisks(t, 3, func(c *Config) {
				open, name := c.Stores, c.Name
				c.Stores = func() (*Stores, error) {
					s, err := open()
					s.Log = rottenLog{s.Log, func(x *raft.Log) error {
						if on := rots.Load(); on != nil && *on == name &&
							bytes.Contains(x.Data, []byte("/rotten")) {
							return test.rot(x)
						}
						return nil
					}}
					return s, err
				}
			}, func(t *testing.T, c *faultCluster) {
				var bad *faultMember
				var well []*faultMember
				for _, m := range c.members {
					if bad == nil && m.name != c.Leader() {
						bad = m
					} else {
						well = append(well, m)
					}
				}
				well[0].write(t, "/before")
				well[0].write(t, "/rotten")
				c.Kill(bad.name, simdisk.TailKept)
				rots.Store(&bad.name)
				if err := c.Start(bad.name); err != nil {
					t.Fatal(err)
				}
				c.starts.Wait()
				for i := range 20 {
					well[1].write(t, fmt.Sprintf("/after%d", i))
				}
				<-time.After(5 * time.Second)
				if err := bad.now().DiskErr(); !errors.Is(err, test.want) ||
					!strings.Contains(err.Error(), test.says) {
					t.Errorf("the reason is %v", err)
				}
				if s := bad.now().Status().Disk; !strings.Contains(s, test.says) {
					t.Errorf("its status says %q", s)
				}
				if _, err := bad.now().tree.Read(
					tiers.Query{Path: "/after0"},
				); !errors.Is(err, tiers.ErrNoNode) {
					t.Errorf("it has applied what follows: %v", err)
				}
				_, err := tiers.Do(
					t.Context(), bad.now(),
					tiers.Txn{Ops: []tiers.Op{create("/more", "", tiers.Persistent)}},
				)
				if !errors.Is(err, tiers.ErrUnavailable) ||
					!strings.Contains(err.Error(), test.says) {
					t.Errorf("a write there: %v", err)
				}
				before := bad.now().raft.LastIndex()
				well[1].write(t, "/last")
				<-time.After(5 * time.Second)
				if n := bad.now().raft.LastIndex(); n != before {
					t.Errorf("it takes entries: %d, and %d before", n, before)
				}
			})
		})
	}
}
