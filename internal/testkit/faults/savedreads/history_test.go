package savedreads

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// validHistory has three writes, at seconds 1, 2 and 3. A member that had applied the first
// restarts at second 10, serves it at second 20, and later installs a snapshot with the others.
func validHistory() *history {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	return &history{
		acknowledged: map[string]time.Time{"a": at(1), "b": at(2), "c": at(3)},
		committed:    []creation{{"a", 11}, {"b", 12}, {"c", 13}},
		observations: []observation{{
			at: at(20), restart: &restart{first: at(10), latest: at(10)},
			names: []string{"a"}, zxid: 11, floor: 11, fresh: at(2),
		}},
		watches: []*watch{{
			client: new(client), since: 11, seen: 13, events: []creation{{"c", 13}, {"b", 13}},
		}},
	}
}

func TestCheckReportsOnlyTheBrokenRule(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*history, *observation, *watch)
		want   []rule
	}{
		"valid": {func(*history, *observation, *watch) {}, nil},
		"uncommitted write": {func(_ *history, o *observation, _ *watch) {
			o.names = []string{"a", "x"}
		}, []rule{committedPrefix}},
		"gap": {func(_ *history, o *observation, _ *watch) {
			o.names, o.zxid = []string{"a", "c"}, 13
		}, []rule{committedPrefix}},
		"missing acknowledged write": {func(_ *history, o *observation, _ *watch) {
			o.fresh = o.fresh.Add(time.Millisecond)
		}, []rule{honestStaleness}},
		"age since the restart": {func(h *history, o *observation, _ *watch) {
			h.acknowledged, o.fresh = nil, o.restart.first.Add(time.Millisecond)
		}, []rule{honestStaleness}},
		"older read": {func(_ *history, o *observation, _ *watch) {
			o.floor = 12
		}, []rule{monotonicReads}},
		"early read": {func(_ *history, o *observation, _ *watch) {
			o.restart.latest = o.at.Add(-withheldFor + time.Millisecond)
		}, []rule{waitsForLeader}},
		"skipped event": {func(_ *history, _ *observation, w *watch) {
			w.events = []creation{{"c", 13}}
		}, []rule{completeWatch}},
		"reordered events": {func(_ *history, _ *observation, w *watch) {
			w.events = []creation{{"c", 13}, {"b", 12}}
		}, []rule{completeWatch}},
		"silent watch": {func(_ *history, _ *observation, w *watch) {
			w.events = nil
		}, []rule{completeWatch}},
		"granted lock": {func(h *history, _ *observation, w *watch) {
			h.recordProbe(w.client, "lock", true)
		}, []rule{needsQuorum}},
		"acknowledged write": {func(h *history, o *observation, _ *watch) {
			h.acknowledge(&client{restart: o.restart}, "x")
		}, []rule{needsQuorum}},
	} {
		t.Run(name, func(t *testing.T) {
			h := validHistory()
			test.change(h, &h.observations[0], h.watches[0])
			violations := h.check()
			if got := slices.Sorted(maps.Keys(h.violations)); !slices.Equal(got, test.want) {
				t.Errorf("check() = %v, want violations of %q", violations, test.want)
			}
		})
	}
}
