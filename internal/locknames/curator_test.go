package locknames

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

const (
	curatorID = "_c_6ba7b810-9dad-41d1-80b4-00c04fd430cf-"
	strataID  = "_c_6ba7b810-9dad-81d1-80b4-00c04fd430cf-"
	hexID     = "6ba7b8109dad41d180b400c04fd430cf"
)

var curatorMarkers = []string{"lock-", "latch-", "__READ__", "__WRIT__"}

func request(prefix string) *tiers.Op {
	return &tiers.Op{Kind: tiers.OpCreate, Path: "/l/" + prefix, Mode: tiers.EphemeralSequential}
}

func TestCuratorIsRefusedOnlyBehindForeignNamesThatItMisorders(t *testing.T) {
	notMutex := []string{"latch-", "__READ__", "__WRIT__"}
	for name, tc := range map[string]struct {
		earlier string
		refused []string // markers
	}{
		"kazoo's lock":       {hexID + "__lock__0000000007", curatorMarkers},
		"kazoo's reader":     {hexID + "__rlock__0000000007", curatorMarkers},
		"go-zookeeper":       {"_c_" + hexID + "-lock-0000000007", notMutex},
		"ZooKeeper's recipe": {"lock-0000000007", notMutex},
		"Strata's mutex":     {strataID + "lock-0000000007", notMutex},
		"Strata's latch":     {strataID + "latch-0000000007", []string{"lock-", "__READ__", "__WRIT__"}},
		"Strata's reader":    {strataID + "__READ__0000000007", []string{"lock-", "latch-"}},
		"Strata's writer":    {strataID + "__WRIT__0000000007", []string{"lock-", "latch-"}},
		"Curator's mutex":    {curatorID + "lock-0000000007", nil},
		"Curator's latch":    {curatorID + "latch-0000000007", nil},
		"Curator's reader":   {curatorID + "__READ__0000000007", nil},
		"Curator's writer":   {curatorID + "__WRIT__0000000007", nil},
		"Curator's lease":    {curatorID + "lease-0000000007", nil},
		"nested lock":        {"orders", nil},
		"no sequence number": {hexID + "__lock__", nil},
		"word with lock":     {"block-0000000007", nil},
		"word with latch":    {"DBlatch-0000000007", nil},
	} {
		t.Run(name, func(t *testing.T) {
			var c Census
			c.Add(tc.earlier)
			for _, marker := range curatorMarkers {
				err := c.Admit(request(curatorID + marker))
				if want := slices.Contains(tc.refused, marker); errors.Is(err, ErrMisordered) != want {
					t.Errorf("Admit(%s) = %v, want refused = %v", marker, err, want)
				}
			}
			c.Remove(tc.earlier)
			if c != (Census{}) {
				t.Errorf("census after Remove = %v, want an empty one", c)
			}
		})
	}
}

func TestOnlyCuratorsRequestsAreRefused(t *testing.T) {
	var c Census
	c.Add(hexID + "__lock__0000000007")
	c.Add(strataID + "latch-0000000008")

	implicit := request(curatorID + "lock-")
	implicit.Version = tiers.Implicit
	downgrade := request(curatorID + "__READ__0000000006")
	downgrade.Mode = tiers.Ephemeral
	persistent := request(curatorID + "lock-")
	persistent.Mode = tiers.PersistentSequential
	for name, op := range map[string]*tiers.Op{
		"kazoo":                       request(hexID + "__lock__"),
		"go-zookeeper":                request("_c_" + hexID + "-lock-"),
		"ZooKeeper's recipe":          request("lock-"),
		"Strata":                      request(strataID + "lock-"),
		"Strata 0.11.0":               implicit,
		"Curator's writer that reads": downgrade,
		"persistent znode":            persistent,
		"Curator's lease":             request(curatorID + "lease-"),
		"another protected znode":     request(curatorID + "member-lock-"),
		"another prefix":              request("_d" + curatorID[2:] + "lock-"),
		"not a UUID":                  request(strings.Replace(curatorID, "f-", "g-", 1) + "lock-"),
	} {
		if err := c.Admit(op); err != nil {
			t.Errorf("%s: Admit = %v, want nil", name, err)
		}
	}
}

func TestRefusalNamesTheRemedyForTheRecipe(t *testing.T) {
	var c Census
	c.Add(hexID + "__lock__0000000007")
	for marker, want := range map[string]string{
		"lock-":    "lock.New or lock.NewElection with lock.CuratorNames",
		"latch-":   "lock.NewElection with lock.LatchNames",
		"__WRIT__": "lock.NewRW with lock.CuratorNames",
	} {
		err := c.Admit(request(curatorID + marker))
		if !errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), want) {
			t.Errorf("Admit(%s) = %v, want ErrBadArguments with %q", marker, err, want)
		}
	}
}
