package loss

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

var (
	open    = access.New(tiers.OpenACL)
	owner   = tiers.Identity{Scheme: "x509", ID: "owner"}
	private = access.New([]tiers.ACL{{Perms: tiers.PermAll, Who: owner}})
	epoch   = time.Unix(1e9, 0)
)

func expect(t *testing.T, table *Table, dir, want string, caller ...tiers.Identity) {
	t.Helper()
	losses, ok := table.List(dir, nil, caller)
	words := []string{}
	for _, l := range losses {
		words = append(words, fmt.Sprintf("%s=%s/%d", l.Name, l.Data, l.Siblings))
	}
	if !ok {
		words = []string{"denied"}
	}
	if got := strings.Join(words, " "); got != want {
		t.Errorf("List(%s) = %q, want %q", dir, got, want)
	}
}

// The table records ephemeral znodes that were lost to session expiry. Recreating or deleting such
// a znode clears its name and data, and deleting the parent drops all of its records.
func TestCreatesAndDeletesClearLosses(t *testing.T) {
	var table Table
	for n, name := range []string{"a", "b", "c"} {
		l := tiers.Loss{Name: name, Time: epoch, Data: []byte("x"), Siblings: 2 - n}
		table.Add("/s", l, open, open)
	}
	expect(t, &table, "/s", "a=x/2 b=x/1 c=x/0")
	table.Deleted("/s/c")
	expect(t, &table, "/s", "a=x/2 b=x/1 =/0")
	table.Created("/s/a", 1)
	expect(t, &table, "/s", "=/2 b=x/1 =/1")
	table.Deleted("/s")
	expect(t, &table, "/s", "")
	if !table.Empty() {
		t.Error("Empty() = false, want true")
	}
}

func TestListEnforcesACLs(t *testing.T) {
	var table Table
	l := tiers.Loss{Name: "a", Time: epoch, Data: []byte("x")}
	table.Add("/open", l, private, open)
	table.Add("/private", l, open, private)
	expect(t, &table, "/open", "=/0")
	expect(t, &table, "/open", "a=x/0", owner)
	expect(t, &table, "/private", "denied")
	expect(t, &table, "/private", "a=x/0", owner)
	if _, ok := table.List("/open", private, nil); ok {
		t.Error("List ignored the parent's current ACL")
	}
}

func TestTableIsBounded(t *testing.T) {
	var table Table
	table.Add("/s", tiers.Loss{Name: "old", Time: epoch}, open, open)
	table.Add("/s", tiers.Loss{Name: "new", Time: epoch.Add(time.Hour)}, open, open)
	expect(t, &table, "/s", "new=/0")
	for n := range MaxEntries {
		table.Add(fmt.Sprint("/p", n), tiers.Loss{Name: "a", Time: epoch}, open, open)
	}
	expect(t, &table, "/s", "")
	if len(table.parents) != MaxEntries {
		t.Errorf("%d parents, want %d", len(table.parents), MaxEntries)
	}
	data := make([]byte, 1<<20)
	for n := range 40 {
		table.Add("/large", tiers.Loss{Name: fmt.Sprint(n), Time: epoch, Data: data}, open, open)
	}
	if losses, _ := table.List("/large", nil, nil); len(losses) != 15 || table.bytes > maxBytes {
		t.Errorf("table has %d losses in %d bytes, want 15 in at most %d",
			len(losses), table.bytes, maxBytes)
	}
}

func TestLossesOfDeletedParentFollowNearestAncestor(t *testing.T) {
	var table Table
	table.Add("/s", tiers.Loss{Name: "a", Time: epoch}, open, open)
	ancestor := func(string) *access.List { return private }
	if losses, ok := table.ListDeleted("/s", ancestor, nil); ok {
		t.Errorf("anonymous ListDeleted = %v, want a denial", losses)
	}
	if losses, _ := table.ListDeleted("/s", ancestor, []tiers.Identity{owner}); len(losses) != 1 {
		t.Errorf("ListDeleted as the owner = %v, want 1 loss", losses)
	}
	if _, ok := table.ListDeleted("/never", ancestor, nil); !ok {
		t.Error("ListDeleted of a path without losses is denied, want an empty list")
	}
}
