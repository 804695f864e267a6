package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

func (d *driver) execute(ctx context.Context, op string, args []string) ([]string, error) {
	timeout := requestTimeout
	switch op {
	case "shutdown":
		timeout = shutdownTimeout
	case "restore":
		timeout = restoreTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch op {
	case "get":
		value, stat, err := data.Get(ctx, d, args[0])
		if errors.Is(err, tiers.ErrNoNode) {
			return []string{"missing", "-1"}, nil
		}
		return []string{string(value), fmt.Sprint(stat.Version)}, err
	case "set":
		return d.set(ctx, args[0], args[1], args[2])
	case "create":
		_, err := d.submit(ctx, d.createOp(args[0], args[1], args[2]))
		return nil, err
	case "delete":
		return nil, data.Delete(ctx, d, args[0])
	case "list":
		return data.Children(ctx, d, args[0])
	case "cache":
		return d.caches[args[0]].snapshot(), nil
	case "bound":
		return d.loadBound(ctx, args[0])
	case "acquire":
		return d.acquire(ctx, args[0], args[1])
	case "shards":
		return d.executeShards(ctx, args[0], args[1], args[2:])
	case "holds":
		return nil, d.confirmLock(args[0])
	case "release":
		if held, ok := d.locks.LoadAndDelete(args[0]); ok {
			return nil, held.(*lock.Held).Release(ctx)
		}
		return nil, nil
	case "reconnect": // The Go API does not expose its connection.
		return nil, nil
	case "ensure":
		return nil, d.ensure(ctx, args[0], args[1:])
	case "multiset":
		return nil, d.setAll(ctx, args[0], args[1:])
	case "fill":
		value := make([]byte, 100_000)
		_, _ = rand.Read(value) // never fails
		_, err := data.Put(ctx, d, args[0], value)
		return nil, err
	case "dump":
		return d.dump(ctx, args[0])
	}
	if instance, ok := d.node.(*coord.Node); ok {
		return administer(ctx, instance, op, args)
	}
	return nil, fmt.Errorf("unknown operation %q", op)
}

func (d *driver) submit(ctx context.Context, ops ...tiers.Op) (tiers.Receipt, error) {
	return tiers.Do(ctx, d.Tier(), tiers.Txn{Ops: ops})
}

func (d *driver) set(ctx context.Context, path, value, version string) ([]string, error) {
	expected, err := strconv.ParseInt(version, 10, 32)
	if err != nil {
		return nil, err
	}
	receipt, err := d.submit(ctx,
		tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(value), Version: int32(expected)})
	if err != nil {
		return nil, err
	}
	return []string{fmt.Sprint(receipt.Results[0].Stat.Version)}, nil
}

func (d *driver) createOp(path, value, mode string) tiers.Op {
	op := tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(value)}
	who := tiers.Identity{Scheme: "world", ID: "anyone"}
	switch mode {
	case "sequential":
		op.Mode = tiers.PersistentSequential
	case "protected":
		who = d.identities[0]
	}
	op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: who}}
	return op
}

// ensure creates the znodes with the value 0 in one transaction. It is idempotent.
func (d *driver) ensure(ctx context.Context, mode string, paths []string) error {
	var ops []tiers.Op
	for _, path := range paths {
		ops = append(ops, d.createOp(path, "0", mode))
	}
	if _, err := d.submit(ctx, ops...); !errors.Is(err, tiers.ErrNodeExists) {
		return err
	}
	return nil
}

func (d *driver) setAll(ctx context.Context, value string, paths []string) error {
	var ops []tiers.Op
	for _, path := range paths {
		ops = append(ops, tiers.Op{
			Kind: tiers.OpSetData, Path: path, Data: []byte(value), Version: tiers.AnyVersion,
		})
	}
	_, err := d.submit(ctx, ops...)
	return err
}

// dump reads the children of root without using watches.
func (d *driver) dump(ctx context.Context, root string) ([]string, error) {
	view, err := d.Tier().Read(ctx, tiers.Query{
		Path: root, Want: tiers.WantChildren, Fresh: strings.HasPrefix(root, "/config/"),
	})
	if err != nil {
		return nil, err
	}
	var entries []string
	for _, name := range view.Children {
		value, _, err := data.Get(ctx, d, root+"/"+name)
		if err != nil {
			return nil, err
		}
		entries = append(entries, name+"="+string(value))
	}
	return entries, nil
}

func (d *driver) acquire(ctx context.Context, handle, path string) ([]string, error) {
	held, err := d.contend(ctx, path)
	if err != nil {
		return nil, err
	}
	d.locks.Store(handle, held)
	return []string{fmt.Sprint(held.Token())}, nil
}

// contend alternates between the mutex and election recipes, which share their znode layout.
func (d *driver) contend(ctx context.Context, path string) (*lock.Held, error) {
	if d.attempts.Add(1)%2 == 0 {
		return lock.New(d.node, path, lock.CuratorNames()).Acquire(ctx)
	}
	leadership, err := lock.NewElection(d.node, path, lock.CuratorNames()).Campaign(ctx, nil)
	if err != nil {
		return nil, err
	}
	return leadership.Held, nil
}

func (d *driver) confirmLock(handle string) error {
	entry, ok := d.locks.Load(handle)
	if !ok {
		return lock.ErrLost
	}
	if entry.(*lock.Held).Context().Err() != nil {
		return lock.ErrLost
	}
	return nil
}

// administer executes the operator's requests on an instance with Role Auto.
func administer(ctx context.Context, n *coord.Node, op string, args []string) ([]string, error) {
	switch op {
	case "status":
		text, err := json.Marshal(n.Status())
		return []string{string(text)}, err
	case "shutdown":
		return nil, n.Shutdown(ctx)
	case "backup":
		file, err := os.Create(args[0])
		if err != nil {
			return nil, err
		}
		_, err = n.Backup(ctx, file, false)
		return nil, errors.Join(err, file.Close())
	case "restore":
		file, err := os.Open(args[0])
		if err != nil {
			return nil, err
		}
		defer file.Close()
		_, err = n.Restore(ctx, file)
		return nil, err
	}
	return nil, fmt.Errorf("unknown operation %q", op)
}
