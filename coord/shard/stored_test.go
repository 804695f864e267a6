package shard_test

import (
	"github.com/strata-coord/strata/coord/data"
)

// store writes znodes as release 0.3.0 does.
func (g *group) store(znodes map[string]string) {
	g.t.Helper()
	for below, value := range znodes {
		if _, err := data.Put(g.t.Context(), g.node("operator"), path+below, []byte(value)); err != nil {
			g.t.Fatal(err)
		}
	}
}

const oldSpec = `{"shards":2,"secondaries":0,"hash":"fnv1a64-xor32"}`
