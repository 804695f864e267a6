package strata_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/strata-coord/strata"

const kerberosLibrary = "github.com/oiweiwei/gokrb5.fork/v9"

// TestArchitecture enforces which packages may import which, and the rules for library code.
func TestArchitecture(t *testing.T) {
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	var folders []string
	for _, f := range files {
		if !slices.Contains(folders, f.dir) {
			folders = append(folders, f.dir)
		}
		for _, violation := range check(f) {
			t.Error(violation)
		}
	}
	// A walk that finds nothing would hold everything.
	if !slices.Contains(folders, "tiers") || !slices.Contains(folders, "tiers/readonly") {
		t.Errorf("folders found: %v", folders)
	}
}

// in tells whether dir is one of the folders or below one.
func in(dir string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(f string) bool { return dir == f || strings.HasPrefix(dir, f+"/") })
}

// rule says what the files at and below a folder may import.
type rule struct {
	folder string
	tests  bool // the rule counts for test files too
	// own are the folders of this module that may be imported, with what is below unless a ! says
	// that folder alone.
	own []string
	// foreign are the modules, or parts of them, that may be imported; nil: any.
	foreign []string
}

var (
	programs = []string{"cmd", "examples", "e2e", "bench"}
	allTiers = []string{"tiers/strong", "tiers/readonly", "tiers/eventual"}
	// recipes is what a recipe may import of this module: no member.
	recipes = []string{"session", "tiers!", "coord/internal/steps"}

	// rules lists the permitted imports. The first one that has a file's folder counts; folders
	// that are not there yet harm nothing.
	rules = []rule{
		{folder: "tiers/internal/watch", own: []string{"tiers!", "tiers/internal/paths"}, foreign: []string{}},
		{
			folder: "tiers/internal", own: []string{"tiers!", "tiers/internal", "internal/requestid", "internal/migration"},
			foreign: []string{"github.com/RoaringBitmap/roaring/v2", "github.com/google/btree"},
		},
		{
			folder: "tiers/strong/internal/storage", own: []string{"internal/logguard"},
			foreign: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "github.com/hashicorp/raft-boltdb/v2", "go.etcd.io/bbolt",
				"github.com/hashicorp/go-hclog",
			},
		},
		{
			folder: "tiers/strong/internal/disk", own: []string{"tiers/strong/internal/storage"},
			foreign: []string{"github.com/hashicorp/raft"},
		},
		{folder: "tiers/strong/internal/order", own: []string{"tiers!", "tiers/internal/tree"}, foreign: []string{}},
		{
			folder: "tiers/strong/internal/transport", own: []string{"internal/peernet"},
			foreign: []string{"github.com/hashicorp/raft", "github.com/hashicorp/go-hclog"},
		},
		{
			folder: "tiers/strong", own: []string{"tiers!", "tiers/internal", "tiers/strong", "internal/peernet", "internal/wire", "internal/freespace", "internal/sleepclock", "internal/requestid", "internal/migration"},
			foreign: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/go-hclog", "golang.org/x/sync",
			},
		},
		{folder: "tiers/readonly", own: []string{"tiers!", "tiers/internal", "tiers/readonly"}, foreign: []string{}},
		{folder: "tiers/eventual/crdt", tests: true, own: []string{"tiers!", "tiers/eventual/crdt"}, foreign: []string{}},
		{
			folder: "tiers/eventual", own: []string{"tiers!", "tiers/internal", "tiers/eventual", "internal/peernet", "internal/wire", "internal/freespace", "internal/sleepclock"},
			foreign: []string{"github.com/hashicorp/memberlist", "golang.org/x/sync"},
		},
		{
			folder: "tiers/mirror/disk", own: []string{"tiers!", "internal/sleepclock",
				"internal/wire", "internal/manifest", "internal/freespace"},
			foreign: []string{"github.com/gofrs/flock"},
		},
		{
			folder: "tiers/mirror", own: []string{"tiers!", "tiers/internal", "tiers/mirror/disk",
				"internal/sleepclock", "internal/wire"},
			foreign: []string{},
		},
		{folder: "tiers/remote/internal/protocol", own: []string{"tiers!", "internal/wire"}, foreign: []string{}},
		{
			folder: "tiers/remote/internal/server", foreign: []string{},
			own: []string{"tiers!", "tiers/remote/internal/protocol", "internal/requestid",
				"internal/wire", "internal/lease"},
		},
		{
			folder: "tiers/remote/internal/client", foreign: []string{},
			own: []string{"tiers!", "tiers/remote/internal/protocol", "tiers/internal/watch",
				"internal/requestid", "internal/wire", "internal/lease", "internal/retry",
				"internal/sleepclock"},
		},
		{
			folder: "tiers/remote", foreign: []string{},
			own: []string{"tiers!", "tiers/internal/watch", "tiers/remote/internal/client",
				"tiers/remote/internal/server"},
		},
		{folder: "tiers/simple", own: []string{"tiers!", "tiers/internal/watch"}, foreign: []string{}},
		{
			folder: "tiers/tiertest/history", own: []string{"tiers!"},
			foreign: []string{"github.com/anishathalye/porcupine"},
		},
		{folder: "tiers/tiertest", own: []string{"tiers!", "tiers/internal", "tiers/tiertest"}, foreign: []string{}},
		{folder: "tiers", own: []string{}, foreign: []string{}},
		{
			folder: "zkcompat/jute", tests: true, own: []string{"zkcompat/jute", "internal/jute"},
			foreign: []string{},
		},
		{folder: "internal/jute", own: []string{}, foreign: []string{}},
		{
			folder: "zkcompat/kerberos", own: []string{"zkcompat!", "internal/reload"},
			foreign: []string{kerberosLibrary},
		},
		{
			folder: "zkcompat", own: []string{"tiers!", "zkcompat", "traffic!", "traffic/tally",
				"internal/reload", "internal/certs", "internal/manifest", "internal/lifesigns",
				"internal/requestid", "internal/migration", "internal/rawsock",
				"internal/lease", "internal/sleepclock", "traffic/gate"},
			foreign: []string{},
		},
		{
			folder: "traffic/gate", own: []string{"traffic!", "internal/jute"},
			foreign: []string{"golang.org/x/time", "golang.org/x/sync"},
		},
		{
			folder: "traffic/capture", own: []string{"traffic!", "internal/jute"},
			foreign: []string{"github.com/gopacket/gopacket"},
		},
		{
			folder: "traffic/advice", own: []string{"traffic!", "traffic/internal/batch"},
			foreign: []string{"github.com/hashicorp/golang-lru/v2"},
		},
		{
			folder: "traffic/book", own: []string{"traffic!", "traffic/internal/batch"},
			foreign: []string{
				"github.com/DataDog/sketches-go", "github.com/apache/datasketches-go", "github.com/cespare/xxhash/v2",
			},
		},
		{
			folder: "traffic/slowlog", own: []string{"traffic!"},
			foreign: []string{"golang.org/x/time"},
		},
		{
			folder: "traffic/trafficprom", own: []string{"traffic/book", "traffic/advice"},
			foreign: []string{"github.com/prometheus/client_golang"},
		},
		{
			folder: "traffic/trafficotel", own: []string{"traffic!", "traffic/tally"},
			foreign: []string{"go.opentelemetry.io/otel"},
		},
		{folder: "traffic/tally", own: []string{"tiers!", "traffic!"}, foreign: []string{}},
		{folder: "traffic", own: []string{}, foreign: []string{}},
		{folder: "admin", own: []string{"admin"}, foreign: []string{"github.com/prometheus"}},
		{
			folder: "agent", own: []string{"session", "tiers!", "tiers/mirror", "tiers/remote",
				"internal/agentconn", "internal/peernet", "internal/certs", "internal/simhook",
				"traffic!", "traffic/tally"},
			foreign: []string{},
		},
		{folder: "session", own: []string{"tiers!", "internal/lease", "internal/sleepclock"}, foreign: []string{}},
		{folder: "internal/atomicfile", own: []string{}, foreign: []string{}},
		{folder: "internal/httpjson", own: []string{"tiers!"}, foreign: []string{}},
		{folder: "internal/notify", own: []string{"tiers!"}, foreign: []string{}},
		{folder: "internal/align", own: []string{}, foreign: []string{}},
		{folder: "internal/rawsock", own: []string{}, foreign: []string{}},
		{folder: "internal/retry", own: []string{}, foreign: []string{}},
		{
			folder:  "internal/agentconn",
			own:     []string{"tiers!", "tiers/mirror", "tiers/remote", "internal/peernet", "traffic/tally"},
			foreign: []string{},
		},
		{
			folder: "internal/clustertest",
			own: []string{"session", "tiers!", "tiers/tiertest/memtier", "tiers/strong!",
				"internal/peernet", "internal/simdisk", "internal/simhook", "internal/simnet"},
			foreign: []string{},
		},
		{folder: "internal/migration", own: []string{"tiers!"}, foreign: []string{}},
		{
			folder: "internal/cutover", own: []string{"tiers!", "internal/peernet"},
			foreign: []string{"golang.org/x/sys"},
		},
		{
			folder: "internal/zkdata", own: []string{"tiers!", "internal/migration", "internal/manifest"},
			foreign: []string{"github.com/klauspost/compress/snappy"},
		},
		{folder: "internal/simhook", own: []string{"tiers!"}, foreign: []string{}},
		{folder: "internal/polltest", own: []string{}, foreign: []string{}},
		{folder: "internal/wrappertest", own: []string{"tiers!"}, foreign: []string{}},
		{folder: "internal/requestid", own: []string{"tiers!"}, foreign: []string{}},
		{
			folder: "internal/httpapi",
			own: []string{"admin!", "coord", "tiers!", "traffic", "zkcompat", "internal/bytesize",
				"internal/certs", "internal/httpjson", "internal/strongops"},
			foreign: []string{"github.com/prometheus/client_golang"},
		},
		{folder: "internal/strongops", own: []string{"tiers!", "traffic!"}, foreign: []string{}},
		{folder: "internal/routespec", own: []string{"admin!", "coord!"}, foreign: []string{}},
		{folder: "internal/authfile", own: []string{"internal/yamlnode", "zkcompat/reload"}},
		{folder: "internal", own: []string{"internal"}},
		{
			folder: "coord/lock/fence/fencegrpc", own: []string{"coord/lock/fence!"},
			foreign: []string{"google.golang.org/grpc", "google.golang.org/genproto/googleapis/rpc"},
		},
		{folder: "coord/lock/fence", own: []string{}, foreign: []string{}},
		{folder: "coord/lock", own: append([]string{"coord/internal/sharding"}, recipes...), foreign: []string{}},
		{folder: "coord/internal/sharding", own: recipes, foreign: []string{}},
		{
			folder:  "coord/shard/shardgrpc",
			own:     []string{"coord/shard!", "coord/lock/fence", "coord/internal/sharding"},
			foreign: []string{"google.golang.org/grpc"},
		},
		{
			folder:  "coord/shard",
			own:     append([]string{"coord/internal/sharding", "coord/lock!", "coord/lock/fence!"}, recipes...),
			foreign: []string{},
		},
		{
			folder: "coord/discovery/discoverygrpc", own: []string{"tiers!", "coord/discovery!"},
			foreign: []string{"google.golang.org/grpc"},
		},
		{folder: "coord/discovery/discoveryhttp",
			own:     append([]string{"coord/discovery!", "internal/sleepclock"}, recipes...),
			foreign: []string{"github.com/gofrs/flock"}},
		{
			folder:  "coord/discovery/catalog",
			own:     []string{"tiers!", "coord/discovery!", "coord/internal/steps"},
			foreign: []string{},
		},
		{
			folder:  "coord/discovery/discoverydns",
			own:     []string{"tiers!", "coord/discovery!", "coord/discovery/catalog"},
			foreign: []string{"github.com/miekg/dns", "golang.org/x/time"},
		},
		{
			folder:  "coord/discovery/discoveryprom",
			own:     []string{"coord/discovery!", "coord/discovery/catalog"},
			foreign: []string{"github.com/prometheus/client_golang"},
		},
		{
			folder: "coord/discovery", own: append([]string{"coord/internal/servicedir"}, recipes...),
			foreign: []string{},
		},
		{
			folder: "coord/internal/servicedir", own: []string{"tiers!", "coord/internal/steps"},
			foreign: []string{},
		},
		{folder: "coord/config/configprom", own: []string{"coord/config!"}, foreign: []string{"github.com/prometheus/client_golang"}},
		{
			folder: "coord/config/confighttp",
			own: []string{"tiers!", "coord/config!", "coord/config/release!",
				"coord/config/rollout!", "coord/internal/steps"},
			foreign: []string{},
		},
		{
			folder: "coord/config/rules", own: []string{"internal/document", "tiers!", "coord/data"},
			foreign: []string{
				"cel.dev/cel-go", "github.com/santhosh-tekuri/jsonschema/v6",
				"golang.org/x/text",
			},
		},
		{
			folder: "coord/config/release",
			own: []string{"internal/document", "tiers!", "coord/data", "coord/internal/revert",
				"coord/internal/steps"},
			foreign: []string{},
		},
		{
			folder: "coord/config/rollout",
			own: []string{"internal/document", "tiers!", "coord/config/release", "coord/config/rules", "coord/data",
				"coord/discovery!", "coord/internal/stage", "coord/internal/steps"},
			foreign: []string{},
		},
		{
			folder: "coord/config",
			own: append([]string{"internal/document", "coord/data/large", "coord/internal/revert",
				"coord/internal/stage"},
				recipes...),
			foreign: []string{
				"github.com/caarlos0/env/v11", "github.com/spf13/pflag", "golang.org/x/text", "github.com/aymanbagabas/go-udiff",
			},
		},
		{
			folder: "coord/data/large",
			own: []string{"tiers!", "coord/internal/stage", "coord/internal/steps",
				"internal/manifest"},
			foreign: []string{
				"github.com/klauspost/compress/zstd", "github.com/restic/chunker",
			},
		},
		{
			folder: "coord/data", own: append([]string{"coord/data/large"}, recipes...),
			foreign: []string{},
		},
		{
			folder: "coord/limits",
			own: []string{"tiers!", "coord/data", "coord/internal/steps", "traffic/gate",
				"zkcompat/jute"},
			foreign: []string{},
		},
		{folder: "coord/internal/revert", own: []string{"tiers!", "internal/manifest"}, foreign: []string{}},
		{
			folder:  "coord/internal/datadir",
			own:     []string{"tiers!", "tiers/strong!", "tiers/mirror/disk"},
			foreign: []string{"github.com/gofrs/flock"},
		},
		{
			folder: "coord/internal/peerrpc", own: []string{"tiers!", "internal/peernet", "internal/wire"},
			foreign: []string{},
		},
		{
			folder: "coord/internal/membership",
			own: []string{"tiers!", "tiers/strong!", "tiers/eventual!", "coord/ensemble",
				"coord/internal/datadir", "coord/internal/peerrpc", "coord/internal/sessions",
				"internal/buildinfo", "internal/peernet", "internal/wire"},
			foreign: []string{},
		},
		{
			folder: "coord/internal/routing",
			own: []string{"tiers!", "tiers/strong!", "tiers/eventual!", "tiers/readonly!",
				"tiers/eventual/crdt", "coord/internal/peerrpc", "coord/internal/sessions",
				"internal/manifest", "internal/peernet", "internal/strongops", "internal/migration"},
			foreign: []string{},
		},
		{
			folder: "coord/internal/fleet",
			own: []string{"tiers/strong!", "coord/internal/datadir", "coord/internal/membership",
				"coord/internal/peerrpc", "internal/peernet"},
			foreign: []string{"github.com/gofrs/flock"},
		},
		{
			folder: "coord/coordtest", foreign: []string{},
			own: []string{"agent", "coord!", "tiers!", "internal/clustertest", "internal/ramdisk",
				"internal/simnet"},
		},
		{folder: "coord/ensemble", own: []string{}, foreign: []string{}},
		{folder: "coord/internal/steps", own: []string{"tiers!"}, foreign: []string{}},
		{folder: "coord/internal/stage", own: []string{"tiers!"}, foreign: []string{}},
		{
			folder: "coord/internal/sessions", own: []string{"tiers!", "internal/lease", "internal/peernet", "internal/wire", "internal/migration"},
			foreign: []string{},
		},
		{
			folder: "coord",
			own: []string{
				"coord", "session", "tiers!", "tiers/strong", "tiers/readonly", "tiers/eventual", "tiers/mirror", "tiers/remote", "internal",
				"traffic!", "traffic/tally",
			},
		},
		{
			folder: "server",
			own: []string{"admin!", "agent", "coord", "tiers!", "traffic", "zkcompat",
				"internal/authfile", "internal/buildinfo", "internal/bytesize", "internal/certs",
				"internal/httpapi", "internal/lease", "internal/netlisten", "internal/routespec",
				"internal/validation", "internal/yamlnode"},
			foreign: []string{"github.com/goccy/go-yaml", "github.com/prometheus/client_golang"},
		},
		{folder: "cmd", own: []string{"cmd", "server", "internal/authfile", "internal/bytesize",
			"internal/httpapi", "internal/netlisten", "internal/routespec", "internal/validation",
			"internal/yamlnode",
			"internal/certs", "internal/lease", "internal/plaintext", "agent",
			"internal/buildinfo", "internal/document",
			"internal/cutover", "internal/migration", "internal/zkdata",
			"coord", "session", "tiers!", "zkcompat", "admin", "traffic"}},
		{
			folder: "examples", tests: true,
			own: []string{"examples", "server", "agent", "coord", "session", "tiers!", "tiers/simple", "tiers/tiertest!", "zkcompat", "admin"},
		},
		{folder: "e2e", tests: true, own: []string{"e2e", "agent", "coord", "session", "tiers!",
			"zkcompat", "admin", "tiers/tiertest/history", "internal/peernet!",
			"internal/ramdisk", "internal/longtest", "internal/polltest"}},
		{folder: "bench/gossip", own: []string{"bench", "coord/discovery", "tiers!", "tiers/eventual!", "internal/peernet!"}},
		{folder: "bench", own: []string{"bench", "agent", "coord", "session", "tiers!", "zkcompat", "admin"}},
	}
)

// TestArchitectureOfRecipes: a program that uses a recipe, and is no member, links no engine.
func TestArchitectureOfRecipes(t *testing.T) {
	list := exec.Command("go", "list", "-deps", "./agent", "./session", "./coord/lock", "./coord/discovery", "./coord/config",
		"./coord/data", "./coord/shard")
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%v: %v", list, err)
	}
	linked := strings.Fields(string(out))
	engines := []string{
		"github.com/hashicorp/raft", "github.com/hashicorp/memberlist",
		module + "/tiers/strong", module + "/tiers/eventual",
		"cel.dev/cel-go", "github.com/santhosh-tekuri/jsonschema/v6", "go.opentelemetry.io/otel",
	}
	for _, p := range linked {
		if p == module+"/coord" || in(p, engines...) {
			t.Errorf("the recipes link %s", p)
		}
	}
	if !slices.Contains(linked, module+"/session") {
		t.Errorf("linked: %v", linked)
	}
}

func TestApplicationsDoNotLinkTheSimulator(t *testing.T) {
	linked := strings.Fields(runGo(t, ".", "list", "-deps", "./agent", "./coord", "./cmd/strata"))
	for _, dir := range []string{"internal/clustertest", "internal/simdisk", "internal/simnet"} {
		if slices.Contains(linked, module+"/"+dir) {
			t.Errorf("applications link %s", dir)
		}
	}
}

// TestOnlyKerberosUsersLinkKerberos checks that no library package depends on the Kerberos library,
// directly or indirectly, except the one that applications import to enable Kerberos.
func TestOnlyKerberosUsersLinkKerberos(t *testing.T) {
	var linking []string
	for line := range strings.Lines(runGo(t, ".", "list", "-f",
		`{{.ImportPath}} {{join .Deps " "}}`, "./...")) {
		name, deps, _ := strings.Cut(strings.TrimPrefix(line, module+"/"), " ")
		if !in(name, programs...) && strings.Contains(deps, kerberosLibrary) {
			linking = append(linking, name)
		}
	}
	if want := []string{"zkcompat/kerberos"}; !slices.Equal(linking, want) {
		t.Errorf("packages that link the Kerberos library: %v, want %v", linking, want)
	}
}

// TestArchitectureIsHeld shows the checker what it must refuse, and what it must not.
func TestArchitectureIsHeld(t *testing.T) {
	file := func(name, pkg string, imports ...string) (string, string) {
		text := "package " + pkg + "\n"
		for _, i := range imports {
			text += "import _ \"" + strings.Replace(i, "strata/", module+"/", 1) + "\"\n"
		}
		return name, text
	}
	type sample struct {
		name, text string
		want       string // a part of the one violation; empty: none
	}
	importing := func(want, name string, imports ...string) sample {
		name, text := file(name, "p", imports...)
		return sample{name, text, want}
	}
	calling := func(want, name, body string) sample {
		return sample{name, "package p\nimport (\"os\"; \"log\"; \"time\"; quit \"os\")\nvar _, _, _, _ = os.Args, log.Println, time.Second, quit.Args\nfunc f() { " + body + " }\n", want}
	}
	samples := []sample{
		importing("", "tiers/x.go", "context", "math/bits"),
		importing("besides the standard library", "tiers/x.go", "golang.org/x/sync/errgroup"),
		importing("of this module", "tiers/x.go", "strata/tiers/internal/watch"),
		importing("", "tiers/x_test.go", "strata/tiers/tiertest/memtier", "go.uber.org/goleak"),

		importing("", "tiers/internal/tree/x.go", "strata/tiers", "strata/tiers/internal/watch", "github.com/google/btree"),
		importing("of this module", "tiers/internal/watch/x.go", "strata/tiers/internal/tree"),
		importing("of this module", "tiers/internal/tree/x.go", "strata/internal/peernet"),

		importing("", "tiers/strong/x.go", "strata/tiers", "strata/tiers/internal/tree", "strata/internal/peernet", "github.com/hashicorp/raft"),
		importing("", "tiers/strong/x_test.go", "strata/tiers/tiertest", "strata/internal/simnet"),
		importing("", "tiers/strong/x.go", "strata/tiers/strong/internal/storage"),
		importing("besides the standard library", "tiers/strong/x.go", "github.com/hashicorp/raft-wal"),
		importing("of this module", "tiers/strong/internal/storage/x.go", "strata/tiers/internal/tree"),
		importing("", "tiers/strong/internal/transport/x.go", "strata/internal/peernet", "github.com/hashicorp/raft"),
		importing("of this module", "tiers/strong/internal/transport/x.go", "strata/tiers/internal/tree"),
		importing("of this module", "tiers/strong/internal/transport/x.go", "strata/tiers/strong"),
		importing("of this module", "tiers/strong/x.go", "strata/internal/simnet"),
		importing("of this module", "tiers/strong/x.go", "strata/tiers/tiertest"),
		importing("besides the standard library", "tiers/strong/x.go", "github.com/hashicorp/memberlist"),
		importing("besides the standard library", "tiers/eventual/x.go", "github.com/hashicorp/raft"),
		importing("tiers never import each other", "tiers/readonly/x_test.go", "strata/tiers/strong"),
		importing("tiers never import each other", "tiers/eventual/x_test.go", "strata/tiers/strong/wal"),
		importing("", "tiers/eventual/x.go", "strata/tiers/eventual/crdt", "github.com/hashicorp/memberlist"),

		importing("", "tiers/eventual/crdt/x.go", "maps", "time"),
		importing("no clock, no I/O", "tiers/eventual/crdt/x.go", "net/netip"),
		importing("of this module", "tiers/eventual/crdt/x.go", "strata/tiers/internal/tree"),
		calling("calls time.Now", "tiers/eventual/crdt/x.go", "time.Now()"),

		importing("", "zkcompat/x.go", "strata/tiers", "strata/zkcompat/jute", "log/slog"),
		importing("of this module", "zkcompat/x.go", "strata/tiers/strong"),
		importing("of this module", "zkcompat/x.go", "strata/coord"),
		importing("of this module", "zkcompat/jute/x.go", "strata/zkcompat"),
		importing("the other way round", "traffic/gate/x_test.go", "strata/zkcompat/jute"),
		importing("", "zkcompat/x_test.go", "strata/tiers/tiertest/memtier", "github.com/go-zookeeper/zk"),

		importing("", "coord/x.go", "strata/tiers/strong", "strata/tiers/eventual", "strata/coord/internal/sessions"),
		importing("", "coord/lock/x.go", "strata/session", "strata/tiers", "strata/coord/internal/steps"),
		importing("of this module", "coord/lock/x.go", "strata/coord"),
		importing("of this module", "coord/data/x.go", "strata/coord/lock"),
		importing("use internal/wire", "coord/x.go", "github.com/vmihailenco/msgpack/v5"),
		importing("of this module", "coord/x.go", "strata/zkcompat"),
		importing("of this module", "coord/x.go", "strata/tiers/internal/tree"),
		importing("the other way round", "session/x_test.go", "strata/coord"),
		importing("of this module", "session/x.go", "strata/tiers/strong"),
		importing("of this module", "coord/internal/sessions/x.go", "strata/tiers/strong"),
		importing("of this module", "coord/lock/x.go", "strata/tiers/strong"),
		importing("of this module", "coord/lock/fence/x.go", "strata/coord/lock"),
		importing("besides the standard library", "coord/lock/fence/x.go", "google.golang.org/grpc"),
		importing("", "coord/lock/fence/fencegrpc/x.go", "strata/coord/lock/fence", "google.golang.org/grpc/codes"),
		importing("of this module", "cmd/strata/x.go", "strata/tiers/strong"),
		importing("of this module", "e2e/x_test.go", "strata/internal/simnet"),
		importing("of this module", "admin/x.go", "strata/tiers"),

		importing("", "cmd/strata/x.go", "strata/coord", "strata/zkcompat", "strata/admin", "github.com/spf13/cobra"),
		importing("of this module", "cmd/strata/x.go", "strata/internal/peernet"),
		importing("of this module", "examples/quickstart/x.go", "strata/internal/peernet"),
		importing("nothing imports programs", "zkcompat/x_test.go", "strata/cmd/strata"),

		calling("calls panic", "tiers/x.go", `panic("no")`),
		calling("calls os.Exit", "coord/x.go", "os.Exit(1)"),
		calling("calls os.Exit", "coord/x.go", "quit.Exit(1)"),
		calling("calls log.Fatalf", "internal/peernet/x.go", `log.Fatalf("no")`),
		calling("", "coord/x_test.go", "os.Exit(1)"),
		calling("", "cmd/strata/x.go", "os.Exit(1)"),
		importing("has no rule", "extra/x.go"),
		importing("", "root_test.go", "strata/tiers"),
		{"coord/common/x.go", "package common", "says nothing"},
		{"coord/x/x.go", "package util", "says nothing"},
		{"coord/x/x_test.go", "package types_test", "says nothing"},
	}
	for _, s := range samples {
		f, err := parse(s.name, []byte(s.text))
		if err != nil {
			t.Fatal(err)
		}
		got := check(f)
		switch {
		case s.want == "" && len(got) > 0:
			t.Errorf("%s is refused: %v\n%s", s.name, got, s.text)
		case s.want != "" && !slices.ContainsFunc(got, func(v string) bool { return strings.Contains(v, s.want) }):
			t.Errorf("%s is not refused as %q but %v\n%s", s.name, s.want, got, s.text)
		}
	}
}
