package cutover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// fetcher returns the function that downloads the data of the plan next.
func (a *Agent) fetcher(ctx context.Context, next *Plan) Fetch {
	return func(after tiers.Zxid, read func(io.Reader) error) error {
		from := []string{next.Source}
		for _, p := range a.cfg.Peers {
			if after == 0 && p.Name != next.Source && p.Name != a.cfg.Name {
				from = append(from, p.Name)
			}
		}
		var errs error
		for _, name := range from {
			err := a.fetchFrom(ctx, name, &Request{Plan: *next, After: after}, read)
			if err == nil {
				return nil
			}
			errs = errors.Join(errs, fmt.Errorf("fetch the state from %s: %w", name, err))
		}
		return errs
	}
}

// fetchFrom downloads data from one server. It gives up if that server falls silent, because the
// download blocks this agent's other steps, including those of a takeover.
func (a *Agent) fetchFrom(ctx context.Context, name string, q *Request, read func(io.Reader) error) error {
	var pinger sync.WaitGroup
	defer pinger.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := Coordinator{Peers: a.cfg.Peers, Transport: a.cfg.Transport}
	alive := c.cancelIfSilent(ctx, cancel, name, &pinger)
	body, err := a.cfg.Transport.Fetch(ctx, name, q)
	if err == nil {
		err = errors.Join(read(notifyingReader{body, alive}), body.Close())
	}
	return blameSilence(ctx, err)
}

// notifyingReader calls notify after each Read.
type notifyingReader struct {
	reader io.Reader
	notify func()
}

func (r notifyingReader) Read(b []byte) (int, error) {
	defer r.notify()
	return r.reader.Read(b)
}

// Send writes the state from which q.Plan starts to w. It is the server side of Transport.Fetch.
func (a *Agent) Send(w io.Writer, q *Request) error { return a.cfg.Host.Send(w, &q.Plan, q.After) }
