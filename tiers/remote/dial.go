package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
)

const (
	// dialStagger is how long an attempt may take before the next member is tried beside it.
	dialStagger = 150 * time.Millisecond
	// dialTimeout bounds an attempt, with the member's welcome.
	dialTimeout = 3 * time.Second
)

// dialed is what came of an attempt to reach a member.
type dialed struct {
	addr    string
	link    *link
	welcome *welcome // also of a member that refuses; nil: there is none
	err     error
}

// dialAny connects to a member. One without a majority is taken if there is no other; for pieces,
// also one that leads.
func (y *way) dialAny() (*link, *welcome, error) {
	c := y.c
	ctx, cancel := context.WithCancel(c.ctx)
	_, pinned := c.pin.get()
	addrs := union(y.candidates(), pinned) // to try
	known := make(map[string]bool)
	for _, a := range addrs {
		known[a] = true
	}
	if len(addrs) == 0 {
		cancel()
		return nil, nil, errNobody
	}
	results := make(chan dialed)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	next := func() {
		addr := addrs[0]
		addrs = addrs[1:]
		work.Go(func() {
			d := y.dial(ctx, addr, c.cfg.Dial)
			select {
			case results <- d:
			case <-ctx.Done():
				if d.link != nil {
					d.link.fail(errUnused)
				}
			}
		})
	}
	var errs []error
	var failed []dialed
	var second *dialed
	next()
	for under := 1; under > 0; {
		var more <-chan time.Time
		if len(addrs) > 0 {
			more = time.After(dialStagger)
		}
		select {
		case d := <-results:
			under--
			switch {
			case d.err != nil:
				errs = append(errs, fmt.Errorf("%s: %w", d.addr, d.err))
				failed = append(failed, d)
				c.adoption.logMismatch(&d)
				if c.cfg.CutOff != nil && errors.Is(d.err, c.cfg.CutOff) {
					y.cutOff = append(y.cutOff, d.addr)
				}
				if d.welcome != nil && !errors.Is(d.err, errWrongCluster) { // follow redirects
					for _, a := range d.welcome.Members {
						if !known[a] {
							known[a] = true
							addrs = append(addrs, a)
						}
					}
				}
			case !d.welcome.Alone && !(d.welcome.Leads && c.cfg.pieces):
				if second != nil {
					second.link.fail(errUnused)
				}
				return d.link, d.welcome, nil
			case second == nil:
				second = &d
			default:
				d.link.fail(errUnused)
			}
			if len(addrs) > 0 {
				next()
				under++
			}
		case <-more:
			next()
			under++
		case <-c.ctx.Done():
			return nil, nil, c.ctx.Err()
		}
	}
	if second != nil {
		return second.link, second.welcome, nil
	}
	if c.adoption.consider(failed) {
		return y.dialAny()
	}
	return nil, nil, errors.Join(errs...)
}

// ErrNotServing matches the error of a connection attempt that a member answered but declined, for
// example because its cluster is still forming.
var ErrNotServing = errors.New("the member is not serving agents")

var errUnused = errors.New("another member was faster")

// dial connects to the member at addr by way of open, and waits for its welcome. Every connection
// of a client is made here, and fails unless the peer belongs to the pinned cluster.
func (y *way) dial(
	ctx context.Context, addr string, open func(context.Context, string) (net.Conn, error),
) dialed {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := open(ctx, addr)
	if err != nil {
		return dialed{addr: addr, err: err}
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	l := newLink(conn, clientBuffer)
	l.addr = addr
	w, err := greet(l, hello{Release: y.c.cfg.Release, Pieces: y.c.cfg.pieces})
	if err == nil && !stop() {
		err = context.Cause(ctx)
	}
	if err == nil {
		// A redirect carries an error and no cluster ID. Its targets are verified when dialed.
		if err = w.Err.error(); err != nil {
			err = &told{text: err.Error(), is: []error{err, ErrNotServing}}
		}
		if err == nil || w.Cluster != "" {
			err = cmp.Or(y.c.pin.verify(w.Cluster), err)
		}
	}
	if err != nil {
		l.fail(err)
		return dialed{addr: addr, welcome: w, err: err}
	}
	return dialed{addr: addr, link: l, welcome: w}
}

// greet says hello on a new connection, and returns the answer.
func greet(l *link, h hello) (*welcome, error) {
	b, err := appendMessage(nil, &message{kind: kindHello, body: func() []any { return []any{&h} }})
	if err == nil {
		err = l.flush(b)
	}
	if err != nil {
		return nil, err
	}
	f, err := l.read()
	if err != nil {
		return nil, fmt.Errorf("the member says nothing: %w", err)
	}
	w := new(welcome)
	return w, wire.Unmarshal(f.body, w)
}
