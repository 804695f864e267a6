package server

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// storeQuarantine records a quarantine in the stable store of the stopped member below dir.
func storeQuarantine(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "stable.db" {
			return err
		}
		store, err := raftboltdb.NewBoltStore(path)
		if err != nil {
			return err
		}
		return errors.Join(store.SetUint64([]byte("strata/diverged"), 1), store.Close())
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestAutoInstanceReportsItsQuarantinedMember(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	var (
		cfg   coord.Config
		join  []string
		nodes []*coord.Node
	)
	for i := range 3 {
		cfg = memberConfig(t)
		cfg.Name, cfg.Role, cfg.Voters, cfg.Join = fmt.Sprint("i", i), coord.Auto, 3, join
		nodes = append(nodes, openNode(t, cfg))
		join = []string{nodes[0].Addr().String()}
	}
	defer func() {
		for _, n := range nodes {
			_ = n.Abort() // Close would wait for a replacement voter
		}
	}()
	polltest.Until(t, "three voters", 50*time.Millisecond, time.Minute, func() bool {
		return len(nodes[2].Voters(t.Context())) == 3
	})
	cfg.Bind = nodes[2].Addr().String()
	if err := nodes[2].Abort(); err != nil {
		t.Fatal(err)
	}
	storeQuarantine(t, cfg.Dir)
	nodes[2] = openNode(t, cfg)

	base := "http://" + start(t, nodes[2], Config{AdminListen: "127.0.0.1:0"}).Addrs().Admin.String()
	await(t, base+"/v1/status", `^200.*"state": "diverged".*this member is quarantined`)
	await(t, base+"/metrics", "^200.*\nstrata_diverged 1\n")
	await(t, base+"/readyz?for=quorum", "^503.*quarantined")
	// The application is still served, through another member.
	await(t, base+"/readyz", "^200")
	await(t, base+"/v1/tree?path=/", "^200")

	base = "http://" + start(t, nodes[0], Config{AdminListen: "127.0.0.1:0"}).Addrs().Admin.String()
	await(t, base+"/v1/status", `^200.*"problem": "quarantined"`)
	await(t, base+"/v1/members", `^200.*"name": "i2-[^}]*"quarantined": true`)
}
