package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// errRefused marks the error with which a reader's interface reports an outage. Any other error,
// such as a missing znode or an unknown service, is a wrong response.
var errRefused = errors.New("refused")

func refusal(cause any) error { return fmt.Errorf("%w: %v", errRefused, cause) }

// readFunc returns the address that a reader currently sees.
type readFunc func(context.Context) (string, error)

// tableReader is one way to read a value. It runs until the context of start is canceled.
type tableReader struct {
	name, route string
	start       func(context.Context, *tableCell) (readFunc, error)

	session   bool // a ZooKeeper client
	keepsFile bool // file sync
	catalog   bool // needs the DNS listener, whose catalog watches all of /services
}

func tableReaders() []tableReader {
	return []tableReader{
		{name: "get-config", route: readonlyRoute, start: startGet},
		{name: "get-service", route: eventualRoute, start: startGet},
		{name: "bind", route: readonlyRoute, start: startBind},
		{name: "group", route: readonlyRoute, start: startGroup},
		{name: "follow", route: eventualRoute, start: startFollow},
		{name: "zk-config", route: readonlyRoute, start: startZK(false), session: true},
		{name: "zk-service", route: eventualRoute, start: startZK(false), session: true},
		{name: "zk-config-writer", route: readonlyRoute, start: startZK(true), session: true},
		{name: "zk-service-writer", route: eventualRoute, start: startZK(true), session: true},
		{name: "http-value", route: readonlyRoute, start: startHTTP},
		{name: "http-service", route: eventualRoute, start: startHTTP},
		{name: "poll-value", route: readonlyRoute, start: startLongPoll},
		{name: "poll-service", route: eventualRoute, start: startLongPoll},
		{name: "dns", route: eventualRoute, start: startDNS, catalog: true},
		{name: "file", route: readonlyRoute, start: startFileSync, keepsFile: true},
	}
}

func (c *tableCell) path() string    { return c.dir + "/a" }
func (c *tableCell) sibling() string { return c.dir + "/b" }
func (c *tableCell) missing() string { return c.dir + "/missing" } // created after the outage

func (c *tableCell) server() *tableServer { return c.cluster.served.Load() }

// closeAtStop calls f when the reader stops.
func (c *tableCell) closeAtStop(running context.Context, f func()) {
	c.work.Go(func() {
		<-running.Done()
		f()
	})
}

type addressRecord struct {
	Addr string `json:"addr"`
}

func addressIn(record []byte) (string, error) {
	var r addressRecord
	err := json.Unmarshal(record, &r)
	return r.Addr, err
}

// goError classifies an error of the Go API. A call may also wait until its deadline.
func goError(err error) error {
	if errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrStale) ||
		errors.Is(err, context.DeadlineExceeded) {
		return refusal(err)
	}
	return err
}

func startGet(_ context.Context, c *tableCell) (readFunc, error) {
	return func(ctx context.Context) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, valueLimit)
		defer cancel()
		record, _, err := c.server().node.Get(ctx, c.path())
		if err != nil {
			return "", goError(err)
		}
		return addressIn(record)
	}, nil
}

func (c *tableCell) bind(
	running context.Context, node config.Node, path string,
) (*config.Value[addressRecord], error) {
	ctx, cancel := context.WithTimeout(running, valueLimit)
	defer cancel()
	v, err := config.Bind[addressRecord](ctx, node, path, config.JSON)
	if err != nil {
		return nil, goError(err)
	}
	c.closeAtStop(running, v.Close)
	return v, nil
}

func startBind(running context.Context, c *tableCell) (readFunc, error) {
	v, err := c.bind(running, c.server().node, c.path())
	return func(context.Context) (string, error) {
		if err := v.Err(); err != nil && !errors.As(err, new(*config.StaleError)) {
			return "", err
		}
		return v.Load().Addr, nil
	}, err
}

func startGroup(running context.Context, c *tableCell) (readFunc, error) {
	group := config.NewGroup(c.server().node)
	v, err := c.bind(running, group, c.path())
	if err == nil {
		_, err = c.bind(running, group, c.sibling())
	}
	return func(ctx context.Context) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, valueLimit)
		defer cancel()
		snapshot, err := group.Snapshot(ctx)
		if err != nil {
			return "", goError(err)
		}
		return v.In(snapshot).Addr, group.Ready()
	}, err
}

func startFollow(running context.Context, c *tableCell) (readFunc, error) {
	ctx, cancel := context.WithTimeout(running, valueLimit)
	defer cancel()
	w, err := discovery.Follow(ctx, c.server().node, c.dir)
	if err != nil {
		return nil, goError(err)
	}
	c.closeAtStop(running, w.Close)
	return func(context.Context) (string, error) {
		instance, err := w.Pick()
		if err != nil {
			return "", err
		}
		return instance.Addr, nil
	}, nil
}

type httpResult struct {
	address string
	index   uint64
	err     error
}

// getHTTP requests the cell's value or service, with further query parameters.
func (c *tableCell) getHTTP(ctx context.Context, query string) httpResult {
	target := "/v1/config/value?path=" + c.path() + "&"
	if c.route == eventualRoute {
		target = "/v1" + c.dir + "?"
	}
	local := context.WithValue(ctx, http.LocalAddrContextKey, new(net.UnixAddr))
	w := httptest.NewRecorder()
	c.server().AdminHandler().ServeHTTP(w,
		httptest.NewRequestWithContext(local, "GET", "http://localhost"+target+query, nil))
	if w.Code == http.StatusServiceUnavailable {
		return httpResult{err: refusal(strings.TrimSpace(w.Body.String()))}
	}

	var body struct {
		Index     uint64
		Value     string
		Instances []struct {
			Address string
			Ready   bool
		}
	}
	switch err := json.Unmarshal(w.Body.Bytes(), &body); {
	case err == nil && body.Value != "":
		address, err := addressIn([]byte(body.Value))
		return httpResult{address, body.Index, err}
	case err == nil && len(body.Instances) == 1 && body.Instances[0].Ready:
		return httpResult{address: body.Instances[0].Address, index: body.Index}
	}
	return httpResult{err: fmt.Errorf("status %d: %s", w.Code, w.Body)}
}

func startHTTP(_ context.Context, c *tableCell) (readFunc, error) {
	return func(ctx context.Context) (string, error) {
		r := c.getHTTP(ctx, "")
		return r.address, r.err
	}, nil
}

// startLongPoll reports the result of the last poll. Its wait exceeds recoveryLimit, so only a poll
// that a change ends can deliver the new value in time.
func startLongPoll(running context.Context, c *tableCell) (readFunc, error) {
	const wait = recoveryLimit + 5*time.Second
	ctx, cancel := context.WithTimeout(running, refusalLimit)
	defer cancel()
	first := c.getHTTP(ctx, fmt.Sprint("index=0&wait=", wait))
	if first.err != nil {
		return nil, first.err
	}
	var last atomic.Pointer[httpResult]
	last.Store(&first)
	c.work.Go(func() {
		for index, early := first.index, 0; retry.Sleep(running, readInterval) == nil; {
			began := time.Now()
			r := c.getHTTP(running, fmt.Sprint("index=", index, "&wait=", wait))
			if r.err == nil {
				if r.address == oldAddress && time.Since(began) < wait {
					early++
				}
				index = r.index
			}
			if early > maxDisconnects {
				r.err = fmt.Errorf("%d polls ended early without a new value", early)
			}
			last.Store(&r)
		}
	})
	return func(context.Context) (string, error) {
		r := last.Load()
		return r.address, r.err
	}, nil
}

func startDNS(_ context.Context, c *tableCell) (readFunc, error) {
	return func(ctx context.Context) (string, error) {
		conn, err := c.cluster.dial(ctx, simulatedDNSPort)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		query := new(dns.Msg).SetQuestion(c.name+".services.strata.", dns.TypeA)
		client := dns.Client{Net: "tcp", Timeout: 5 * time.Second} // the default of resolv.conf
		r, _, err := client.ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
		if err != nil {
			return "", err
		}
		if r.Rcode == dns.RcodeServerFailure {
			return "", refusal("SERVFAIL")
		}
		if len(r.Answer) != 1 {
			return "", fmt.Errorf("%s with the records %v", dns.RcodeToString[r.Rcode], r.Answer)
		}
		return dns.Field(r.Answer[0], 1) + ":80", nil
	}, nil
}

func startFileSync(running context.Context, c *tableCell) (readFunc, error) {
	syncer, err := filesync.New(filesync.Config{
		Tree: c.server().node, Targets: []filesync.Target{{Path: c.path(), File: c.file}},
	})
	if err != nil {
		return nil, err
	}
	c.work.Go(func() { syncer.Follow(running, func([]string, error) {}) })
	<-time.After(time.Second) // for the first pass
	return func(context.Context) (string, error) {
		record, err := os.ReadFile(c.file)
		if errors.Is(err, fs.ErrNotExist) {
			return "", refusal(err)
		} else if err != nil {
			return "", err
		}
		return addressIn(record)
	}, nil
}
