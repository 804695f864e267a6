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
		Get: g.get, List: g.list, Watch: g.watch, NewLock: g.newLock,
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
		"key": []byte(key), "range_end": []byte(end), "serializable": feature.ReadsLocally(key),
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

// watch uses a stream, because etcd has no long polls.
func (g gateway) watch(path string, report func(string)) error {
	body, err := g.Open(http.MethodPost, "/v3/watch", object{"create_request": object{"key": []byte(path)}})
	if err != nil {
		return err
	}
	defer body.Close()
	for stream := json.NewDecoder(body); ; {
		var r struct {
			Result struct {
				Created bool
				Events  []struct{ Kv struct{ Value []byte } }
			}
		}
		if err := stream.Decode(&r); err != nil {
			return err
		}
		if r.Result.Created {
			value, err := g.get(path)
			if err != nil {
				return err
			}
			report(value)
		}
		for _, e := range r.Result.Events {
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

// newLock reuses one lease for all grants of the contender.
func (g gateway) newLock(path string) (func() (feature.Grant, error), error) {
	lease, err := g.grant()
	return func() (feature.Grant, error) {
		var held struct{ Key []byte }
		err := g.post("lock/lock", object{"name": []byte(path), "lease": lease}, &held)
		return feature.Grant{
			Release: func() error { return g.post("lock/unlock", object{"key": held.Key}, nil) },
			Renew:   func() error { return g.renew(lease) },
		}, err
	}, err
}
