package httpapi

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const id1, id2 = "6ba7b8109dad41d180b400c04fd430c8", "7ba7b8109dad41d180b400c04fd430c8"

func TestSurveyListsHoldersAndWaiters(t *testing.T) {
	t.Parallel()
	readonly := memtier.Full
	readonly.Linearizable, readonly.ReplicatedZxids = false, true
	t.Run("strong route", func(t *testing.T) { testSurvey(t, memtier.Full) })
	t.Run("readonly route", func(t *testing.T) { testSurvey(t, readonly) })
}

func testSurvey(t *testing.T, contract tiers.Contract) {
	tier := memtier.New(memtier.Options{Contract: contract})
	defer tier.Close()
	do := func(ops ...tiers.Op) {
		t.Helper()
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: 7, Ops: ops}); err != nil {
			t.Fatal(err)
		}
	}
	do(tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
	for _, path := range []string{"/m", "/rw", "/s", "/s-__lock__", "/c", "/c/locks", "/c/leases",
		"/barrier", "/locks", "/none", "/s/locks", "/t", "/t/leases", "/t/leases-__lock__"} {
		do(tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL})
	}
	all := []string{
		"/m/_c_1-lock-0000000009", "/m/" + id1 + "__lock__0000000002", "/m/note",
		"/rw/" + id1 + "__rlock__0000000001", "/rw/" + id2 + "__rlock__0000000002",
		"/rw/" + id1 + "__lock__0000000003", "/rw/" + id2 + "__rlock__0000000004",
		"/s/" + id1, "/s/" + id1 + "-1", "/s-__lock__/" + id2 + "__lock__0000000005",
		"/c/leases/_c_" + id1 + "-lease-0000000000", "/c/locks/_c_" + id2 + "-lock-0000000001",
		"/barrier/" + id1, "/barrier/" + id2,
		"/locks/lock-0000000001",
		// These paths only resemble those of Curator's semaphore.
		"/s/locks/lock-0000000006", "/t/leases/" + id1,
	}
	for _, path := range all {
		do(tiers.Op{Kind: tiers.OpCreate, Path: path, Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
			Data: []byte(strings.Repeat("ü", 150))})
	}
	gone := "/none/lock-0000000001"
	found, err := surveyLocks(t.Context(), tier, slices.Values(append(all, gone)))
	if err != nil {
		t.Fatal(err)
	}
	numbers := func(list []lockClaimant) string {
		var text []string
		for _, c := range list {
			if c.Session != 7 || time.Since(c.Since).Abs() > time.Minute || len(c.Name) != 200 {
				t.Errorf("claimant = %+v, want session 7, a recent time and a name truncated to 200 bytes",
					c)
			}
			text = append(text, c.Znode[len(c.Znode)-2:])
		}
		return strings.Join(text, ",")
	}
	var got []string
	for _, x := range found {
		got = append(got, x.Path+" "+numbers(x.Holders)+" "+numbers(x.Waiting))
	}
	want := []string{"/c 00 01", "/locks 01 ", "/m 02 09", "/rw 01,02 03,04", "/s -1 05",
		"/s/locks 06 ", "/t/leases c8 "}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
	tier.SetUnavailable(tiers.ErrUnavailable)
	if _, err := surveyLocks(t.Context(), tier, slices.Values(all)); err == nil {
		t.Error("Survey of an unavailable tier succeeded, want an error")
	}
}
