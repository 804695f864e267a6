//go:build foreign

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

const (
	registers      = 3               // per kind and round
	sessionTimeout = 6 * time.Second // of the load's clients
	callTimeout    = 7 * time.Second // Strata responds within five seconds
	// lockTrust is how long a client considers itself the holder after verifying that it is first in
	// the queue. It is far below sessionTimeout.
	lockTrust = 2 * time.Second
	thinkTime = 20 * time.Millisecond // average pause between calls
)

// load is the state that the clients of one cluster share, including their history.
type load struct {
	c        *cluster
	rec      *history.Recorder
	round    int          // part of the paths; changes only while no client runs
	payloads atomic.Int64 // number of the last payload
	ops      atomic.Int64
	answered atomic.Int64 // operations with a known outcome
}

// client is a session that is connected to one member at a time. It is not safe for concurrent use.
type client struct {
	l       *load
	name    string
	rand    *rand.Rand
	session zkclient.Session
	conn    *zkclient.Conn // nil while disconnected
	tier    *history.Client
}

// run performs operations until ctx is canceled, and completes the last one.
func (c *client) run(ctx context.Context) {
	for {
		wait := time.NewTimer(time.Duration(c.rand.Int64N(int64(2 * thinkTime))))
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return
		}
		opCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		if c.attach(opCtx) {
			c.op(opCtx)
		}
		cancel()
	}
}

// attach connects if necessary, and reports whether the client is connected. Occasionally it moves
// to a random member.
func (c *client) attach(ctx context.Context) bool {
	if c.conn != nil && c.conn.Lost() == nil && c.rand.IntN(200) > 0 {
		return true
	}
	c.leave()
	m := c.l.c.members[c.rand.IntN(len(c.l.c.members))]
	// a paused member accepts connections but never responds
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := m.connect(ctx, c.session)
	switch {
	case errors.Is(err, zkclient.ErrExpired):
		c.session = zkclient.Session{Timeout: sessionTimeout}
		return false
	case err != nil:
		return false
	}
	c.conn, c.session = conn, conn.Session()
	c.tier = c.l.rec.Client(c.name, m.Name, &connTier{conn: conn})
	return true
}

func (c *client) leave() {
	if c.conn == nil {
		return
	}
	c.conn.Close()
	c.session.Seen = max(c.session.Seen, c.conn.Session().Seen)
	c.conn = nil
}

// closeSession closes the session, which deletes its ephemerals.
func (c *client) closeSession(ctx context.Context) {
	if c.conn != nil {
		done := make(chan struct{})
		c.conn.Send(jute.OpCloseSession, nil, func(zkclient.Reply) { close(done) })
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	c.leave()
	c.session = zkclient.Session{Timeout: sessionTimeout}
}

// wait returns the result of a call. If ctx is canceled first, it closes the connection.
func (c *client) wait(ctx context.Context, p *tiers.Pending) (tiers.Receipt, error) {
	select {
	case <-p.Done():
	case <-ctx.Done():
		c.conn.Close()
		<-p.Done()
	}
	r, err, _ := p.Result()
	c.l.ops.Add(1)
	if !errors.Is(err, tiers.ErrUnknownOutcome) {
		c.l.answered.Add(1)
	}
	return r, err
}

func (c *client) submit(op tiers.Op) *tiers.Pending {
	return c.tier.Submit(context.Background(),
		tiers.Txn{Session: tiers.SessionID(c.session.ID), Ops: []tiers.Op{op}})
}

func (c *client) do(ctx context.Context, op tiers.Op) (tiers.Receipt, error) {
	return c.wait(ctx, c.submit(op))
}

func (c *client) read(path string, want tiers.Want) *tiers.Pending {
	return c.tier.Follow(context.Background(),
		tiers.Query{Path: path, Want: want, Session: tiers.SessionID(c.session.ID)}, nil)
}

// payload returns a unique value.
func (c *client) payload() []byte { return fmt.Appendf(nil, "%s.%d", c.name, c.l.payloads.Add(1)) }

func (c *client) set(path string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: c.payload(), Version: version}
}

// op performs a random operation. The history checks its result.
func (c *client) op(ctx context.Context) {
	i := c.rand.IntN(registers)
	reg, node, config := fmt.Sprintf("/r%d.%d", c.l.round, i), fmt.Sprintf("/n%d.%d", c.l.round,
		i), fmt.Sprintf("/config/r%d.%d", c.l.round, i)
	switch k := c.rand.IntN(100); {
	case k < 15:
		_, _ = c.do(ctx, c.set(reg, tiers.AnyVersion))
	case k < 40:
		_, _ = c.wait(ctx, c.read(reg, tiers.WantData))
	case k < 50: // compare and set
		if r, err := c.wait(ctx, c.read(reg, tiers.WantData)); err == nil {
			_, _ = c.do(ctx, c.set(reg, r.View.Stat.Version))
		}
	case k < 57:
		_, _ = c.do(ctx, tiers.Op{Kind: tiers.OpCreate, Path: node, Data: c.payload()})
	case k < 62:
		_, _ = c.do(ctx, tiers.Op{Kind: tiers.OpDelete, Path: node, Version: tiers.AnyVersion})
	case k < 68:
		_, _ = c.do(ctx, tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprintf("/q%d/x", c.l.round),
			Data: c.payload(), Mode: tiers.PersistentSequential})
	case k < 72:
		_, _ = c.do(ctx, c.set(config, tiers.AnyVersion))
	case k < 82:
		_, _ = c.wait(ctx, c.read(config, tiers.WantData))
	case k < 92: // pipeline two writes and a read
		for _, p := range []*tiers.Pending{c.submit(c.set(reg, tiers.AnyVersion)),
			c.submit(c.set(reg, tiers.AnyVersion)), c.read(reg, tiers.WantData)} {
			_, _ = c.wait(ctx, p)
		}
	default:
		c.lock(ctx)
	}
}

// lock acquires a lock with an ephemeral sequential znode, whose czxid is the fencing token.
func (c *client) lock(ctx context.Context) {
	r, err := c.do(ctx, tiers.Op{Kind: tiers.OpCreate, Path: "/lock/x",
		Mode: tiers.EphemeralSequential})
	if err != nil {
		// the znode may exist and block the queue, so close the session
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			c.closeSession(ctx)
		}
		return
	}
	own := r.Results[0]
	for range 10 {
		checkedAt := time.Now()
		v, err := c.wait(ctx, c.read("/lock", tiers.WantChildren))
		if err != nil {
			break
		}
		if slices.Min(append(v.View.Children, "~")) == strings.TrimPrefix(own.Path, "/lock/") {
			c.hold(ctx, checkedAt, int64(own.Stat.Czxid))
			break
		}
		if !pause(ctx, 50*time.Millisecond) {
			break
		}
	}
	if _, err := c.do(ctx, tiers.Op{Kind: tiers.OpDelete, Path: own.Path,
		Version: tiers.AnyVersion}); errors.Is(err, tiers.ErrUnknownOutcome) {
		c.closeSession(ctx)
	}
}

// hold holds the lock for a random time, during which the session cannot have expired.
func (c *client) hold(ctx context.Context, checkedAt time.Time, token int64) {
	if time.Since(checkedAt) > lockTrust/2 {
		return
	}
	defer c.l.rec.Grant("/lock", c.name, token)()
	pause(ctx, time.Duration(c.rand.Int64N(int64(lockTrust/4))))
}

// pause sleeps for d. It returns false if ctx is canceled first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// prepareRound creates the znodes of the next round, and waits until every member has them.
func (l *load) prepareRound(ctx context.Context) error {
	l.round++
	paths := []string{fmt.Sprintf("/q%d", l.round)}
	for i := range registers {
		paths = append(paths, fmt.Sprintf("/r%d.%d", l.round, i),
			fmt.Sprintf("/config/r%d.%d", l.round, i))
	}
	if l.round == 1 {
		paths = append([]string{"/lock", "/config"}, paths...)
	}
	for i, m := range l.c.members {
		conn, err := m.connect(ctx, zkclient.Session{Timeout: sessionTimeout})
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		defer conn.Close()
		tier := l.rec.Client("setup", m.Name, &connTier{conn: conn})
		for _, path := range paths {
			if i == 0 {
				if _, err := tier.Submit(ctx,
					tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate,
						Path: path}}}).Wait(ctx); err != nil {
					return fmt.Errorf("create %s: %w", path, err)
				}
			} else if _, err := tier.Follow(ctx, tiers.Query{Path: path, Want: tiers.WantData,
				Fresh: true}, nil).Wait(ctx); strings.HasPrefix(path, "/r") && err != nil {
				return fmt.Errorf("read %s at %s: %w", path, m.Name, err)
			}
		}
	}
	return nil
}

// check verifies the round's history against the current tree, and starts a new history. No client
// may be running.
func (l *load) check(ctx context.Context) error {
	m := l.c.members[l.round%len(l.c.members)]
	conn, err := m.connect(ctx, zkclient.Session{Timeout: sessionTimeout})
	if err != nil {
		return fmt.Errorf("%s: %w", m.Name, err)
	}
	defer conn.Close()
	w := walker{tier: &connTier{conn: conn}, round: fmt.Sprint(l.round),
		found: make(map[string]history.Znode)}
	if err := w.walk(ctx, "/"); err != nil {
		return fmt.Errorf("read the tree at %s: %w", m.Name, err)
	}
	err = l.rec.Check(history.Options{UniqueData: true, Final: w.found, FinalZxid: w.zxid})
	l.rec.Cut()
	return err
}

// walker reads a tree, excluding ephemerals.
type walker struct {
	tier  *connTier
	round string // znodes of other rounds are skipped
	found map[string]history.Znode
	zxid  tiers.Zxid // of the last read
}

// isFromEarlierRound reports whether the znode belongs to an earlier round.
func (w *walker) isFromEarlierRound(path string) bool {
	name, _, _ := strings.Cut(path[strings.LastIndex(path, "/")+1:], ".")
	if len(name) < 2 || !strings.Contains("rnq", name[:1]) ||
		strings.Trim(name[1:], "0123456789") != "" {
		return false
	}
	return name[1:] != w.round
}

func (w *walker) walk(ctx context.Context, path string) error {
	data, err := w.tier.Follow(ctx, tiers.Query{Path: path, Want: tiers.WantData}, nil).Wait(ctx)
	if errors.Is(err, tiers.ErrNoNode) && strings.HasPrefix(path, "/lock/") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	w.zxid = data.View.Zxid
	if data.View.Stat.EphemeralOwner != 0 {
		return nil
	}
	w.found[path] = history.Znode{Data: data.View.Data, Stat: data.View.Stat}
	if data.View.Stat.NumChildren == 0 {
		return nil
	}
	children, err := w.tier.Follow(ctx, tiers.Query{Path: path, Want: tiers.WantChildren},
		nil).Wait(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, name := range children.View.Children {
		child := strings.TrimSuffix(path, "/") + "/" + name
		if child == "/zookeeper" || child == "/services" || w.isFromEarlierRound(child) {
			continue
		}
		if err := w.walk(ctx, child); err != nil {
			return err
		}
	}
	return nil
}
