package interfaces

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
)

type object = map[string]any

// openConsul uses the HTTP API for Go too, because Consul's Go package only wraps that API.
func openConsul(ctx context.Context, i feature.Interface, spec feature.Spec) (*feature.Client, error) {
	switch i {
	case feature.DNS:
		return openDNS(spec.DNS, "service.consul.")
	case feature.Commands:
		return consulCommands(ctx, spec), nil
	}
	c := consul{feature.NewAPI(ctx, spec.HTTP), i}
	return &feature.Client{
		Put:    func(path, value string) error { return c.mustPut(path, "", value) },
		Create: func(path, value string) error { return c.mustPut(path, "?cas=0", value) },
		Get: func(path string) (string, error) {
			e, err := c.get(path, c.consistency(path))
			return string(e.Value), err
		},
		Increment: func(path string) (int64, error) { return c.increment(ctx, path) },
		AddInstance: func(service, addr string) error {
			_, err := c.register(service, addr)
			return err
		},
		PutAll: c.putAll, Expire: c.expire, List: c.list, Watch: c.watch, Bind: c.watch, WatchList: c.watchList,
		NewLock: c.newLock, Register: c.register, RegisterWithTTL: c.registerWithTTL, Lookup: c.lookup,
	}, nil
}

type consul struct {
	feature.API
	via feature.Interface
}

type consulEntry struct {
	Value       []byte
	ModifyIndex int64
	Session     string
}

func (c consul) consistency(path string) string {
	if feature.ReadsLocally(c.via, path) {
		return "?stale"
	}
	return "?consistent"
}

func (c consul) put(path, query, value string) (applied bool, err error) {
	err = c.Call(http.MethodPut, "/v1/kv"+path+query, value, &applied)
	return applied, err
}

func (c consul) mustPut(path, query, value string) error {
	applied, err := c.put(path, query, value)
	if err == nil && !applied {
		return fmt.Errorf("the write of %s%s was refused", path, query)
	}
	return err
}

func (c consul) putAll(paths []string, value string) error {
	var txn []object
	for _, path := range paths {
		txn = append(txn, object{"KV": object{"Verb": "set", "Key": path[1:], "Value": []byte(value)}})
	}
	return c.Call(http.MethodPut, "/v1/txn", txn, nil)
}

// get returns the zero entry for a missing key.
func (c consul) get(path, query string) (consulEntry, error) {
	var entries [1]consulEntry
	err := c.Call(http.MethodGet, "/v1/kv"+path+query, "", &entries)
	if e, ok := errors.AsType[*feature.StatusError](err); ok && e.Status == http.StatusNotFound {
		err = nil
	}
	return entries[0], err
}

func (c consul) list(dir string) (values []string, _ error) {
	var entries []struct{ Value []byte }
	err := c.Call(http.MethodGet, "/v1/kv"+dir+"/"+c.consistency(dir)+"&recurse", "", &entries)
	for _, e := range entries {
		values = append(values, string(e.Value))
	}
	return values, err
}

// next waits for a change after index. No watch needs a linearizable read.
func (c consul) next(path string, index int64) (consulEntry, error) {
	query := "?index=" + strconv.FormatInt(index, 10)
	if feature.IsConfig(path) {
		query += "&stale"
	}
	return c.get(path, query)
}

func (c consul) watch(path string, report func(string)) (err error) {
	for e := (consulEntry{}); ; report(string(e.Value)) {
		if e, err = c.next(path, e.ModifyIndex); err != nil {
			return err
		}
	}
}

// watchList derives each index from the entries, because the workload deletes none.
func (c consul) watchList(dir string, report func(int)) error {
	for index := int64(0); ; {
		var entries []consulEntry
		url := fmt.Sprintf("/v1/kv%s/%s&recurse&index=%d", dir, c.consistency(dir), index)
		if err := c.Call(http.MethodGet, url, "", &entries); err != nil {
			return err
		}
		for _, e := range entries {
			index = max(index, e.ModifyIndex)
		}
		report(len(entries))
	}
}

func (c consul) increment(ctx context.Context, path string) (int64, error) {
	return feature.Increment(ctx, func() (string, int64, error) {
		e, err := c.get(path, "")
		return string(e.Value), e.ModifyIndex, err
	}, func(value string, index int64) (bool, error) {
		return c.put(path, "?cas="+strconv.FormatInt(index, 10), value)
	})
}

// newSession creates a session that outlasts the run. behavior applies to its keys when it expires.
func (c consul) newSession(behavior string) (id string, renew func() error, err error) {
	var s struct{ ID string }
	settings := object{"TTL": "10m", "Behavior": behavior, "LockDelay": "0s"}
	err = c.Call(http.MethodPut, "/v1/session/create", settings, &s)
	return s.ID, func() error { return c.Call(http.MethodPut, "/v1/session/renew/"+s.ID, "", nil) }, err
}

func (c consul) expire(path, value string) (func() error, error) {
	session, renew, err := c.newSession("delete")
	if err != nil {
		return nil, err
	}
	return renew, c.mustPut(path, "?acquire="+session, value)
}

// newLock follows Strata's use of sessions: a Go contender has one for all its grants, and an HTTP
// contender has one for each grant.
func (c consul) newLock(path string) (func() (feature.Grant, error), error) {
	if c.via == feature.HTTP {
		return func() (feature.Grant, error) {
			session, renew, err := c.newSession("release")
			if err != nil {
				return feature.Grant{}, err
			}
			destroy := func() error { return c.Call(http.MethodPut, "/v1/session/destroy/"+session, "", nil) }
			return feature.Grant{Release: destroy, Renew: renew}, c.acquire(path, session)
		}, nil
	}
	session, _, err := c.newSession("release")
	release := func() error { return c.mustPut(path, "?release="+session, "") }
	return func() (feature.Grant, error) {
		return feature.Grant{Release: release}, c.acquire(path, session)
	}, err
}

// acquire waits until the session holds the lock.
func (c consul) acquire(path, session string) error {
	for {
		held, err := c.put(path, "?acquire="+session, "")
		if held || err != nil {
			return err
		}
		e, err := c.next(path, 0)
		for err == nil && e.Session != "" {
			e, err = c.next(path, e.ModifyIndex)
		}
		if err != nil {
			return err
		}
	}
}

// register writes to the catalog, which spares Consul the work of the instance's own agent.
func (c consul) register(service, addr string) (deregister func() error, err error) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, err
	}
	node := service + "-" + portText
	instance := object{"Node": node, "Address": host, "Service": object{"Service": service, "Port": port}}
	return func() error { return c.Call(http.MethodPut, "/v1/catalog/deregister", object{"Node": node}, nil) },
		c.Call(http.MethodPut, "/v1/catalog/register", instance, nil)
}

// registerWithTTL registers a service with a TTL check at the server's own agent.
func (c consul) registerWithTTL(service, addr string) (feature.Grant, error) {
	instance, err := netip.ParseAddrPort(addr)
	if err != nil {
		return feature.Grant{}, err
	}
	id := fmt.Sprint(service, "-", instance.Port())
	put := func(path string, body any) error { return c.Call(http.MethodPut, "/v1/agent/"+path, body, nil) }
	grant := feature.Grant{
		Release: func() error { return put("service/deregister/"+id, "") },
		Renew:   func() error { return put("check/pass/service:"+id, "") },
	}
	return grant, put("service/register", object{
		"ID": id, "Name": service, "Address": instance.Addr(), "Port": instance.Port(),
		"Check": object{"TTL": "10m", "Status": "passing"},
	})
}

func (c consul) lookup(service string) (int, error) {
	var instances []struct{}
	err := c.Call(http.MethodGet, "/v1/health/service/"+service+"?passing&stale", "", &instances)
	return len(instances), err
}

func consulCommands(ctx context.Context, spec feature.Spec) *feature.Client {
	kv := func(verb string, args ...string) (string, error) {
		args = slices.Concat([]string{"kv", verb, "-http-addr", spec.HTTP}, args)
		out, err := feature.Output(ctx, spec.Program, args...)
		return strings.TrimSuffix(out, "\n"), err
	}
	return &feature.Client{
		Put: func(path, value string) error {
			_, err := kv("put", path[1:], value)
			return err
		},
		Get:      func(path string) (string, error) { return kv("get", path[1:]) },
		ListTree: func(dir string) (string, error) { return kv("get", "-keys", "-separator=", dir[1:]+"/") },
		DeleteTree: func(dir string) error {
			_, err := kv("delete", "-recurse", dir[1:]+"/")
			return err
		},
	}
}
