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

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// corruptingLog passes each entry that it reads to rot, which may corrupt it or return an error.
type corruptingLog struct {
	raft.LogStore
	corrupt func(x *raft.Log) error
}

func (l corruptingLog) GetLog(index uint64, to *raft.Log) error {
	if err := l.LogStore.GetLog(index, to); err != nil {
		return err
	}
	return l.corrupt(to)
}

// A member that cannot read a committed entry halts permanently, without diverging or panicking.
// The rest of the cluster continues.
func TestMemberHaltsOnUnreadableEntry(t *testing.T) {
	t.Parallel()
	errBad := errors.New("bad sector")
	for _, test := range []struct {
		name     string
		corrupt  func(x *raft.Log) error
		want     error
		wantText string
	}{
		{"flipped bit", func(x *raft.Log) error {
			x.Data = bytes.Clone(x.Data)
			x.Data[len(x.Data)-1] ^= 4
			return nil
		}, ErrCorrupt, "empty directory"},
		{"newer format version", func(x *raft.Log) error {
			x.Data = bytes.Clone(x.Data)
			x.Data[0]++
			return nil
		}, tree.ErrVersion, "upgrade it to the version that the other members run"},
		{"the disk fails", func(*raft.Log) error { return errBad }, errBad, "empty directory"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var affected atomic.Pointer[string] // the name of the affected member
			runWithSimDisks(t, 3, func(c *Config) {
				open, name := c.Stores, c.Name
				c.Stores = func() (*Stores, error) {
					s, err := open()
					s.Log = corruptingLog{s.Log, func(x *raft.Log) error {
						if on := affected.Load(); on != nil && *on == name &&
							bytes.Contains(x.Data, []byte("/rotten")) {
							return test.corrupt(x)
						}
						return nil
					}}
					return s, err
				}
			}, func(t *testing.T, c *faultCluster) {
				var bad *faultMember
				var healthy []*faultMember
				for _, m := range c.members {
					if bad == nil && m.name != c.Leader() {
						bad = m
					} else {
						healthy = append(healthy, m)
					}
				}
				healthy[0].write(t, "/before")
				healthy[0].write(t, "/rotten")
				c.Kill(bad.name, simdisk.TailKept)
				affected.Store(&bad.name)
				if err := c.Start(bad.name); err != nil {
					t.Fatal(err)
				}
				c.starts.Wait()
				for i := range 20 {
					healthy[1].write(t, fmt.Sprintf("/after%d", i))
				}
				<-time.After(5 * time.Second)
				if err := bad.currentTier().DiskErr(); !errors.Is(err, test.want) ||
					!strings.Contains(err.Error(), test.wantText) {
					t.Errorf("DiskErr() = %v, want %v with %q", err, test.want, test.wantText)
				}
				if s := bad.currentTier().Status().Disk; !strings.Contains(s, test.wantText) {
					t.Errorf("disk status = %q, want it to contain %q", s, test.wantText)
				}
				if _, err := bad.currentTier().tree.Read(
					tiers.Query{Path: "/after0"},
				); !errors.Is(err, tiers.ErrNoNode) {
					t.Errorf("Read of a znode after the unreadable entry = %v, want ErrNoNode", err)
				}
				_, err := tiers.Do(
					t.Context(), bad.currentTier(),
					tiers.Txn{Ops: []tiers.Op{create("/more", "", tiers.Persistent)}},
				)
				if !errors.Is(err, tiers.ErrUnavailable) ||
					!strings.Contains(err.Error(), test.wantText) {
					t.Errorf("write at the halted member = %v, want ErrUnavailable with %q",
						err, test.wantText)
				}
				before := bad.currentTier().raft.LastIndex()
				healthy[1].write(t, "/last")
				<-time.After(5 * time.Second)
				if n := bad.currentTier().raft.LastIndex(); n != before {
					t.Errorf("the halted member's last index = %d, want %d", n, before)
				}
			})
		})
	}
}
