package tiertest

import (
	"bytes"

	"github.com/strata-coord/strata/tiers"
)

var basics = []test{
	{name: "CreateGetSetDelete", run: func(e *env) {
		p := e.path("a")
		if e.exists(p) {
			e.Fatal("a fresh cluster is not empty")
		}
		r := e.do(create(p, []byte("1"), tiers.Persistent))
		if r.Results[0].Path != p || r.Results[0].Stat.DataLength != 1 || r.Results[0].Err != nil {
			e.Errorf("create result = %+v, want the path and DataLength 1", r.Results[0])
		}
		if got := e.data(p); got != "1" {
			e.Errorf("read %q, want 1", got)
		}
		r = e.do(set(p, "23", anyVersion))
		if r.Results[0].Stat.DataLength != 2 {
			e.Errorf("setData result = %+v, want DataLength 2", r.Results[0])
		}
		if got := e.data(p); got != "23" {
			e.Errorf("read %q, want 23", got)
		}
		e.do(remove(p, anyVersion))
		if e.exists(p) {
			e.Error("the znode still exists after its deletion")
		}
		e.do(create(p, []byte("4"), tiers.Persistent))
		if got := e.data(p); got != "4" {
			e.Errorf("the recreated znode has data %q, want 4", got)
		}
	}},
	{name: "NullIsNotEmpty", run: func(e *env) {
		for name, data := range map[string][]byte{"null": nil, "empty": {}, "zero": {0},
			"binary": {0, 0xff, 0x80, '\n'}} {
			p := e.path(name)
			e.do(create(p, data, tiers.Persistent))
			check := func(how string) {
				v := e.mustRead(tiers.Query{Path: p, Want: tiers.WantData})
				if !bytes.Equal(v.Data, data) || (v.Data == nil) != (data == nil) ||
					int(v.Stat.DataLength) != len(data) {
					e.Errorf("%s data (%s) = %#v with length %d, want %#v",
						name, how, v.Data, v.Stat.DataLength, data)
				}
			}
			check("created")
			e.do(set(p, "other", anyVersion))
			e.do(tiers.Op{Kind: tiers.OpSetData, Path: p, Data: data, Version: anyVersion})
			check("set")
		}
	}},
	{name: "Children", run: func(e *env) {
		p := e.path("p")
		e.do(create(p, nil, tiers.Persistent))
		e.children(p)
		for _, name := range []string{"c", "a", "b", "B", "ab"} {
			e.do(create(p+"/"+name, nil, tiers.Persistent))
		}
		e.do(create(p+"/a/below", nil, tiers.Persistent))
		e.children(p, "B", "a", "ab", "b", "c")
		e.do(remove(p+"/b", anyVersion))
		e.children(p, "B", "a", "ab", "c")
		e.children(p+"/a", "below")
		if n := e.stat(p).NumChildren; n != 4 {
			e.Errorf("NumChildren = %d, want 4", n)
		}
	}},
	{name: "ReadReturnsOnlyRequestedFields", run: func(e *env) {
		p := e.path("a")
		e.do(create(p, []byte("data"), tiers.Persistent))
		e.do(create(p+"/c", nil, tiers.Persistent))
		for _, want := range []tiers.Want{tiers.WantStat, tiers.WantData, tiers.WantChildren,
			tiers.WantACL} {
			v := e.mustRead(tiers.Query{Path: p, Want: want})
			if (v.Data != nil) != (want == tiers.WantData) ||
				(v.Children != nil) != (want == tiers.WantChildren) ||
				(v.ACL != nil) != (want == tiers.WantACL) {
				e.Errorf("read with Want %d = %+v, want only the requested field", want, v)
			}
			if v.Stat.DataLength != 4 || v.Stat.NumChildren != 1 {
				e.Errorf("read with Want %d returned the wrong stat %+v", want, v.Stat)
			}
			if v.Armed {
				e.Errorf("read with Want %d set a watch that was not requested", want)
			}
		}
		if v := e.mustRead(tiers.Query{Path: p, Want: tiers.WantACL}); len(v.ACL) != 1 ||
			v.ACL[0] != tiers.OpenACL[0] {
			e.Errorf("read returned the wrong ACL %v", v.ACL)
		}
		for _, path := range []string{p, e.path("none"), "/none/at/all"} {
			if _, err := e.read(tiers.Query{Path: path, Want: tiers.WantNothing}); err != nil {
				e.Errorf("WantNothing read of %s: %v", path, err)
			}
			if err := tiers.Sync(e.ctx, e.tier, path); err != nil {
				e.Errorf("sync %s: %v", path, err)
			}
		}
	}},
	{name: "ReadResultsAreNotModifiedLater", run: func(e *env) {
		p := e.path("a")
		data := []byte("1234")
		e.do(create(p, data, tiers.Persistent))
		v := e.mustRead(tiers.Query{Path: p, Want: tiers.WantData})
		e.do(set(p, "5678", anyVersion))
		if string(v.Data) != "1234" {
			e.Errorf("a later write changed the data of an earlier read result to %q", v.Data)
		}
		old := e.mustRead(tiers.Query{Path: e.base, Want: tiers.WantChildren}).Children
		e.do(create(e.path("b"), nil, tiers.Persistent))
		if len(old) != 1 || old[0] != "a" {
			e.Errorf("a later write changed the children of an earlier read result to %q", old)
		}
	}},
}
