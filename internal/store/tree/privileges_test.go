package tree

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

func TestPrivilegedRequestsRequireSuperUser(t *testing.T) {
	super := identity("super", "")
	callers := map[string]struct {
		identities []tiers.Identity
		isSuper    bool
	}{
		"no identity":                 {},
		"an empty list":               {identities: []tiers.Identity{}},
		"the zero identity":           {identities: []tiers.Identity{{}}},
		"anyone":                      {identities: []tiers.Identity{tiers.Anyone}},
		"an address":                  {identities: []tiers.Identity{identity("ip", "127.0.0.1")}},
		"an empty tag":                {identities: []tiers.Identity{tiers.Tag("")}},
		"a tag named super":           {identities: []tiers.Identity{tiers.Tag("super")}},
		"a digest named super":        {identities: []tiers.Identity{identity("digest", "super:hash")}},
		"a SASL user named super":     {identities: []tiers.Identity{identity("sasl", "super")}},
		"a certificate named super":   {identities: []tiers.Identity{identity("x509", "super")}},
		"the super scheme with an ID": {identities: []tiers.Identity{identity("super", "x")}},
		"the owner of the znode":      {identities: []tiers.Identity{alice}},
		"several identities":          {identities: []tiers.Identity{tiers.Anyone, alice, bob}},
		"a super user":                {[]tiers.Identity{super}, true},
		"a super user among others":   {[]tiers.Identity{alice, super, tiers.Tag("x")}, true},
	}
	const limits, quota = controlDir + "limits", quotaRoot + "/locked"
	raise := func(path string) tiers.Op {
		return tiers.Op{Kind: OpRaiseCounter, Path: path, Version: 900}
	}
	ephemeralRule := put(rulepath.Of("/open"), "")
	ephemeralRule.Mode = tiers.Ephemeral
	for name, test := range map[string]struct {
		from Level // a replay applies the entries of lower levels without this check
		ops  []tiers.Op
	}{
		"raise an open counter":       {Level5, []tiers.Op{raise("/open")}},
		"raise an own counter":        {Level5, []tiers.Op{raise("/private")}},
		"raise a new znode's counter": {Level5, []tiers.Op{put("/new", ""), raise("/new")}},
		"create a rate limit":         {Level2, []tiers.Op{put(limits+"/new", "")}},
		"change a rate limit":         {Level2, []tiers.Op{overwrite(limits, "x")}},
		"delete a rate limit":         {Level2, []tiers.Op{deleteAny(limits)}},
		"change one after another op": {Level2, []tiers.Op{overwrite("/open", "x"), overwrite(limits, "x")}},
		"create an unknown record":    {Level2, []tiers.Op{put(controlDir+"unknown", "")}},
		"change the control root":     {Level2, []tiers.Op{overwrite(tiers.OwnPath, "x")}},
		"protect the control root":    {Level2, []tiers.Op{replaceACL(tiers.OwnPath, grantTo(tiers.PermAll, bob))}},
		"delete a control directory":  {Level2, []tiers.Op{deleteAny(rulepath.Root)}},
		"create an ephemeral rule":    {Level2, []tiers.Op{ephemeralRule}},
		"limit a read-only znode":     {Level3, []tiers.Op{put(quota, ""), put(quota+limitsName, "count=1,bytes=-1")}},
		"change a read-only znode":    {ops: []tiers.Op{overwrite("/locked", "x")}},
		"unlock a read-only znode":    {ops: []tiers.Op{replaceACL("/locked", tiers.OpenACL)}},
	} {
		for level := test.from; level <= NewestLevel; level++ {
			for who, caller := range callers {
				d := newDriver(t)
				d.must(7, openSessionOp, put("/open", ""), putPrivate("/private", ""), put("/locked", ""),
					replaceACL("/locked", grantTo(tiers.PermRead, tiers.Anyone)),
					put(tiers.OwnPath, ""), put(rulepath.Root, ""), put(limits, ""))
				d.Raise(level)
				before, txn := d.Zxid(), &tiers.Txn{Session: 7, Caller: caller.identities, Ops: test.ops}
				RecordSender(txn)
				_, err := d.Apply(1, testOrigin, d.n+1, txn)
				want := tiers.ErrNoAuth
				if caller.isSuper {
					want = nil
				}
				if !errors.Is(err, want) {
					t.Errorf("level %d: %s as %s = %v, want %v", level, name, who, err, want)
				}
				if committed := d.Zxid() != before; committed != caller.isSuper {
					t.Errorf("level %d: %s as %s: committed = %v, want %v",
						level, name, who, committed, caller.isSuper)
				}
			}
		}
	}
	for who, caller := range callers {
		if got := New().MayConfigure(caller.identities); got != caller.isSuper {
			t.Errorf("MayConfigure as %s = %v, want %v", who, got, caller.isSuper)
		}
	}
}

func TestRaiseCounterRejectsMissingAndEphemeralZnodes(t *testing.T) {
	for path, want := range map[string]error{"/missing": tiers.ErrNoNode, "/lock": tiers.ErrEphemeral} {
		raise := tiers.Op{Kind: OpRaiseCounter, Path: path, Version: 900}
		err := newLockHolder(t, Level5).submitAs([]tiers.Identity{identity("super", "")}, raise)
		if !errors.Is(err, want) {
			t.Errorf("raise the counter of %s = %v, want %v", path, err, want)
		}
	}
}
