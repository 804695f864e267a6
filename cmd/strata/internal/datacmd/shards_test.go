package datacmd

import (
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/shard"
)

func TestPrintShardsShowsLimitsOnlyIfGroupHasAny(t *testing.T) {
	status := &shard.Status{Instances: []shard.InstanceStatus{
		{Name: "a"}, {Name: "b"},
	}}
	text := func() string {
		var out strings.Builder
		if err := printShards(&out, status); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if got := text(); strings.Contains(got, "MAX COPIES") {
		t.Errorf("output without limits = %q, want no mention of them", got)
	}
	status.Instances[1].MaxCopies = 7
	for n := range 12 {
		status.Shortages = append(status.Shortages, shard.Shortage{Shard: n, Reason: "unserved"})
	}
	status.Shortages = append(status.Shortages, shard.Shortage{Shard: 12, Reason: "drain", From: "b"})
	want := regexp.MustCompile(`MAX COPIES\na .* unlimited\nb .* 7\n\nBLOCKED BY MAX COPIES +SHARDS\n` +
		`drain of b +12\nunserved +0,1,2,3,4,5,6,7,8,9 and 2 more\n$`)
	if got := text(); !want.MatchString(got) {
		t.Errorf("output = %q, want a match for %q", got, want)
	}
}
