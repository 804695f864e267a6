package confighttp_test

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// historyMeter counts the quorum reads, and the versions in the longest history that it returns.
type historyMeter struct {
	tiers.Tier
	longest, fresh int

	ignoresBound bool          // as a custom tier may
	replica      *memtier.Tier // if not nil, serves the reads that accept stale state
}

func (m *historyMeter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if m.ignoresBound && q.Want == tiers.WantHistory {
		q.Revision = 0
	}
	source := m.Tier
	if q.Fresh {
		m.fresh++
	} else if m.replica != nil {
		source = m.replica
	}
	v, err := source.Read(ctx, q)
	m.longest = max(m.longest, len(v.History))
	return v, err
}

func TestRequestsForCurrentValueReadOnlyNewestVersion(t *testing.T) {
	for _, c := range []struct {
		method, target, header string
		freshReads             int
	}{
		{http.MethodGet, "value?", "", 1},
		{http.MethodGet, "value?index=2&wait=1s", "", 2},
		{http.MethodPut, "value?", "", 0},
		{http.MethodPut, "value?seen=4", "", 1},
		{http.MethodPut, "value?", `If-Match: "4"`, 2},
	} {
		f := newFixture(t)
		f.change("put put delete put put")
		meter := &historyMeter{Tier: f.tree}
		f.handler = confighttp.New(confighttp.Config{Node: node{meter}})
		if w := f.send(c.method, c.target, c.header); w.Code != http.StatusOK {
			t.Fatalf("%s %s = %d %s, want 200", c.method, c.target, w.Code, w.Body)
		}
		if meter.longest != 1 {
			t.Errorf("%s %s read %d versions, want 1", c.method, c.target, meter.longest)
		}
		if meter.fresh > c.freshReads {
			t.Errorf("%s %s made %d quorum reads, want %d", c.method, c.target, meter.fresh, c.freshReads)
		}
	}
}

func TestReleaseReadsOnlyNewestVersion(t *testing.T) {
	f := newFixture(t)
	f.change("put put put")
	meter := &historyMeter{Tier: f.tree}
	r := release.Release{Name: "sale", Changes: []release.Change{{Path: valuePath, Value: []byte("z")}}}
	if _, err := release.Prepare(t.Context(), node{meter}, r); err != nil || meter.longest != 1 {
		t.Errorf("Prepare = %v and read %d versions, want 1", err, meter.longest)
	}
}

func TestNumberOfFindsReplacedVersion(t *testing.T) {
	for _, old := range []bool{false, true} {
		f := newFixture(t)
		f.change("put put delete")
		stat, err := config.Put(t.Context(), node{f.tree}, valuePath, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		f.change("put delete")
		meter := &historyMeter{Tier: f.tree, ignoresBound: old}
		if got := confighttp.NumberOf(t.Context(), node{meter}, valuePath, &stat); got != 3 {
			t.Errorf("NumberOf = %d, want 3", got)
		}
		if !old && meter.longest != 3 {
			t.Errorf("NumberOf read %d versions, want only the 3 since the write", meter.longest)
		}
	}
}

func TestLaggingReplicaDoesNotHideWrite(t *testing.T) {
	f, lagging := newFixture(t), newFixture(t)
	lagging.change("put")
	lagging.write("==old")
	f.change("put put delete")
	f.handler = confighttp.New(confighttp.Config{
		Node: node{&historyMeter{Tier: f.tree, replica: lagging.tree}},
	})
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		var v confighttp.Value
		w := f.send(method, "value?", "")
		if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil || v.Version.Version != 3 {
			t.Errorf("%s = %s, want version 3", method, w.Body)
		}
		if method == http.MethodGet && (v.Value == nil || *v.Value != "data") {
			t.Errorf("GET = %s, want the written value", w.Body)
		}
	}
}
