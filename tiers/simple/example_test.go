package simple_test

import (
	"context"
	"fmt"
	"log"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/simple"
)

// mapStore is a Store backed by a map. It needs no lock, because the tier never calls Set or
// Delete concurrently with another method.
type mapStore map[string]simple.Znode

func (m mapStore) Get(path string) (simple.Znode, error) {
	z, ok := m[path]
	if !ok {
		return z, tiers.ErrNoNode
	}
	return z, nil
}

func (m mapStore) Set(path string, z simple.Znode) error {
	m[path] = z
	return nil
}

func (m mapStore) Delete(path string) error {
	delete(m, path)
	return nil
}

// This example builds a tier from a map and creates sequential znodes in it.
func Example() {
	ctx := context.Background()
	tier, err := simple.New("map", "/", mapStore{})
	if err != nil {
		log.Fatal(err)
	}
	create := tiers.Op{
		Kind: tiers.OpCreate, Path: "/job-", Mode: tiers.PersistentSequential, ACL: tiers.OpenACL,
	}
	for range 2 {
		r, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{create}})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(r.Results[0].Path)
	}
	// Output:
	// /job-0000000000
	// /job-0000000001
}
