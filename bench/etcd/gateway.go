package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
)

// gateway uses etcd's HTTP API, which encodes keys and values in base64, and integers as strings.
type gateway struct{ feature.API }

type object = map[string]any

// noLease is the lease of a permanent key.
const noLease = "0"

func (g gateway) features() *feature.Client {
	sharedLease := sync.OnceValues(g.grant)
	return &feature.Client{
		Put: func(path, value string) error { return g.put(path, value, noLease) },
		Get: g.get, List: g.list, NewLock: g.newLock, Swap: g.swap, WatchTree: g.watch,
		Expire: func(path, value string) (func() error, error) {
			lease, err := g.grant()
			if err != nil {
				return nil, err
			}
			return func() error { return g.renew(lease) }, g.put(path, value, lease)
		},
		Register: func(service, addr string) (func() error, error) {
			lease, err := sharedLease()
			if err != nil {
				return nil, err
			}
			key := instanceKey(service, addr)
			return func() error { return g.post("kv/deleterange", object{"key": []byte(key)}, nil) },
				g.put(key, addr, lease)
		},
		RegisterWithTTL: func(service, addr string) (feature.Grant, error) {
			return g.withLease(func(lease string) error { return g.put(instanceKey(service, addr), addr, lease) })
		},
		Lookup: func(service string) (int, error) {
			addrs, err := g.list("/services/" + service)
			return len(addrs), err
		},
	}
}

func (g gateway) post(method string, request object, result any) error {
	return g.Call(http.MethodPost, "/v3/"+method, request, result)
}

func (g gateway) put(path, value, lease string) error {
	return g.post("kv/put", object{"key": []byte(path), "value": []byte(value), "lease": lease}, nil)
}

func (g gateway) read(key, end string) (values []string, _ error) {
	var r struct{ Kvs []struct{ Value []byte } }
	err := g.post("kv/range", object{
		"key": []byte(key), "range_end": []byte(end), "serializable": feature.ReadsLocally(feature.HTTP, key),
	}, &r)
	for _, kv := range r.Kvs {
		values = append(values, string(kv.Value))
	}
	return values, err
}

func (g gateway) get(path string) (string, error) {
	values, err := g.read(path, "")
	return strings.Join(values, ""), err
}

func (g gateway) list(dir string) ([]string, error) {
	return g.read(dir+"/", clientv3.GetPrefixRangeEnd(dir+"/"))
}

func (g gateway) swap(paths []string, value string, revision int64) (int64, error) {
	var puts []object
	for _, path := range paths {
		puts = append(puts, object{"request_put": object{"key": []byte(path), "value": []byte(value)}})
	}
	var r struct {
		Succeeded bool
		Header    struct {
			Revision int64 `json:",string"`
		}
	}
	err := g.post("kv/txn", object{
		"compare": []object{{"key": []byte(paths[0]), "target": "MOD", "mod_revision": revision}},
		"success": puts,
	}, &r)
	if err == nil && !r.Succeeded {
		err = fmt.Errorf("swap %s: it has changed since revision %d", paths[0], revision)
	}
	return r.Header.Revision, err
}

func (g gateway) watch(dir string, report func(string)) error {
	body, err := g.Open(http.MethodPost, "/v3/watch", object{"create_request": object{
		"key": []byte(dir + "/"), "range_end": []byte(clientv3.GetPrefixRangeEnd(dir + "/")),
	}})
	if err != nil {
		return err
	}
	defer body.Close()
	for lines := json.NewDecoder(body); ; {
		var line struct {
			Result struct {
				Created, Canceled bool
				Events            []struct{ Kv struct{ Value []byte } }
			}
		}
		switch err := lines.Decode(&line); {
		case err != nil:
			return err
		case line.Result.Canceled:
			return fmt.Errorf("the watch of %s was canceled", dir)
		case line.Result.Created:
			report("started")
		}
		for _, e := range line.Result.Events {
			report(string(e.Kv.Value))
		}
	}
}

func (g gateway) grant() (string, error) {
	var lease struct{ ID string }
	err := g.post("lease/grant", object{"TTL": longLease}, &lease)
	return lease.ID, err
}

func (g gateway) renew(lease string) error {
	var r struct{ Result struct{ TTL string } }
	err := g.post("lease/keepalive", object{"ID": lease}, &r)
	if err == nil && r.Result.TTL == "" {
		return fmt.Errorf("renew lease %s: it has expired", lease)
	}
	return err
}

// withLease calls use with a new lease. Releasing the result revokes the lease, which deletes its
// keys.
func (g gateway) withLease(use func(lease string) error) (feature.Grant, error) {
	lease, err := g.grant()
	if err != nil {
		return feature.Grant{}, err
	}
	return feature.Grant{
		Release: func() error { return g.post("lease/revoke", object{"ID": lease}, nil) },
		Renew:   func() error { return g.renew(lease) },
	}, use(lease)
}

// newLock uses a lease for each grant, as Strata's HTTP API uses a session.
func (g gateway) newLock(path string) (func() (feature.Grant, error), error) {
	return func() (feature.Grant, error) {
		return g.withLease(func(lease string) error {
			return g.post("lock/lock", object{"name": []byte(path), "lease": lease}, nil)
		})
	}, nil
}
