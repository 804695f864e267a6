package stage_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

func TestAudienceSelectsHostsByPercentageNameAndLabel(t *testing.T) {
	t.Parallel()
	all, tenth := 10_000, 0
	for i := range all {
		h := stage.Host{Name: fmt.Sprint("web-", i),
			Labels: map[string]string{"zone": fmt.Sprint(i % 4)}}
		point := stage.Point("sale", h.Name)
		a := stage.Audience{Below: 0.1}
		if a.Has("sale", h) != (point < 0.1) {
			t.Fatalf("Has(%s) disagrees with the host's point %v and the threshold 0.1",
				h.Name, point)
		}
		if point < 0.1 {
			tenth++
		}
		wide := a.With(stage.Audience{Hosts: []string{"web-7"}, Labels: []string{"zone=1"}})
		if wide.Has("sale", h) != (point < 0.1 || i == 7 || i%4 == 1) {
			t.Errorf("Has(%s) is wrong for the audience %+v", h.Name, wide)
		}
	}
	if tenth < 900 || tenth > 1100 {
		t.Errorf("%d of %d hosts are below 0.1, want about a tenth", tenth, all)
	}
}

func TestFindReturnsReleaseThatChangesPath(t *testing.T) {
	t.Parallel()
	p := stage.Plan{Releases: []stage.Release{
		{Name: "old", State: stage.Done, Changes: []stage.Change{{Path: "/config/a"},
			{Path: "/config/é<b"}}},
		{Name: "now", Changes: []stage.Change{{Path: "/config/x"}, {Path: "/config/a"}}},
		{Name: "gone", State: stage.Back, Changes: []stage.Change{{Path: "/config/a"},
			{Path: "/config/x"}}},
	}}
	data, err := p.Data()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"/config/a": "now 1", "/config/é<b": "old 1",
		"/config/x": "now 0", "/config": ""} {
		got := ""
		if r, change := stage.Find(data, path); r != nil {
			got = fmt.Sprint(r.Name, " ", change)
		}
		if got != want {
			t.Errorf("Find(%s) = %q, want %q", path, got, want)
		}
	}
	if r, _ := stage.Find([]byte(`{"releases": 7, "/config/a"`), "/config/a"); r != nil {
		t.Errorf("Find in a malformed plan = %+v, want nil", r)
	}
}

func FuzzReport(f *testing.F) {
	for _, name := range []string{"web-1", "a,b", "ü/%2C", "web-1,new"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, host string) {
		stage.ParseReport(host)
		if host == "" || strings.Trim(host, ".") == "" {
			return
		}
		for _, m := range []stage.Mark{stage.Uses, stage.DoesBad} {
			path := stage.ReportPath("sale", host, m)
			name := path[strings.LastIndex(path, "/")+1:]
			if got, mark, ok := stage.ParseReport(name); got != host || mark != m || !ok ||
				!tiers.ValidPath(path) {
				t.Errorf("host %q and mark %q have the path %s, which parses as %q and %q",
					host, m, path, got, mark)
			}
		}
	})
}
