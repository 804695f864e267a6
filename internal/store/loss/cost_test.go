package loss

import (
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

func TestTableLimitsDistinctACLs(t *testing.T) {
	huge := []tiers.ACL{{Who: tiers.Identity{Scheme: "sasl", ID: strings.Repeat("x", 1<<20)}}}
	var table Table
	for i := range 100 {
		table.Add("/a", tiers.Loss{Name: strconv.Itoa(i)}, access.New(huge), access.New(huge))
	}
	losses, _ := table.List("/a", access.New(tiers.OpenACL), nil)
	if got, limit := 2*len(losses), maxBytes>>20; got > limit || got < limit/2 {
		t.Errorf("the table keeps %d ACLs of 1 MiB, want almost %d", got, limit)
	}
}
