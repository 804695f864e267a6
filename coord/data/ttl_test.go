package data_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestPutReplacesTTL(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		short, long := []data.Option{data.TTL(5 * time.Second)}, []data.Option{data.TTL(24 * time.Hour)}
		remains := make(map[string]bool)
		for nodeName, node := range map[string]strata.Client{"member": nodes[0], "agent": nodes[3]} {
			for name, c := range map[string]struct {
				first, second    []data.Option
				conditional, txn bool
				remains          bool
			}{
				"longer":          {first: short, second: long, remains: true},
				"shorter":         {first: long, second: short},
				"kept":            {first: short},
				"conditional":     {first: short, second: long, conditional: true, remains: true},
				"txn":             {first: short, second: long, txn: true, remains: true},
				"conditional-txn": {first: short, second: long, conditional: true, txn: true, remains: true},
				"kept-by-txn":     {first: short, conditional: true, txn: true},
			} {
				routes := []string{"/app", "/config"}
				if !c.conditional && !c.txn {
					routes = append(routes, "/services")
				}
				for _, route := range routes {
					path, opts := route+"/"+nodeName+"-"+name, c.second
					stat, err := data.Put(ctx, node, path, nil, c.first...)
					if err != nil {
						t.Fatal(err)
					}
					if c.conditional {
						opts = append([]data.Option{data.IfVersion(0), data.IfMzxid(stat.Mzxid)}, opts...)
					}
					if c.txn {
						_, err = new(data.Txn).Put(path, nil, opts...).Commit(ctx, node)
					} else {
						_, err = data.Put(ctx, node, path, nil, opts...)
					}
					if err != nil {
						t.Fatal(err)
					}
					remains[path] = c.remains
				}
			}
		}
		time.Sleep(70 * time.Second) // the eventual tier checks once a minute
		for path, want := range remains {
			_, _, err := data.Get(ctx, nodes[1], path)
			if err != nil && !errors.Is(err, tiers.ErrNoNode) {
				t.Fatal(err)
			}
			if got := err == nil; got != want {
				t.Errorf("%s exists = %v, want %v", path, got, want)
			}
		}
	})
}

// ttlWriters are the ways to write a value with a TTL.
var ttlWriters = map[string]func(context.Context, data.Tree, string, ...data.Option) error{
	"put": func(ctx context.Context, t data.Tree, path string, opts ...data.Option) error {
		_, err := data.Put(ctx, t, path, []byte("new"), append(opts, data.TTL(time.Hour))...)
		return err
	},
	"txn": func(ctx context.Context, t data.Tree, path string, opts ...data.Option) error {
		txn := new(data.Txn).Put(path, []byte("new"), append(opts, data.TTL(time.Hour))...)
		_, err := txn.Commit(ctx, t)
		return err
	},
}

func TestPutWithTTLRefusesZnodeWithoutTTL(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		container := tiers.Op{
			Kind: tiers.OpCreate, Path: "/container", Mode: tiers.Container, ACL: tiers.OpenACL,
		}
		_, err := tiers.Do(ctx, nodes[0].Tier(), tiers.Txn{Ops: []tiers.Op{container}})
		_, txnErr := new(data.Txn).CreateEphemeral("/ephemeral", nil).Put("/config/x", nil).
			Put("/parent/child", nil).Commit(ctx, nodes[0])
		_, eventualErr := data.Put(ctx, nodes[0], "/services/dir/x", nil)
		if err := errors.Join(err, txnErr, eventualErr); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		for _, path := range []string{
			"/container", "/ephemeral", "/config/x", "/parent", "/services/dir", "/services/dir/x",
		} {
			for _, node := range []strata.Client{nodes[1], nodes[3]} {
				for name, write := range ttlWriters {
					if name == "txn" && strings.HasPrefix(path, "/services") {
						continue
					}
					for _, opts := range [][]data.Option{nil, {data.IfVersion(0)}} {
						if err := write(ctx, node, path, opts...); !errors.Is(err, strata.ErrNodeExists) {
							t.Errorf("%s of %s with a TTL = %v, want ErrNodeExists", name, path, err)
						}
					}
				}
				if value, _, err := data.Get(ctx, node, path); len(value) > 0 || err != nil {
					t.Errorf("Get(%s) = %q, %v, want the empty value", path, value, err)
				}
			}
		}
	})
}

// readHook calls after with the result of each read, which it may change.
type readHook struct {
	tiers.Tier
	after func(*tiers.Query, *tiers.View, *error)
}

func (h readHook) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := h.Tier.Read(ctx, q)
	h.after(&q, &v, &err)
	return v, err
}

// setKind replaces /x with a znode of the given kind.
func setKind(t *testing.T, node data.Tree, kind string) {
	t.Helper()
	err := data.Delete(t.Context(), node, "/x", data.MissingOK())
	if err == nil && kind == "permanent" {
		_, _, err = data.Create(t.Context(), node, "/x", nil)
	} else if err == nil && kind == "expiring" {
		_, _, err = data.Create(t.Context(), node, "/x", nil, data.TTL(time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPutWithTTLChecksZnodeThatReplacedTheOneItRead(t *testing.T) {
	for name, write := range ttlWriters {
		for _, c := range []struct {
			before, after string
			opts          []data.Option
			want          error
		}{
			{"missing", "permanent", nil, strata.ErrNodeExists},
			{"expiring", "permanent", nil, strata.ErrNodeExists},
			{"missing", "expiring", nil, nil},
			{"expiring", "expiring", nil, nil},
			{"expiring", "missing", nil, nil},
			{"missing", "permanent", []data.Option{data.IfVersion(0)}, strata.ErrBadVersion},
			{"expiring", "permanent", []data.Option{data.IfVersion(0)}, strata.ErrBadVersion},
			{"expiring", "missing", []data.Option{data.IfVersion(0)}, strata.ErrNoNode},
		} {
			t.Run(name+"/"+c.before+"-"+c.after, func(t *testing.T) {
				tree := memtier.New(memtier.Options{})
				defer tree.Close()
				setKind(t, memNode{tree}, c.before)
				replaced := false
				racing := readHook{tree, func(*tiers.Query, *tiers.View, *error) {
					if !replaced {
						replaced = true
						setKind(t, memNode{tree}, c.after)
					}
				}}

				if err := write(t.Context(), memNode{racing}, "/x", c.opts...); !errors.Is(err, c.want) {
					t.Errorf("write = %v, want %v", err, c.want)
				}
				v, _ := tree.Read(t.Context(), tiers.Query{Path: "/x", Want: tiers.WantData})
				if written := len(v.Data) > 0; written != (c.want == nil) {
					t.Errorf("written = %v, want a write only without an error", written)
				}
			})
		}
	}
}

func TestPutWithTTLInterpretsItsRead(t *testing.T) {
	type hook = func(*tiers.Query, *tiers.View, *error)
	stale := func(q *tiers.Query, v *tiers.View, _ *error) { v.HasTTL = v.HasTTL && q.Fresh }
	hidden := func(_ *tiers.Query, _ *tiers.View, err *error) { *err = tiers.ErrNoAuth }
	down := func(_ *tiers.Query, _ *tiers.View, err *error) { *err = tiers.ErrUnavailable }
	unmarked := func(_ *tiers.Query, v *tiers.View, _ *error) { v.HasTTL, v.MarksTTLs = false, false }
	for name, c := range map[string]struct {
		kind string
		read hook
		want error
	}{
		"stale replica":      {"expiring", stale, nil},
		"no read permission": {"expiring", hidden, strata.ErrNoAuth},
		"outage":             {"expiring", down, strata.ErrUnavailable},
		"custom tier":        {"expiring", unmarked, nil},
	} {
		for writer, write := range ttlWriters {
			tree := memtier.New(memtier.Options{})
			defer tree.Close()
			setKind(t, memNode{tree}, c.kind)
			if err := write(t.Context(), memNode{readHook{tree, c.read}}, "/x"); !errors.Is(err, c.want) {
				t.Errorf("%s: %s = %v, want %v", name, writer, err, c.want)
			}
		}
	}
}

func TestTxnPutWithTTLSeesEarlierOperations(t *testing.T) {
	ttl := data.TTL(time.Hour)
	for name, c := range map[string]struct {
		kind    string
		earlier *data.Txn
		refused bool
	}{
		"deleted":             {"permanent", new(data.Txn).Delete("/x"), false},
		"recreated with TTL":  {"permanent", new(data.Txn).Delete("/x").Create("/x", nil, ttl), false},
		"recreated":           {"expiring", new(data.Txn).Delete("/x").Create("/x", nil), true},
		"put":                 {"missing", new(data.Txn).Put("/x", nil), true},
		"put with TTL":        {"missing", new(data.Txn).Put("/x", nil, ttl), false},
		"renewed":             {"expiring", new(data.Txn).Put("/x", nil), false},
		"created as ancestor": {"missing", new(data.Txn).Put("/x/y/z", nil), true},
		"given a child":       {"expiring", new(data.Txn).Put("/x/y", nil), false},
		"sequential sibling":  {"expiring", new(data.Txn).Create("/x", nil, data.Sequential()), false},
	} {
		t.Run(name, func(t *testing.T) {
			tree := memtier.New(memtier.Options{})
			defer tree.Close()
			setKind(t, memNode{tree}, c.kind)
			_, err := c.earlier.Put("/x", nil, ttl).Commit(t.Context(), memNode{tree})
			if !c.refused && err != nil {
				t.Errorf("Commit = %v, want success", err)
			}
			_, named := errors.AsType[*data.TxnError](err)
			if c.refused && (!named || !errors.Is(err, strata.ErrNodeExists)) {
				t.Errorf("Commit = %v, want a TxnError with ErrNodeExists", err)
			}
		})
	}
}

func TestPutWithTTLReportsDeniedWrite(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	_, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpCreate, Path: "/x", Mode: tiers.PersistentTTL, TTL: time.Hour,
		ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, write := range ttlWriters {
		for _, path := range []string{"/x", "/x/child"} {
			if err := write(t.Context(), memNode{tree}, path); !errors.Is(err, strata.ErrNoAuth) {
				t.Errorf("%s of %s = %v, want ErrNoAuth", name, path, err)
			}
		}
	}
}
