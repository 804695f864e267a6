package agentserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// Redirect is a server for an address at which no member runs. It redirects agents by sending them
// the members' addresses.
type Redirect struct {
	l       net.Listener
	members func() []string
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup
}

// errRedirect is the error in a redirecting Welcome.
var errRedirect = fmt.Errorf("%w: no member runs at this address", tiers.ErrUnavailable)

// ServeRedirect responds to the agents that connect to l with the member addresses, until Close.
func ServeRedirect(l net.Listener, members func() []string) *Redirect {
	r := &Redirect{l: l, members: members}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.work.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.work.Go(func() { r.serve(c) })
		}
	})
	return r
}

func (r *Redirect) serve(c net.Conn) {
	defer c.Close()
	stop := context.AfterFunc(r.ctx, func() { c.Close() })
	defer stop()
	if c.SetReadDeadline(time.Now().Add(helloTimeout)) != nil {
		return
	}
	l := protocol.NewLink(c, protocol.ServerBuffer)
	number, _, err := readHello(l)
	if err != nil {
		return
	}
	w := &protocol.Welcome{
		Err: protocol.EncodeError(errRedirect), Members: r.members(), Now: time.Now().UnixMilli(),
	}
	response := &protocol.Message{
		Kind: protocol.KindResponse, Number: number, Body: protocol.Values(w),
	}
	if writeUnpaced(l, response) == nil {
		_, _ = l.Read() // wait for the agent to read the response and disconnect
	}
}

// Close closes the listener and all connections, and waits for their goroutines to exit.
func (r *Redirect) Close() error {
	r.stop()
	err := r.l.Close()
	r.work.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
