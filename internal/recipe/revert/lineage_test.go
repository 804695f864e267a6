package revert

import (
	"maps"
	"strings"
	"testing"
)

func TestLineageFollowsTheNewestRollback(t *testing.T) {
	for name, c := range map[string]struct {
		log  string // oldest first; "b<a" is the rollback b of a
		want map[string]string
	}{
		"no rollback":            {"a x", nil},
		"rollback":               {"a x b<a", map[string]string{"a": "b"}},
		"rollback of a rollback": {"a b<a c<b", map[string]string{"b": "c"}},
		"third rollback":         {"a b<a c<b d<c", map[string]string{"a": "d", "c": "d"}},
		"repeated rollback":      {"a b<a c<b d<a", map[string]string{"a": "d", "c": "d"}},
		"restored by a sibling":  {"a b<a c<b d<a e<b", map[string]string{"b": "e", "d": "e"}},
		"pruned first release":   {"b<a c<b", map[string]string{"b": "c"}},
		"reused name":            {"b<a a", nil},
	} {
		t.Run(name, func(t *testing.T) {
			var lineage Lineage
			for record := range strings.FieldsSeq(c.log) {
				release, undid, _ := strings.Cut(record, "<")
				lineage.Add(release, undid)
			}
			got := make(map[string]string)
			for release := range strings.FieldsSeq("a b c d e x") {
				if rollback := lineage.UndoneBy(release); rollback != "" {
					got[release] = rollback
				}
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("rollbacks after %q = %v, want %v", c.log, got, c.want)
			}
		})
	}
}
