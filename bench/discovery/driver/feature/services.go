package feature

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
)

// instanceHost is the host of all instances. Only the workload call connects to its instances.
const instanceHost = "127.0.0.1"

func instanceAddr(i int) string { return net.JoinHostPort(instanceHost, strconv.Itoa(1+i)) }

func instanceAddrs(n int) (addrs []string) {
	for i := range n {
		addrs = append(addrs, instanceAddr(i))
	}
	return addrs
}

// services returns Size service names.
func (t *trial) services() (names []string) {
	for i := range t.Size {
		names = append(names, t.name()+"-"+strconv.Itoa(i))
	}
	return names
}

func expectInstances(c *Client, service string, want int) error {
	got, err := c.Lookup(service)
	return expect("number of instances of "+service, got, want, err)
}

// addInstances gives each service an instance at each address.
func (t *trial) addInstances(services, addrs []string) error {
	return t.load(func(c *Client) error {
		err := parallel(len(services)*len(addrs), 64, func(i int) error {
			return c.AddInstance(services[i/len(addrs)], addrs[i%len(addrs)])
		})
		if err != nil {
			return err
		}
		return t.until(func() error { return expectInstances(c, services[len(services)-1], len(addrs)) })
	})
}

func (t *trial) addService() error { return t.addInstances([]string{t.name()}, instanceAddrs(t.Size)) }

func lookup(t *trial) (operation, error) {
	do := func() error { return expectInstances(t.Client, t.name(), t.Size) }
	return operation{do: do}, t.addService()
}

func register(t *trial) (operation, error) {
	cycle := func(whileRegistered func() error) error {
		deregister, err := t.Register(t.name(), instanceAddr(t.Size))
		if err != nil {
			return err
		}
		return cmp.Or(whileRegistered(), deregister())
	}
	await := func(want int) error {
		return t.unmeasured(func(c *Client) error {
			return t.until(func() error { return expectInstances(c, t.name(), want) })
		})
	}
	return operation{
		do: func() error { return cycle(func() error { return nil }) },
		check: func() error {
			return cmp.Or(await(t.Size), cycle(func() error { return await(t.Size + 1) }))
		},
	}, t.addService()
}

func renewInstance(t *trial) (operation, error) {
	service := t.name() + "-" + strconv.Itoa(t.next())
	grants, err := t.hold(func(i int) (Grant, error) { return t.RegisterWithTTL(service, instanceAddr(i)) })
	if err != nil {
		return operation{}, err
	}
	check := func() error {
		return t.until(func() error { return expectInstances(t.Client, service, t.Size) })
	}
	return operation{do: func() error { return grants[t.next()%t.Size].Renew() }, check: check}, check()
}

func (t *trial) resolve(service string) error {
	got, err := t.Resolve(service)
	return expect("address of "+service, got, instanceHost, err)
}

func resolveOne(t *trial) (operation, error) {
	return operation{do: func() error { return t.resolve(t.name()) }}, t.addService()
}

// resolveEach resolves every service once before the measurement, which fills any caches.
func resolveEach(t *trial) (operation, error) {
	services := t.services()
	if err := t.addInstances(services, instanceAddrs(1)); err != nil {
		return operation{}, err
	}
	for _, service := range services {
		if err := t.until(func() error { return t.resolve(service) }); err != nil {
			return operation{}, err
		}
	}
	return operation{do: func() error { return t.resolve(services[t.next()%t.Size]) }}, nil
}

func idleServices(t *trial) (operation, error) {
	services := t.services()
	if err := t.addInstances(services, instanceAddrs(1)); err != nil {
		return operation{}, err
	}
	err := parallel(t.Size, 32, func(i int) error {
		_, err := t.Follow(services[i])
		return err
	})
	if err != nil {
		return operation{}, err
	}
	return t.idle(func() error { return expectInstances(t.Client, services[0], 1) })
}

// call runs the instances in the driver, and counts the connections that they accept.
func call(t *trial) (operation, error) {
	var accepted atomic.Int64
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, stored) // the caller checks the response
		}),
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				accepted.Add(1)
			}
		},
	}
	t.cleanups = append(t.cleanups, server.Close)
	var addrs []string
	for range t.Size {
		l, err := net.Listen("tcp", instanceHost+":0")
		if err != nil {
			return operation{}, err
		}
		t.workers.Go(func() { _ = server.Serve(l) }) // returns after Close
		addrs = append(addrs, l.Addr().String())
	}
	if err := t.addInstances([]string{t.name()}, addrs); err != nil {
		return operation{}, err
	}
	transport, err := t.Follow(t.name())
	if err != nil {
		return operation{}, err
	}

	api := API{t.ctx, t.name(), &http.Client{Transport: transport}}
	do := func() error {
		body, err := api.Open(http.MethodGet, "/", "")
		if err != nil {
			return err
		}
		defer body.Close()
		got, err := io.ReadAll(body)
		return expect("response", string(got), stored, err)
	}
	// The warm-up reaches nearly all instances, even if the transport picks them at random.
	err = parallel(5*t.Size, 1, func(int) error { return do() })
	return operation{do: do, events: accepted.Load, eventName: "new connections"}, err
}
