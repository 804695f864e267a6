package data_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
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
				"permanent":       {second: short, remains: true},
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
