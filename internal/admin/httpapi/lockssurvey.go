package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
)

// lockStanding lists the holders and waiters of one lock, as returned by surveyLocks.
type lockStanding struct {
	Path string
	// Holders contains the exclusive holder, all current readers, or all holders of semaphore
	// permits.
	Holders []lockClaimant
	Waiting []lockClaimant // in queue order
	// Hidden is the number of holders and waiters that are omitted because their ACLs deny reading.
	Hidden int
}

// lockClaimant describes a client that holds a lock or is waiting for it.
type lockClaimant struct {
	Znode   string // path of the client's znode
	Session tiers.SessionID
	Since   time.Time // when the client requested the lock, by the Raft leader's clock
	// Name is the znode's data, truncated to 200 bytes. Package lock and kazoo store the
	// contender's identifier there, and Curator stores the host's address. It is often empty.
	Name  string
	Reads bool // the client requested a read lock
}

// maxClaimantName is the maximum length of lockClaimant.Name, in bytes.
const maxClaimantName = 200

// surveyLocks finds the lock contenders among the given ephemeral znode paths, and returns the
// holders and waiters of each lock, sorted by path. It recognizes the mutexes, read-write locks,
// elections and semaphores of package lock, kazoo, Curator and go-zookeeper on strong and readonly
// routes, and ignores other znodes. It reads each contender once from the member's replica, without
// contacting the leader. Errors are those of Tier.Read.
func surveyLocks(
	ctx context.Context, t tiers.Tier, ephemerals iter.Seq[string],
) ([]lockStanding, error) {
	s := survey{tier: tiers.Uncached(t), at: make(map[string]*lockZnodes)}
	for path := range ephemerals {
		if c := t.Contract(path); (c.Linearizable || c.ReplicatedZxids) && c.Sequential {
			s.classify(path)
		}
	}
	var all []lockStanding
	for dir, c := range s.at {
		x, err := s.standing(ctx, dir, c)
		if err != nil {
			return nil, fmt.Errorf("list locks: %w", err)
		}
		if len(x.Holders)+len(x.Waiting)+x.Hidden > 0 {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b lockStanding) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

// survey holds the state of one call to surveyLocks.
type survey struct {
	tier tiers.Tier
	at   map[string]*lockZnodes // keyed by the path of the lock or semaphore
}

// lockZnodes collects the ephemeral znodes that belong to one lock or semaphore.
type lockZnodes struct {
	queue   []string          // paths of the contenders
	permits map[string]string // for a semaphore, the path of one permit per holder
	kazoo   bool              // the permits have kazoo-style names, which other recipes also use
}

// curatorPermit matches the znode name of a semaphore's permit in Curator's layout.
var curatorPermit = regexp.MustCompile(`^(_c_[0-9a-f-]+-lease-)\d{10}$`)

const (
	kazooTurn                  = "-__lock__"
	curatorTurn, curatorLeases = "/locks", "/leases"
)

// classify records an ephemeral znode as a contender or a permit of the lock that it belongs to.
func (s *survey) classify(path string) {
	slash := strings.LastIndexByte(path, '/')
	dir, name := path[:slash], path[slash+1:]
	if k, _ := locknames.Parse(name); k != locknames.None {
		// All contenders in a semaphore's queue, including the first, are waiting for permits.
		dir = strings.TrimSuffix(dir, kazooTurn)
		s.znodesOf(dir).queue = append(s.znodesOf(dir).queue, path)
		return
	}
	for _, pattern := range []*regexp.Regexp{locknames.KazooPermit, curatorPermit} {
		if m := pattern.FindStringSubmatch(name); m != nil {
			if pattern == curatorPermit {
				dir = strings.TrimSuffix(dir, curatorLeases)
			}
			c := s.znodesOf(dir)
			c.permits[m[1]], c.kazoo = path, pattern == locknames.KazooPermit
		}
	}
}

func (s *survey) znodesOf(dir string) *lockZnodes {
	c := s.at[dir]
	if c == nil {
		c = &lockZnodes{permits: make(map[string]string)}
		s.at[dir] = c
	}
	return c
}

// standing reads the holders and waiters of the lock at dir.
func (s *survey) standing(ctx context.Context, dir string, c *lockZnodes) (x lockStanding, err error) {
	x.Path = dir
	semaphore := len(c.permits) > 0
	if c.kazoo && len(c.queue) == 0 {
		// The znodes of double barrier participants are named like kazoo's semaphore permits. Tell
		// them apart by the sibling lock znode, which only a semaphore has.
		if semaphore, err = s.exists(ctx, dir+kazooTurn); err != nil || !semaphore {
			return x, err
		}
	}
	if top, is := strings.CutSuffix(dir, curatorTurn); is && s.at[top] != nil &&
		len(s.at[top].permits) > 0 && !s.at[top].kazoo {
		return x, nil // this queue is reported as part of its semaphore
	}
	queue := c.queue
	if turn := s.at[dir+curatorTurn]; semaphore && !c.kazoo && turn != nil {
		queue = turn.queue
	}
	slices.SortFunc(queue, func(a, b string) int {
		_, m := locknames.Parse(a)
		_, n := locknames.Parse(b)
		return cmp.Compare(m, n)
	})
	holders := make([]string, 0, len(c.permits)+1)
	for _, path := range c.permits {
		holders = append(holders, path)
	}
	slices.Sort(holders)
	writers := 0
	for i, path := range queue {
		k, _ := locknames.Parse(path)
		if !semaphore && (i == 0 || k == locknames.Reader && writers == 0) {
			holders = append(holders, path)
		} else if err := s.read(ctx, path, &x.Waiting, &x.Hidden); err != nil {
			return x, err
		}
		if k != locknames.Reader {
			writers++
		}
	}
	for _, path := range holders {
		if err := s.read(ctx, path, &x.Holders, &x.Hidden); err != nil {
			return x, err
		}
	}
	return x, nil
}

func (s *survey) exists(ctx context.Context, path string) (bool, error) {
	_, err := s.tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Prefix: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return false, nil
	}
	if errors.Is(err, tiers.ErrNoAuth) {
		return true, nil
	}
	return err == nil, err
}

// read adds the client that owns a znode to a list of holders or waiters, or counts it as hidden if
// the ACL denies reading. It ignores a deleted znode.
func (s *survey) read(ctx context.Context, path string, to *[]lockClaimant, hidden *int) error {
	q := tiers.Query{Path: path, Want: tiers.WantData, Prefix: true}
	v, err := s.tier.Read(ctx, q)
	if errors.Is(err, tiers.ErrNoAuth) {
		*hidden++
		return nil
	}
	if errors.Is(err, tiers.ErrNoNode) {
		return nil
	} else if err != nil {
		return err
	}
	k, _ := locknames.Parse(path)
	c := lockClaimant{Znode: path, Session: v.Stat.EphemeralOwner,
		Since: time.UnixMilli(v.Stat.Ctime).UTC(), Reads: k == locknames.Reader}
	if utf8.Valid(v.Data) {
		c.Name = strings.ToValidUTF8(string(v.Data[:min(len(v.Data), maxClaimantName)]), "")
	}
	*to = append(*to, c)
	return nil
}
