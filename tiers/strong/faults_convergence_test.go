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

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

var errTreesDiffer = errors.New("state divergence")

// agree waits until all members have applied the same index, and returns errTreesDiffer if their
// trees or checksums differ. Comparing zxids would not suffice: a rejected or withdrawn transaction
// has no zxid, but the tree records its outcome.
func (c *faultCluster) agree(ctx context.Context) error {
	if err := c.ready(ctx); err != nil {
		return err
	}
	for {
		synctest.Wait() // nothing changes until fake time advances
		images, err := c.images()
		if err == nil {
			for i, m := range c.members {
				if at := firstDifference(images[0], images[i]); at >= 0 {
					return fmt.Errorf(
						"%w: the trees of %s and %s differ at the same entry: %q, %q", errTreesDiffer,
						c.members[0].name, m.name, around(images[0], at), around(images[i], at),
					)
				}
				if s := m.currentTier().Status().Checksum; len(s.Differing)+len(s.Quarantined) > 0 {
					return fmt.Errorf("%w: %s reports it for identical trees: %+v", errTreesDiffer, m.name, s)
				}
			}
			return nil
		}
		if !pause(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// images returns a snapshot of each member's tree. It fails if the applied indexes differ or a
// member is already taking a snapshot.
func (c *faultCluster) images() (images [][]byte, _ error) {
	var applied []uint64
	var zxids []tiers.Zxid
	for _, m := range c.members {
		tier := m.currentTier()
		applied, zxids = append(applied, tier.applied.load()), append(zxids, tier.tree.Zxid())
	}
	if slices.Max(applied) != slices.Min(applied) {
		return nil, fmt.Errorf("the members did not converge: applied %v, zxids %v", applied, zxids)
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

// image returns a snapshot of the member's tree. It fails while another snapshot is open.
func (m *faultMember) image() ([]byte, error) {
	s, err := m.currentTier().tree.Snapshot()
	if err != nil {
		return nil, err
	}
	defer s.Release()
	var b bytes.Buffer
	_, err = s.WriteTo(&b)
	return b.Bytes(), err
}

// firstDifference returns the offset at which two snapshots first differ, or -1 if they are equal.
func firstDifference(a, b []byte) int {
	if bytes.Equal(a, b) {
		return -1
	}
	const chunkHead = 16 // skip the magic number and the first chunk's length and checksum
	for i := chunkHead; i < min(len(a), len(b)); i++ {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

func around(b []byte, at int) []byte { return b[max(0, min(at, len(b))-40):min(at+40, len(b))] }

// nonVoter returns a member that any member regards as a non-voter, or "" if there is none.
func (c *faultCluster) nonVoter() string {
	for _, m := range c.members {
		if tier := m.currentTier(); tier != nil {
			for _, s := range tier.Servers() {
				if !s.Voter {
					return s.Name
				}
			}
		}
	}
	return ""
}

// divergence returns an error if a running member is quarantined.
func (c *faultCluster) divergence() error {
	for _, m := range c.members {
		if tier := m.currentTier(); tier != nil && tier.DivergenceErr() != nil {
			return fmt.Errorf("%s: %w", m.name, tier.DivergenceErr())
		}
	}
	return nil
}

// awaitRecovery is like ready, but waits for at most a minute.
func (c *faultCluster) awaitRecovery(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return c.ready(ctx)
}

// ready waits until every member serves requests and is a voter.
func (c *faultCluster) ready(ctx context.Context) error {
	var errs []error
	for _, m := range c.members {
		for m.currentTier() == nil && pause(ctx, 100*time.Millisecond) {
		}
		if tier := m.currentTier(); tier == nil {
			errs = append(errs, fmt.Errorf("%s does not start", m.name))
		} else if err := tier.Wait(ctx); err != nil {
			errs = append(
				errs,
				fmt.Errorf(
					"%s does not serve a minute after the faults ended: %w", m.name, err,
				),
			)
		}
	}
	for len(errs) == 0 {
		without := c.nonVoter()
		if without == "" {
			break
		}
		c.vote(without, true) // an abandoned demotion may have committed late
		if !pause(ctx, 100*time.Millisecond) {
			errs = append(
				errs, fmt.Errorf("%s has no vote a minute after the faults ended", without),
			)
		}
	}
	if len(errs) > 0 {
		for _, m := range c.members {
			if tier := m.currentTier(); tier != nil {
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

// sessions describes each member's view of the live sessions.
func (c *faultCluster) sessions() string {
	var b strings.Builder
	fmt.Fprintf(&b, "at %v\n", time.Now().UTC())
	for _, m := range c.members {
		tier := m.currentTier()
		tier.heartbeats.times.mu.Lock()
		since := tier.heartbeats.times.since
		tier.heartbeats.times.mu.Unlock()
		fmt.Fprintf(
			&b, "%s, leads %v, term %d, listening for %v:", m.name, tier.Leads(),
			tier.raft.CurrentTerm(), time.Since(since),
		)
		tier.tree.EachSession(func(s tree.SessionInfo) bool {
			fmt.Fprintf(
				&b, " %v of member %d since zxid %v, %d ephemerals, last heartbeat %v ago;", s.ID,
				s.Host.Member, s.Since, s.Ephemerals,
				time.Since(tier.heartbeats.times.lastSeen(s.ID)),
			)
			return true
		})
		b.WriteString("\n")
	}
	return b.String()
}
