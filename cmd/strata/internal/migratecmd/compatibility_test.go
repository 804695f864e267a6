package migratecmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

func TestUnsupportedSettingsBlockUnlessAccepted(t *testing.T) {
	const tls = "secureClientPort=2281\nssl.keyStore.location=k.p12\n"
	for _, c := range []struct {
		lines  string
		scheme zkdata.Scheme
		name   string // of the problem, if any
		fatal  bool
	}{
		{lines: "initLimit=5", scheme: zkdata.Scheme{Name: "digest", HashSize: 20}},
		{scheme: zkdata.Scheme{Name: "digest"}},
		{lines: "mystery=1", name: "mystery"},
		{lines: "weight.1=2", name: "weight.1", fatal: true},
		{scheme: zkdata.Scheme{Name: "digest", HashSize: 32}, name: "scheme:digest"},
		{lines: "DigestAuthenticationProvider.digestAlg=SHA3-256",
			scheme: zkdata.Scheme{Name: "digest", HashSize: 32}},
		{scheme: zkdata.Scheme{Name: "sasl"}, name: "scheme:sasl"},
		{scheme: zkdata.Scheme{Name: "ldap"}, name: "scheme:ldap"},
		{lines: tls + "ssl.clientAuth=none", scheme: zkdata.Scheme{Name: "x509"}, name: "scheme:x509"},
		{lines: tls + "ssl.trustStore.location=t.jks", scheme: zkdata.Scheme{Name: "x509"}},
	} {
		h := &host{site: &site{config: filepath.Join(t.TempDir(), "zoo.cfg")},
			member: new(settings.Member)}
		check(t, os.WriteFile(h.config, []byte("dataDir=/data\n"+c.lines), 0o600))
		flags := pflag.NewFlagSet("run", pflag.ContinueOnError)
		h.member.Register(flags)
		check(t, flags.Set("config", h.config))
		_, err := h.member.Read(flags)
		check(t, err)
		h.zoo, err = settings.ReadZooKeeper(h.config)
		check(t, err)
		problems := func(accepted ...string) string {
			var r cutover.Report
			h.member.Accepted = accepted
			h.checkSettings(&r)
			if c.scheme.Name != "" {
				h.checkSchemes(&r, []zkdata.Scheme{c.scheme})
			}
			return strings.Join(r.Problems, "\n")
		}
		if got := problems("other"); !strings.Contains(got, c.name) || (got == "") != (c.name == "") {
			t.Errorf("%+v: problems = %q, want %q", c, got, c.name)
		}
		if got := problems(c.name); (got != "") != c.fatal {
			t.Errorf("%+v: problems after accepting it = %q, want some only if it is fatal",
				c, got)
		}
	}
}

func TestImportedPathsWithControlCharactersAreServed(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "data")
	check(t, execute(t, NewImport(),
		"--from", fixture(t, "3.8.0-boundaries"), "--data-dir", dir, "--name", "one"))
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	check(t, err)
	defer node.Close()
	check(t, node.Ready(ctx))
	v, err := node.Tier().Read(ctx, tiers.Query{Path: "/a\x1f", Want: tiers.WantChildren})
	if err != nil || !slices.Equal(v.Children, []string{"b\x7f"}) {
		t.Errorf("children = %q, %v; want one", v.Children, err)
	}
	for _, op := range []tiers.Op{
		{Kind: tiers.OpDelete, Path: "/a\x1f/b\x7f", Version: -1},
		{Kind: tiers.OpDelete, Path: "/a\x1f", Version: -1},
		{Kind: tiers.OpCreate, Path: "/full/more", ACL: tiers.OpenACL},
	} {
		if _, err := tiers.Do(ctx, node.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Errorf("%v %q: %v", op.Kind, op.Path, err)
		}
	}
}
