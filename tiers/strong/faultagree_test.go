package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// agree waits until all members have applied the same, and tells in what their trees differ. Equal
// zxids are not enough: a txn that was refused or withdrawn has none, and changes the tree all the
// same, as it is remembered.
func (c *faultCluster) agree(ctx context.Context) error {
	if err := c.ready(ctx); err != nil {
		return err
	}
	for {
		synctest.Wait() // until the clock goes on, nothing changes
		images, apart := c.images()
		if apart == nil {
			for i, m := range c.members {
				if at := firstDifference(images[0], images[i]); at >= 0 {
					return fmt.Errorf(
						"the trees of %s and %s differ at the same entry: %q, %q",
						c.members[0].name, m.name, around(images[0], at), around(images[i], at),
					)
				}
				if s := m.now().Status().Checksum; len(s.Differing)+len(s.Quarantined) > 0 {
					return fmt.Errorf("%s reports divergence of identical trees: %+v", m.name, s)
				}
			}
			return nil
		}
		if !pause(ctx, 50*time.Millisecond) {
			return apart
		}
	}
}

// images are the members' trees as snapshots; an error if they have not applied the same, or one of
// them is taking a snapshot.
func (c *faultCluster) images() (images [][]byte, apart error) {
	var applied []uint64
	var zxids []tiers.Zxid
	for _, m := range c.members {
		tier := m.now()
		applied, zxids = append(applied, tier.applied.load()), append(zxids, tier.tree.Zxid())
	}
	if slices.Max(applied) != slices.Min(applied) {
		return nil, fmt.Errorf("the members stay apart: applied %v, zxids %v", applied, zxids)
	}
	for _, m := range c.members {
		image, err := m.image()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		images = append(images, image)
	}
	return images, nil
}

// image is the member's tree as a snapshot; an error while another one is taken.
func (m *faultMember) image() ([]byte, error) {
	s, err := m.now().tree.Snapshot()
	if err != nil {
		return nil, err
	}
	defer s.Release()
	var b bytes.Buffer
	_, err = s.WriteTo(&b)
	return b.Bytes(), err
}

// firstDifference is -1 for equal ones.
func firstDifference(a, b []byte) int {
	if bytes.Equal(a, b) {
		return -1
	}
	const chunkHead = 16 // a magic, then the first chunk's length and checksum, which always differ
	for i := chunkHead; i < min(len(a), len(b)); i++ {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

func around(b []byte, at int) []byte { return b[max(0, min(at, len(b))-40):min(at+40, len(b))] }

// withoutVote is a member that has no vote, as far as any member knows; empty: there is none.
func (c *faultCluster) withoutVote() string {
	for _, m := range c.members {
		if tier := m.now(); tier != nil {
			for _, s := range tier.Servers() {
				if !s.Voter {
					return s.Name
				}
			}
		}
	}
	return ""
}

// ready waits until every member serves again, and votes.
func (c *faultCluster) ready(ctx context.Context) error {
	var errs []error
	for _, m := range c.members {
		for m.now() == nil && pause(ctx, 100*time.Millisecond) {
		}
		if tier := m.now(); tier == nil {
			errs = append(errs, fmt.Errorf("%s does not start", m.name))
		} else if err := tier.Wait(ctx); err != nil {
			errs = append(
				errs,
				fmt.Errorf(
					"%s does not serve a minute after everything was healed: %w", m.name, err,
				),
			)
		}
	}
	for len(errs) == 0 {
		without := c.withoutVote()
		if without == "" {
			break
		}
		c.vote(without, true) // a change that was given up may have come late
		if !pause(ctx, 100*time.Millisecond) {
			errs = append(
				errs, fmt.Errorf("%s has no vote a minute after everything was healed", without),
			)
		}
	}
	if len(errs) > 0 {
		for _, m := range c.members {
			if tier := m.now(); tier != nil {
				s := tier.Status()
				errs = append(errs, fmt.Errorf(
					"%s: %s, leader %q, term %d, commit %d, applied %d, last %d, zxid %v, leads %v, read-only %v",
					m.name, s.State, s.Leader, s.Term, s.CommitIndex, s.Applied, s.LastIndex,
					s.Zxid, tier.Leads(), tier.ReadOnly()))
			}
		}
	}
	return errors.Join(errs...)
}

// sessions is what each member knows of the sessions that live.
func (c *faultCluster) sessions() string {
	var b strings.Builder
	fmt.Fprintf(&b, "at %v\n", time.Now().UTC())
	for _, m := range c.members {
		tier := m.now()
		tier.heartbeats.times.mu.Lock()
		since := tier.heartbeats.times.since
		tier.heartbeats.times.mu.Unlock()
		fmt.Fprintf(
			&b, "%s, leads %v, term %d, hears since %v:", m.name, tier.Leads(),
			tier.raft.CurrentTerm(), time.Since(since),
		)
		tier.tree.EachSession(func(s tree.SessionInfo) bool {
			fmt.Fprintf(
				&b, " %v of member %d since zxid %v, %d ephemerals, heard %v ago;", s.ID,
				s.Host.Member, s.Since, s.Ephemerals,
				time.Since(tier.heartbeats.times.lastSeen(s.ID)),
			)
			return true
		})
		b.WriteString("\n")
	}
	return b.String()
}
