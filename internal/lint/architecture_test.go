//go:build integration || long

package lint

import (
	"os"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/strata-coord/strata"

// A layer is a group of packages that may import each other and the layers in uses. A package
// belongs to the layer with the longest matching pattern; see function in for the syntax.
type layer struct {
	name           string
	packages, uses []string
}

// layers applies to production code. ARCHITECTURE.md describes the same layers.
var layers = []layer{
	{name: "interfaces", packages: []string{"tiers!", "traffic!", "internal/ctxerr", "internal/delayed"}},
	{
		name:     "shared",
		packages: []string{"internal"},
		uses:     []string{"interfaces"},
	},
	{
		name: "traffic",
		packages: []string{
			"traffic", "internal/traffic",
			"internal/zkhost", // passes a node's rate limits to the ZooKeeper listener
		},
		uses: []string{"interfaces", "shared"},
	},
	{
		name:     "tiers",
		packages: []string{"tiers", "internal/store", "internal/agent"},
		uses:     []string{"interfaces", "shared"},
	},
	{
		name: "recipes",
		packages: []string{
			".!", "session", "coord", "internal/recipe",
			"internal/stopdrain", // shared with the binary
		},
		uses: []string{"interfaces", "shared", "traffic"},
	},
	{
		name:     "protocols",
		packages: []string{"zkcompat"},
		uses:     []string{"interfaces", "shared", "traffic"},
	},
	{
		name: "nodes",
		packages: []string{
			"coord!", "coord/internal", "internal/datadir", "agent", "internal/agent/agentconn",
		},
		uses: []string{"interfaces", "shared", "traffic", "tiers", "recipes"},
	},
	{
		name:     "server",
		packages: []string{"server", "internal/admin"},
		uses:     []string{"interfaces", "shared", "traffic", "recipes", "protocols", "nodes"},
	},
	{
		name:     "binary",
		packages: []string{"cmd", "internal/filesync"},
		uses: []string{
			"interfaces", "shared", "traffic", "recipes", "protocols", "nodes", "server",
		},
	},
	{
		name: "tests",
		packages: []string{
			"coord/coordtest", "tiers/tiertest", "internal/lint", "internal/testkit", "bench", "e2e", "examples",
		},
		uses: []string{
			"interfaces", "shared", "traffic", "tiers", "recipes", "protocols", "nodes", "server",
		},
	},
}

// walls limit the importers of internal packages that several public folders share, and that Go's
// rule for internal directories therefore leaves open to the whole module. Unlike layers, they also
// apply to tests.
var walls = []struct{ packages, except, importers []string }{
	{
		packages:  []string{"internal/store"},
		importers: []string{"internal/store", "tiers", "internal/agent", "internal/testkit/history"},
		except:    []string{"internal/store/crdt"}, // the searches decode its records
	},
	{
		packages:  []string{"internal/agent/protocol"},
		importers: []string{"internal/agent/protocol", "internal/agent/agentclient", "internal/agent/agentserver"},
	},
	{
		packages:  []string{"internal/recipe"},
		importers: []string{"internal/recipe", "coord"},
		except: []string{"internal/recipe/large", "internal/recipe/confighttp", "internal/recipe/throttle",
			"internal/recipe/servicejson"},
	},
	{
		packages:  []string{"internal/admin/httpapi"},
		importers: []string{"internal/admin", "server"},
	},
	{
		packages:  []string{"internal/datadir"},
		importers: []string{"internal/datadir", "coord!", "coord/internal"},
		except:    []string{"internal/datadir/transfer"},
	},
	{
		packages:  []string{"internal/traffic/batch"},
		importers: []string{"internal/traffic", "traffic"},
	},
}

// programs are the directories that contain executables and their tests instead of library code.
var programs = []string{
	"cmd", "examples", "e2e", "bench", "internal/testkit/replay", "internal/testkit/longtest/slowtests",
}

// libraries are the packages that an application links without a server.
var libraries = []string{
	"agent", "session", "coord", "zkcompat", "tiers", "internal/agent", "internal/recipe",
	"internal/store",
}

// forbiddenDependencies lists the packages that must not be linked, directly or indirectly.
var forbiddenDependencies = []struct {
	from, except, to []string
	reason           string
}{
	{
		from: libraries,
		except: []string{
			"coord!", "coord/internal", "coord/coordtest", "tiers/strong", "tiers/eventual",
		},
		to:     []string{"github.com/hashicorp/raft", "github.com/hashicorp/memberlist"},
		reason: "only members run Raft and gossip",
	},
	{
		from: libraries,
		except: []string{
			"coord!", "coord/coordtest", "internal/recipe/confighttp", "coord/config/rollout",
			"coord/config/rules", "internal/recipe/validation",
		},
		to:     []string{"cel.dev/cel-go", "github.com/santhosh-tekuri/jsonschema"},
		reason: "clients do not evaluate validation rules",
	},
	{
		from: libraries,
		except: []string{
			"coord/config/configprom", "coord/discovery/discoverygrpc",
			"coord/discovery/discoveryprom", "coord/lock/fence/fencegrpc", "coord/shard/shardgrpc",
		},
		to:     []string{"google.golang.org/grpc", "github.com/prometheus", "go.opentelemetry.io"},
		reason: "applications opt in to integrations by importing an adapter",
	},
	{
		from: []string{
			"agent", "coord", "internal", "server", "session", "tiers", "traffic", "zkcompat",
		},
		except: []string{"zkcompat/kerberos"},
		to:     []string{"github.com/oiweiwei/gokrb5.fork"},
		reason: "applications opt in to Kerberos by importing zkcompat/kerberos",
	},
	{
		from:   []string{"tiers!", "traffic!", "coord/lock/fence!", "internal/store/crdt"},
		to:     []string{"github.com", "golang.org", "google.golang.org"},
		reason: "the package needs only the standard library",
	},
}

// TestArchitecture checks every source file against the layers and the rules for library code.
func TestArchitecture(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(files, func(f *source) bool { return f.dir == "tiers/readonly" }) {
		t.Fatalf("found %d source files, but none in tiers/readonly", len(files))
	}
	for _, f := range files {
		for _, violation := range check(f) {
			t.Error(violation)
		}
	}
}

func TestForbiddenDependenciesAreNotLinked(t *testing.T) {
	listing := runGo(t, ".", "list", "-f", `{{.ImportPath}} {{join .Deps " "}}`, "./...")
	listing = strings.ReplaceAll(listing, module+"/", "")
	for _, rule := range forbiddenDependencies {
		checked := 0
		for line := range strings.Lines(listing) {
			fields := strings.Fields(line)
			pkg, deps := fields[0], fields[1:]
			if !in(pkg, rule.from...) || in(pkg, rule.except...) {
				continue
			}
			checked++
			if i := slices.IndexFunc(deps, func(d string) bool { return in(d, rule.to...) }); i >= 0 {
				t.Errorf("%s links %s, but %s", pkg, deps[i], rule.reason)
			}
		}
		if checked == 0 {
			t.Errorf("no package matches %v", rule.from)
		}
	}
}

func TestArchitectureViolationsAreDetected(t *testing.T) {
	imports := func(path string) string {
		return `package p; import _ "` + strings.Replace(path, "strata/", module+"/", 1) + `"`
	}
	calls := func(call string) string {
		return `package p; import ("log"; "os"; exit "os"; "time"); func f() { ` + call + " }"
	}
	for _, tc := range []struct {
		file, text string
		want       string // part of a violation, or empty if the file is valid
	}{
		{"tiers/x.go", imports("strata/internal/store/watch"), "layer interfaces must not"},
		{"coord/x.go", imports("strata/internal/store/tree"), "may import it"},
		{"coord/x_test.go", imports("strata/internal/store/tree"), "may import it"},
		{"agent/x.go", imports("strata/internal/agent/protocol"), "may import it"},
		{"server/x.go", imports("strata/internal/recipe/steps"), "may import it"},
		{"server/x.go", imports("strata/internal/recipe/confighttp"), ""},
		{"tiers/strong/x.go", imports("strata/internal/store/tree"), ""},
		{"tiers/strong/x.go", imports("strata/internal/testkit/simnet"), "import layer tests"},
		{"tiers/strong/x_test.go", imports("strata/internal/testkit/simnet"), ""},
		{"internal/new/x.go", imports("strata/coord"), "layer shared must not"},
		{"internal/api/x.go", imports("strata/internal/traffic/gate"), "layer shared must not"},
		{"coord/x.go", imports("strata/tiers/strong"), ""},
		{"coord/x.go", imports("strata/zkcompat"), "import layer protocols"},
		{"coord/lock/x.go", imports("strata/coord"), "import layer nodes"},
		{"coord/lock/x.go", imports("strata/internal/recipe/steps"), ""},
		{"coord/lock/x.go", imports("strata/coord/internal/sessions"), "import layer nodes"},
		{"zkcompat/x.go", imports("strata/tiers/strong"), "import layer tiers"},
		{"server/x.go", imports("strata/internal/filesync"), "import layer binary"},
		{"server/x.go", imports("strata/cmd/strata/internal/cli"), "must not import programs"},
		{"extra/x.go", "package extra", "belongs to no layer"},
		{"root_test.go", imports("strata/tiers"), ""},

		{"tiers/readonly/x_test.go", imports("strata/tiers/strong"), "never import each other"},
		{"examples/embed/x_test.go", imports("strata/internal/peernet"), "only public packages"},
		{"zkcompat/x_test.go", imports("strata/e2e/sites"), "must not import programs"},
		{"coord/x.go", imports("github.com/vmihailenco/msgpack/v5"), "use internal/wire"},
		{"internal/store/crdt/x.go", imports("net/netip"), "must be deterministic"},
		{"internal/store/crdt/x.go", calls("time.Now()"), "must be deterministic"},

		{"tiers/x.go", calls(`panic("no")`), "calls panic"},
		{"coord/x.go", calls("exit.Exit(1)"), "calls os.Exit"},
		{"internal/peernet/x.go", calls(`log.Fatalf("no")`), "calls log.Fatalf"},
		{"coord/x_test.go", calls("os.Exit(1)"), ""},
		{"cmd/strata/x.go", calls("os.Exit(1)"), ""},
		{"coord/x/x_test.go", "package types_test", "does not describe"},
	} {
		f, err := parse(tc.file, []byte(tc.text))
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(check(f), "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("check(%s: %s) = %q, want %q", tc.file, tc.text, got, tc.want)
		}
	}
}
