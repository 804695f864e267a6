package e2e

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// testLockContention has n clients, spread over the members, each acquire a lock the given number
// of times. It calls meanwhile after the first grant. It checks mutual exclusion, FIFO order, and
// that no session is lost.
func testLockContention(t *testing.T, n, times int, duringContention func(), members ...*member) {
	t.Helper()
	const path = "/locks/db/users/shards/00"
	connect(t, 4*time.Second, members[0]).makePath(t, path)
	var (
		holders, overlaps atomic.Int32
		wg                sync.WaitGroup
		mu                sync.Mutex
		grants            []int // sequence numbers in grant order; guarded by mu
		first             = make(chan struct{})
		once              sync.Once
	)
	clients := make([]*client, n)
	for i := range n {
		at := i % len(members)
		clients[i] = connect(t, 10*time.Second, slices.Concat(members[at:], members[:at])...)
	}
	for i, c := range clients {
		wg.Go(func() {
			for turn := range times {
				l := &zkLock{conn: c.Conn, dir: path, prefix: fmt.Sprintf("c%02d-t%02d-", i, turn),
					deadline: time.Now().Add(2 * waitTimeout)}
				seq, err := l.acquire()
				if err != nil {
					t.Errorf("contender %d: %v", i, err)
					return
				}
				if holders.Add(1) != 1 {
					overlaps.Add(1)
				}
				mu.Lock()
				grants = append(grants, seq)
				mu.Unlock()
				once.Do(func() { close(first) })
				holders.Add(-1)
				if err := l.release(); err != nil {
					t.Errorf("contender %d: %v", i, err)
					return
				}
			}
		})
	}
	select {
	case <-first:
		duringContention()
	case <-time.After(waitTimeout):
		t.Error("no contender acquired the lock")
	}
	wg.Wait()
	if len(grants) != n*times || overlaps.Load() != 0 {
		t.Errorf("got %d grants, want %d; got %d overlapping holders, want 0", len(grants), n*times,
			overlaps.Load())
	}
	if !slices.IsSorted(grants) {
		t.Errorf("grant order = %v, want ascending", grants)
	}
	for i, c := range clients {
		if lost := c.sessionsLost(); lost != 0 {
			t.Errorf("contender %d lost its session %d times, want 0", i, lost)
		}
	}
}

// zkLock implements ZooKeeper's lock recipe. The lock in go-zookeeper cannot be used: if its
// connection breaks between creating its znode and watching the predecessor, it abandons the znode
// and then waits for it.
type zkLock struct {
	conn     *zk.Conn
	dir      string
	prefix   string // unique prefix of the znode's name
	deadline time.Time
	znode    string // name of this contender's znode
}

func (l *zkLock) acquire() (seq int, err error) {
	if err := l.retry(l.queue); err != nil {
		return 0, fmt.Errorf("create lock znode: %w", err)
	}
	if seq, err = sequence(l.znode); err != nil {
		return 0, err
	}
	for {
		var before string
		if err := l.retry(func() (err error) {
			before,
				err = l.predecessor(seq)
			return err
		}); err != nil {
			return 0, fmt.Errorf("list contenders: %w", err)
		}
		if before == "" {
			return seq, nil
		}
		var exists bool
		var event <-chan zk.Event
		err := l.retry(func() (err error) {
			exists, _, event,
				err = l.conn.ExistsW(l.dir + "/" + before)
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("watch %s: %w", before, err)
		}
		if exists {
			select {
			case <-event: // any event triggers another check of the queue
			case <-time.After(time.Until(l.deadline)):
				return 0, fmt.Errorf("timed out waiting for %s, which precedes %s", before, l.znode)
			}
		}
	}
}

// queue creates the contender's znode, or finds the one from an attempt whose response was lost.
func (l *zkLock) queue() error {
	names, _, err := l.conn.Children(l.dir)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(names,
		func(n string) bool { return strings.HasPrefix(n, l.prefix) }); i >= 0 {
		l.znode = names[i]
		return nil
	}
	path, err := l.conn.Create(l.dir+"/"+l.prefix, nil, zk.FlagEphemeral|zk.FlagSequence, openACL)
	l.znode = strings.TrimPrefix(path, l.dir+"/")
	return err
}

// predecessor returns the name of the znode just before seq, or "" if there is none.
func (l *zkLock) predecessor(seq int) (string, error) {
	names, _, err := l.conn.Children(l.dir)
	if err != nil {
		return "", err
	}
	best, name := -1, ""
	for _, n := range names {
		s, err := sequence(n)
		if err != nil {
			return "", err
		}
		if s < seq && s > best {
			best, name = s, n
		}
	}
	return name, nil
}

func (l *zkLock) release() error {
	return l.retry(func() error {
		if err := l.conn.Delete(l.dir+"/"+l.znode, -1); err != nil && !errors.Is(err, zk.ErrNoNode) {
			return err
		}
		return nil
	})
}

// retry repeats f while it fails with a connection loss, until the deadline.
func (l *zkLock) retry(f func() error) error {
	for {
		err := f()
		if !isConnectionLoss(err) || time.Now().After(l.deadline) {
			return err
		}
	}
}

// isConnectionLoss reports whether a request failed for lack of a connection. If go-zookeeper cannot
// write a request, it returns the socket's error.
func isConnectionLoss(err error) bool {
	var socketErr *net.OpError
	return errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer) ||
		errors.As(err, &socketErr)
}

func sequence(znode string) (int, error) {
	return strconv.Atoi(znode[max(0, len(znode)-10):])
}
