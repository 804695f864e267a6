package zkcompat

import (
	"errors"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// A watch on /e/a could not be restored. An offline agent may since have loaded that znode from its
// relay, but the rest of its cache stays readable.
func TestUnrestoredEventualWatchClosesConnectionBeforeItsChangeIsShown(t *testing.T) {
	for name, tc := range map[string]struct {
		op              jute.Opcode
		path            string
		children        []string
		err             error
		offline, closes bool
	}{
		"other tree":               {jute.OpGetData, "/a", nil, nil, false, false},
		"cached other tree":        {jute.OpGetData, "/a", nil, nil, true, false},
		"same tree":                {jute.OpGetData, "/e/b", nil, nil, false, true},
		"missing at a member":      {jute.OpGetData, "/e/a", nil, tiers.ErrNoNode, false, true},
		"cached znode":             {jute.OpGetData, "/e/a", nil, nil, true, true},
		"missing in the cache":     {jute.OpGetData, "/e/a", nil, tiers.ErrNoNode, true, false},
		"cached listing":           {jute.OpGetChildren, "/e", []string{"b", "a"}, nil, true, true},
		"cached listing of others": {jute.OpGetChildren, "/e", []string{"b"}, nil, true, false},
		"other cached znode":       {jute.OpGetData, "/e", nil, nil, true, false},
		"other cached listing":     {jute.OpGetChildren, "/e/b", []string{"a"}, nil, true, false},
	} {
		v := view{Zxid: 5, Seq: 1, Children: tc.children, Unchecked: tc.offline}
		served := part{op: tc.op, path: tc.path, view: v, err: tc.err}
		failed := part{op: jute.OpGetData, path: "/e/a", view: v, err: tiers.ErrUnavailable}
		for form, parts := range map[string][]part{
			"single": nil, "multiRead": {served}, "partial multiRead": {failed, served},
		} {
			t.Run(name+"/"+form, func(t *testing.T) {
				o := newTestOutput(t)
				o.markUnrestored(o.request("", true), "/e/a", 5)
				o.result(1, 5)
				s := o.request(tc.path, false)
				s.op, s.err = tc.op, tc.err
				if parts != nil {
					s.op, s.subject.path, s.parts, s.err = jute.OpMultiRead, "", parts, nil
				}
				o.fill(s, func() { s.receipt.View = v })
				if !tc.closes {
					o.expect("1", "2")
				} else if o.expect("1"); !errors.Is(o.dead, errUnordered) {
					t.Errorf("the output closed with %v, want %v", o.dead, errUnordered)
				}
			})
		}
	}
}

// A lagging member has rejected a watch on /a that is complete up to zxid 5, and the agent's cache
// has reached zxid 9.
func TestUnrestoredWatchClosesConnectionBeforeCacheShowsItsChange(t *testing.T) {
	for name, tc := range map[string]struct {
		op              jute.Opcode
		path            string
		mzxid           tiers.Zxid
		err             error
		offline, closes bool
	}{
		"changed":       {jute.OpGetData, "/a", 6, nil, true, true},
		"deleted":       {jute.OpExists, "/a", 0, tiers.ErrNoNode, true, true},
		"multiRead":     {jute.OpMultiRead, "/a", 6, nil, true, true},
		"unchanged":     {jute.OpGetData, "/a", 5, nil, true, false},
		"not cached":    {jute.OpMultiRead, "/a", 0, tiers.ErrUnavailable, true, false},
		"other znode":   {jute.OpGetData, "/b", 6, nil, true, false},
		"listing":       {jute.OpGetChildren, "/", 6, nil, true, false},
		"from a member": {jute.OpGetData, "/a", 6, nil, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			o := newTestOutput(t)
			o.markUnrestored(o.request("", true), "/a", 5)
			o.result(1, 5)

			v := view{Zxid: 9, Stat: tiers.Stat{Mzxid: tc.mzxid}, Unchecked: tc.offline}
			s := o.request(tc.path, false)
			s.op, s.err = tc.op, tc.err
			if tc.op == jute.OpMultiRead {
				s.subject.path, s.err = "", nil
				s.parts = []part{{path: "/b", view: v}, {path: tc.path, view: v, err: tc.err}}
			}
			o.fill(s, func() { s.receipt.View = v })

			if !tc.closes {
				o.expect("1", "2")
			} else if o.expect("1"); !errors.Is(o.dead, errUnordered) {
				t.Errorf("the output closed with %v, want %v", o.dead, errUnordered)
			}
		})
	}
}

func TestUnrestoredWatchesAboveLimitCoverEveryZnode(t *testing.T) {
	const limit = maxEventBytes / eventOverhead
	o := newTestOutput(t)
	s := o.request("", true)
	for i := range 2 * limit {
		o.markUnrestored(s, "/e/"+strconv.Itoa(i), 5)
	}
	u := o.horizon.unrestored[o.events.treeOf("/e")]
	if len(u.paths) > limit {
		t.Errorf("stored %d paths, want at most %d", len(u.paths), limit)
	}
	if last := "/e/" + strconv.Itoa(2*limit-1); !u.shownBy(last, &view{}, nil) {
		t.Errorf("shownBy(%s) = false, want true", last)
	}
}
