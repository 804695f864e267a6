package main

import (
	"context"
	"fmt"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
)

// longLease is a TTL in seconds that outlasts a run, so that no expiry disturbs a later row.
const longLease = 600

// openFeatures is etcd's feature.Opener.
func openFeatures(ctx context.Context, i feature.Interface, spec feature.Spec) (*feature.Client, error) {
	switch i {
	case feature.HTTP:
		return gateway{feature.NewAPI(ctx, spec.HTTP)}.features(), nil
	case feature.Commands:
		return commandFeatures(ctx, spec), nil
	case feature.Embedded:
		member, err := startMember(spec.Serve[2:]) // the flags after "etcd serve"
		if err != nil {
			return nil, err
		}
		<-member.Server.ReadyNotify()
		client := v3client.New(member.Server)
		return goFeatures(ctx, client, member.Close), nil
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{spec.Go}, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	return goFeatures(ctx, client, func() {}), nil
}

func instanceKey(service, addr string) string { return "/services/" + service + "/" + addr }

func goFeatures(ctx context.Context, client *clientv3.Client, closeMember func()) *feature.Client {
	put := func(path, value string, opts ...clientv3.OpOption) error {
		_, err := client.Put(ctx, path, value, opts...)
		return err
	}
	// get returns the values, and the revision that last modified the first one.
	get := func(path string, opts ...clientv3.OpOption) (values []string, revision int64, _ error) {
		if feature.ReadsLocally(feature.Go, path) {
			opts = append(opts, clientv3.WithSerializable())
		}
		r, err := client.Get(ctx, path, opts...)
		if err != nil || len(r.Kvs) == 0 {
			return nil, 0, err
		}
		for _, kv := range r.Kvs {
			values = append(values, string(kv.Value))
		}
		return values, r.Kvs[0].ModRevision, nil
	}
	getOne := func(path string) (string, int64, error) {
		values, revision, err := get(path)
		return strings.Join(values, ""), revision, err
	}
	swap := func(path, value string, revision int64) (bool, error) {
		r, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(path), "=", revision)).
			Then(clientv3.OpPut(path, value)).Commit()
		return err == nil && r.Succeeded, err
	}
	// A watch from a past revision takes up to 100 ms to catch up, so watch precedes the read.
	watch := func(path string, report func(string)) error {
		// Close cancels the watch. Canceling many watches of an embedded member can block.
		changes := client.Watch(context.WithoutCancel(ctx), path, clientv3.WithCreatedNotify())
		<-changes
		value, _, err := getOne(path)
		if err != nil {
			return err
		}
		report(value)
		for {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case r, open := <-changes:
				if !open {
					return fmt.Errorf("the watch of %s has ended", path)
				}
				for _, e := range r.Events {
					report(string(e.Kv.Value))
				}
			}
		}
	}
	newSession := func() (*concurrency.Session, error) {
		return concurrency.NewSession(client, concurrency.WithTTL(longLease), concurrency.WithContext(ctx))
	}
	sharedSession := sync.OnceValues(newSession)

	return &feature.Client{
		Close: func() error {
			client.Close() // the client of an embedded member always reports a cancellation
			closeMember()
			return nil
		},
		Put: func(path, value string) error { return put(path, value) },
		PutAll: func(paths []string, value string) error {
			var ops []clientv3.Op
			for _, path := range paths {
				ops = append(ops, clientv3.OpPut(path, value))
			}
			_, err := client.Txn(ctx).Then(ops...).Commit()
			return err
		},
		Create: func(path, value string) error {
			created, err := swap(path, value, 0)
			if err == nil && !created {
				return fmt.Errorf("create %s: the key exists", path)
			}
			return err
		},
		Get: func(path string) (string, error) {
			value, _, err := getOne(path)
			return value, err
		},
		List: func(dir string) ([]string, error) {
			values, _, err := get(dir+"/", clientv3.WithPrefix())
			return values, err
		},
		Page: func(dir, from string, limit int) ([]string, error) {
			values, _, err := get(dir+"/"+from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(dir+"/")),
				clientv3.WithLimit(int64(limit)))
			return values, err
		},
		Watch: watch, Bind: watch,
		Cursor: func(path string) (int64, error) {
			r, err := client.Get(ctx, path)
			if err != nil {
				return 0, err
			}
			return r.Header.Revision, nil
		},
		Changes: func(ctx context.Context, path string, after int64, report func(old, value string) error) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			for r := range client.Watch(ctx, path+"/", clientv3.WithPrefix(), clientv3.WithPrevKV(),
				clientv3.WithRev(after+1)) {
				if err := r.Err(); err != nil {
					return err
				}
				for _, e := range r.Events {
					if err := report(string(e.PrevKv.GetValue()), string(e.Kv.Value)); err != nil {
						return err
					}
				}
			}
			return fmt.Errorf("the watch of %s has ended", path)
		},
		Increment: func(path string) (int64, error) {
			return feature.Increment(ctx, func() (string, int64, error) { return getOne(path) },
				func(value string, revision int64) (bool, error) { return swap(path, value, revision) })
		},
		NewLock: func(path string) (func() (feature.Grant, error), error) {
			session, err := newSession()
			return func() (feature.Grant, error) {
				mutex := concurrency.NewMutex(session, path)
				return feature.Grant{Release: func() error { return mutex.Unlock(ctx) }}, mutex.Lock(ctx)
			}, err
		},

		AddInstance: func(service, addr string) error { return put(instanceKey(service, addr), addr) },
		Register: func(service, addr string) (func() error, error) {
			session, err := sharedSession()
			if err != nil {
				return nil, err
			}
			key := instanceKey(service, addr)
			return func() error {
				_, err := client.Delete(ctx, key)
				return err
			}, put(key, addr, clientv3.WithLease(session.Lease()))
		},
		// Like Strata's, a lookup also starts a watch.
		Lookup: func(service string) (int, error) {
			watching, stop := context.WithCancel(ctx)
			defer stop()
			created := <-client.Watch(watching, instanceKey(service, ""), clientv3.WithPrefix(),
				clientv3.WithCreatedNotify())
			if !created.Created {
				return 0, fmt.Errorf("the watch of the service %s has not started", service)
			}
			addrs, _, err := get(instanceKey(service, ""), clientv3.WithPrefix())
			return len(addrs), err
		},
	}
}

func commandFeatures(ctx context.Context, spec feature.Spec) *feature.Client {
	output := func(args ...string) (string, error) {
		out, err := feature.Output(ctx, spec.Program, append(args, "--endpoints", spec.Go)...)
		return strings.TrimSuffix(out, "\n"), err
	}
	run := func(args ...string) error {
		_, err := output(args...)
		return err
	}
	return &feature.Client{
		Put:        func(path, value string) error { return run("put", path, value) },
		Get:        func(path string) (string, error) { return output("get", "--print-value-only", path) },
		ListTree:   func(dir string) (string, error) { return output("get", "--prefix", "--keys-only", dir+"/") },
		DeleteTree: func(dir string) error { return run("del", "--prefix", dir+"/") },
	}
}
