package tiertest

import (
	"github.com/strata-coord/strata/tiers"
)

var stats = []test{
	{name: "Stat", run: func(e *env) {
		p := e.path("a")
		created := e.do(create(p, []byte("123"), tiers.Persistent))
		s := e.stat(p)
		if s != created.Results[0].Stat {
			e.Errorf("create returned %+v, but a read returned %+v", created.Results[0].Stat, s)
		}
		if s.Version != 0 || s.Aversion != 0 || s.DataLength != 3 || s.NumChildren != 0 ||
			s.EphemeralOwner != 0 || s.Ctime == 0 || s.Mtime != s.Ctime {
			e.Errorf("stat after create = %+v, want zero versions, DataLength 3 and equal nonzero times",
				s)
		}
		wrote := e.do(set(p, "1234", anyVersion))
		v := e.stat(p)
		if v != wrote.Results[0].Stat {
			e.Errorf("setData returned %+v, but a read returned %+v", wrote.Results[0].Stat, v)
		}
		if v.Version <= s.Version || v.DataLength != 4 || v.Ctime != s.Ctime || v.Mtime < s.Mtime ||
			v.Czxid != s.Czxid {
			e.Errorf("wrong stat after setData: %+v, was %+v", v, s)
		}
		e.do(create(p+"/c", nil, tiers.Persistent))
		c := e.stat(p)
		if c.NumChildren != 1 || c.Version != v.Version || c.Mzxid != v.Mzxid ||
			c.Mtime != v.Mtime || c.Cversion <= v.Cversion {
			e.Errorf("wrong stat after creating a child: %+v, was %+v", c, v)
		}
		e.do(remove(p+"/c", anyVersion))
		d := e.stat(p)
		if d.NumChildren != 0 || d.Version != v.Version || d.Cversion <= c.Cversion {
			e.Errorf("wrong stat after deleting the child: %+v, was %+v", d, c)
		}
		e.do(remove(p, anyVersion))
		e.do(create(p, nil, tiers.Persistent))
		if n := e.stat(p); n.DataLength != 0 || (e.contract.ReplicatedZxids && n.Version != 0) {
			e.Errorf("wrong stat after recreating the znode: %+v", n)
		}
	}},
	{name: "StatZxids", run: func(e *env) {
		if !e.contract.ReplicatedZxids {
			return
		}
		p := e.path("a")
		z := e.do(create(p, nil, tiers.Persistent)).Zxid
		want := e.stat(p)
		if want.Czxid != z || want.Mzxid != z || want.Pzxid != z || want.Cversion != 0 {
			e.Errorf("wrong stat after the create at zxid %v: %+v", z, want)
		}
		step := func(operation string, change func(s *tiers.Stat, z tiers.Zxid), op tiers.Op) {
			e.Helper()
			r := e.do(op)
			if r.Zxid <= z {
				e.Errorf("%s: zxid %v does not follow %v", operation, r.Zxid, z)
			}
			z = r.Zxid
			got := e.stat(p)
			change(&want, z)
			want.Mtime = got.Mtime // Mtime comes from the leader's clock
			if got != want {
				e.Errorf("after %s: %+v, want %+v", operation, got, want)
			}
		}
		step("setData", func(s *tiers.Stat, z tiers.Zxid) {
			s.Mzxid, s.Version, s.DataLength = z, 1, 1
		}, set(p, "x", anyVersion))
		step("writing the same data",
			func(s *tiers.Stat, z tiers.Zxid) { s.Mzxid, s.Version = z, 2 }, set(p, "x", anyVersion))
		step("creating a child", func(s *tiers.Stat, z tiers.Zxid) {
			s.Pzxid, s.Cversion, s.NumChildren = z, 1, 1
		}, create(p+"/c", nil, tiers.Persistent))
		step("writing the child's data",
			func(*tiers.Stat, tiers.Zxid) {}, set(p+"/c", "x", anyVersion))
		step("creating a grandchild", func(*tiers.Stat, tiers.Zxid) {},
			create(p+"/c/d", nil, tiers.Persistent))
		step("deleting the grandchild",
			func(*tiers.Stat, tiers.Zxid) {}, remove(p+"/c/d", anyVersion))
		step("deleting the child",
			func(s *tiers.Stat, z tiers.Zxid) {
				s.Pzxid, s.Cversion, s.NumChildren = z, 2, 0
			}, remove(p+"/c", anyVersion))
		if e.contract.ACLs {
			step("setACL", func(s *tiers.Stat, _ tiers.Zxid) { s.Aversion = 1 },
				setACL(p, tiers.OpenACL, anyVersion))
		}
	}},
	{name: "ZxidsIncrease", run: func(e *env) {
		p := e.path("a")
		e.do(create(p, nil, tiers.Persistent))
		var last, written tiers.Zxid
		for range 20 {
			r := e.do(set(p, "x", anyVersion))
			v := e.mustRead(tiers.Query{Path: p, Want: tiers.WantData})
			if r.Zxid < last || v.Zxid < last || v.Zxid < r.Zxid {
				e.Fatalf("zxids are out of order: write at %v, read at %v, previous %v",
					r.Zxid, v.Zxid, last)
			}
			if e.contract.ReplicatedZxids && (r.Zxid == last || v.Stat.Mzxid != r.Zxid) {
				e.Fatalf("a write at zxid %v after zxid %v has the wrong stat %+v",
					r.Zxid, last, v.Stat)
			}
			if e.contract.ReplicatedZxids && v.Stat.Mzxid > v.Zxid {
				e.Fatalf("a read at zxid %v shows a write at zxid %v", v.Zxid, v.Stat.Mzxid)
			}
			if v.Stat.Mzxid <= written { // clients use Mzxid to order versions of the data
				e.Fatalf("a write at zxid %v does not follow the previous write at %v",
					v.Stat.Mzxid, written)
			}
			last, written = v.Zxid, v.Stat.Mzxid
		}
	}},
}
