package main

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
)

// library implements service.Library. A member's client calls the member directly, without gRPC's
// transport. Locks and the registration share one lease.
type library struct {
	client  *clientv3.Client
	member  *embed.Etcd // nil for a client
	session func() (*concurrency.Session, error)
}

func openLibrary(_ context.Context, spec service.Spec) (_ service.Library, err error) {
	l := &library{}
	l.session = sync.OnceValues(func() (*concurrency.Session, error) {
		return concurrency.NewSession(l.client, concurrency.WithTTL(int(burst.SessionTimeout.Seconds())))
	})
	if !spec.IsMember() {
		config := clientv3.Config{Endpoints: spec.Servers, Logger: zap.NewNop()}
		if config.TLS, err = clientTLS(filepath.Join(spec.TLSDir, "ca.pem")); err != nil {
			return nil, err
		}
		l.client, err = clientv3.New(config)
		return l, err
	}

	l.member, err = startMember([]string{"-member", strconv.Itoa(spec.Index), "-dir", spec.Dir,
		"-clients", strings.Join(spec.Plain, ","), "-peers", strings.Join(spec.Peers, ","),
		"-tls-dir", spec.TLSDir, "-tls-listen", spec.Servers[spec.Index]})
	if err != nil {
		return nil, err
	}
	l.client = v3client.New(l.member.Server)
	return l, nil
}

func (l *library) State() service.State {
	if l.member == nil {
		return service.State{Ready: true} // its calls wait for a connection
	}
	s := l.member.Server
	return service.State{Ready: s.Leader() != 0, Leader: s.Leader() == s.MemberID(), Term: int(s.Term())}
}

func (l *library) Put(ctx context.Context, path string, value []byte) error {
	_, err := l.client.Put(ctx, path, string(value))
	return err
}

func (l *library) Get(ctx context.Context, path string) (int64, error) {
	r, err := l.client.Get(ctx, path)
	if err != nil || len(r.Kvs) == 0 {
		return 0, err
	}
	return r.Kvs[0].CreateRevision, nil
}

func (l *library) Lock(ctx context.Context, path string) (<-chan struct{}, func(context.Context) error, error) {
	s, err := l.session()
	if err != nil {
		return nil, nil, err
	}
	mutex := concurrency.NewMutex(s, path)
	return s.Done(), mutex.Unlock, mutex.Lock(ctx)
}

func (l *library) Register(ctx context.Context, name, addr string) error {
	s, err := l.session()
	if err != nil {
		return err
	}
	_, err = l.client.Put(ctx, service.Registry+"/"+name, addr, clientv3.WithLease(s.Lease()))
	return err
}

func (l *library) Close() error {
	if l.member != nil {
		defer l.member.Close()
	}
	return l.client.Close()
}
