package lock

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

	"github.com/strata-coord/strata/tiers"
)

// Standing is a lock as the znodes of its contenders show it.
type Standing struct {
	Path string
	// Holders have it: one; several readers; or all who have permits of a semaphore.
	Holders []Claimant
	Waiting []Claimant // the next one first
	// Hidden is the number of holders and waiters that are omitted because their ACLs deny reading.
	Hidden int
}

// Claimant is somebody who holds a lock, or waits for it.
type Claimant struct {
	Znode   string // its path
	Session tiers.SessionID
	Since   time.Time // when it asked for the lock, by the clock of the member that led
	// Name is what its znode says, cut to some hundred bytes: the [Identifier], with kazoo too, and
	// the address of its host with Curator. Often empty.
	Name  string
	Reads bool // it shares the lock with other readers
}

// maxClaimantName bounds Claimant.Name, in bytes.
const maxClaimantName = 200

// Survey tells how the locks stand whose contenders are among these paths of ephemeral znodes,
// sorted by path: mutexes, read-write locks, elections and semaphores of this package, of kazoo, of
// Curator and of go-zookeeper. Other znodes are left out. It reads what is applied here, without a
// round to the leader, and each contender once. Errors: those of Tier.Read.
func Survey(
	ctx context.Context, t tiers.Tier, ephemerals iter.Seq[string],
) ([]Standing, error) {
	s := survey{tier: t, at: make(map[string]*crowd)}
	for path := range ephemerals {
		if c := t.Contract(path); c.Linearizable && c.Sequential {
			s.note(path)
		}
	}
	var all []Standing
	for dir, c := range s.at {
		x, err := s.standing(ctx, dir, c)
		if err != nil {
			return nil, fmt.Errorf("survey the locks: %w", err)
		}
		if len(x.Holders)+len(x.Waiting)+x.Hidden > 0 {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b Standing) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

// survey belongs to one call of Survey.
type survey struct {
	tier tiers.Tier
	at   map[string]*crowd // by the path of the lock or the semaphore
}

// crowd is who is at a lock.
type crowd struct {
	queue   []string          // contenders, by their paths
	permits map[string]string // of a semaphore: the path of one for each holder
	kazoo   bool              // the permits have kazoo's names, which others use too
}

// Names of permits: kazoo's, with a number behind them if a holder has several, and Curator's.
var (
	kazooPermit   = regexp.MustCompile(`^([0-9a-f]{32})(-\d+)?$`)
	curatorPermit = regexp.MustCompile(`^(_c_[0-9a-f-]+-lease-)\d{10}$`)
)

const (
	kazooTurn                  = "-__lock__"
	curatorTurn, curatorLeases = "/locks", "/leases"
)

// note files an ephemeral where it belongs.
func (s *survey) note(path string) {
	slash := strings.LastIndexByte(path, '/')
	dir, name := path[:slash], path[slash+1:]
	if k, _ := parse(name); k != none {
		// Whoever has the turn at a semaphore waits for permits, like those behind.
		dir = strings.TrimSuffix(dir, kazooTurn)
		s.crowd(dir).queue = append(s.crowd(dir).queue, path)
		return
	}
	for _, pattern := range []*regexp.Regexp{kazooPermit, curatorPermit} {
		if m := pattern.FindStringSubmatch(name); m != nil {
			c := s.crowd(strings.TrimSuffix(dir, curatorLeases))
			c.permits[m[1]], c.kazoo = path, pattern == kazooPermit
		}
	}
}

func (s *survey) crowd(dir string) *crowd {
	c := s.at[dir]
	if c == nil {
		c = &crowd{permits: make(map[string]string)}
		s.at[dir] = c
	}
	return c
}

// standing reads who is at a lock.
func (s *survey) standing(ctx context.Context, dir string, c *crowd) (x Standing, err error) {
	x.Path = dir
	semaphore := len(c.permits) > 0
	if c.kazoo && len(c.queue) == 0 {
		// Participants of a double barrier have the same names.
		if semaphore, err = s.exists(ctx, dir+kazooTurn); err != nil || !semaphore {
			return x, err
		}
	}
	if top, is := strings.CutSuffix(dir, curatorTurn); is && s.at[top] != nil &&
		len(s.at[top].permits) > 0 {
		return x, nil // it is told at the semaphore
	}
	queue := c.queue
	if turn := s.at[dir+curatorTurn]; semaphore && !c.kazoo && turn != nil {
		queue = turn.queue
	}
	slices.SortFunc(queue, func(a, b string) int {
		_, m := parse(a)
		_, n := parse(b)
		return cmp.Compare(m, n)
	})
	holders := make([]string, 0, len(c.permits)+1)
	for _, path := range c.permits {
		holders = append(holders, path)
	}
	slices.Sort(holders)
	writers := 0
	for i, path := range queue {
		k, _ := parse(path)
		if !semaphore && (i == 0 || k == reader && writers == 0) {
			holders = append(holders, path)
		} else if err := s.read(ctx, path, &x.Waiting, &x.Hidden); err != nil {
			return x, err
		}
		if k != reader {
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

// read appends a claimant, or counts it as hidden. It ignores a deleted znode.
func (s *survey) read(ctx context.Context, path string, to *[]Claimant, hidden *int) error {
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
	k, _ := parse(path)
	c := Claimant{Znode: path, Session: v.Stat.EphemeralOwner,
		Since: time.UnixMilli(v.Stat.Ctime).UTC(), Reads: k == reader}
	if utf8.Valid(v.Data) {
		c.Name = strings.ToValidUTF8(string(v.Data[:min(len(v.Data), maxClaimantName)]), "")
	}
	*to = append(*to, c)
	return nil
}
