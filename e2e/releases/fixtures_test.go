//go:build foreign && linux

package releases

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// fixture is a cluster that a release wrote. See testdata/README.md.
type fixture struct {
	version string
	cluster string // the folder in the archive, and the name of the JSON file
	// treeOnly means that the fixture has only znodes and sessions, and that its members do not
	// use TLS among themselves. Other fixtures also have configuration history, rules, limits,
	// routes and configuration releases, a backup, an agent's cache and a Role: Auto directory.
	treeOnly bool
	// staged means that the configuration releases PART-staged are in their first stage.
	staged bool
	// shards means that the Role: Auto directory has a shard layout.
	shards bool
	// level3 means that the fixture has the content of level3_test.go.
	level3 bool
	// level4 means that the fixture has the content of level4_test.go, and that its backup has the
	// persistent znodes of eventual routes.
	level4 bool
	// level5 means that the fixture has the content of level5_test.go and migration_test.go.
	level5 bool
	// level6 means that the fixture has the content of level6_test.go.
	level6 bool
	// level7 means that the fixture has the content of level7_test.go.
	level7 bool
	// level8 means that the fixture has the content of level8_test.go and fourvoters_test.go.
	level8 bool
	// hostNames means that the members have saved the host names that their peers advertised.
	hostNames bool
	// discard means that the fixture has the content of discard_test.go.
	discard bool
	// savedState means that the fixture has the content of savedstate_test.go.
	savedState bool
	// runningGroup means that the fixture has the content of shards_test.go.
	runningGroup bool
	// finalized means that the fixture also has a finalized migration, and the znodes of both.
	finalized bool
	// notInBackup lists the prefixes of the recorded commands whose output a restore changes.
	notInBackup []string

	want expected
	// extracted returns a directory with the archive's content, which tests must not modify.
	extracted func() (string, error)
}

// changedByRestore is the notInBackup of the fixtures since 0.3.0.
var changedByRestore = []string{
	"services shop", "services drains", "config release status", "config release log",
}

var fixtures = []*fixture{
	{version: "0.1.0", cluster: "one", treeOnly: true},
	{version: "0.1.0", cluster: "three", treeOnly: true},
	{version: "0.2.0", cluster: "three", notInBackup: []string{"services"}, staged: true},
	{version: "0.3.0", cluster: "three", notInBackup: changedByRestore, shards: true},
	{version: "0.4.0", cluster: "three", notInBackup: changedByRestore, shards: true, level3: true},
	{
		version: "0.5.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true,
	},
	{
		version: "0.6.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true,
	},
	{
		version: "0.7.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true,
	},
	{
		version: "0.8.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true, hostNames: true,
	},
	{
		version: "0.9.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true, hostNames: true, discard: true,
	},
	{
		version: "0.10.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true, level7: true, hostNames: true,
		discard: true,
	},
	{
		version: "0.11.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true, level7: true, hostNames: true,
		discard: true, savedState: true, runningGroup: true, finalized: true,
	},
	{
		version: "0.12.0", cluster: "three", notInBackup: changedByRestore, shards: true,
		level3: true, level4: true, level5: true, level6: true, level7: true, level8: true,
		hostNames: true, discard: true, savedState: true, runningGroup: true, finalized: true,
	},
}

// latest is the fixture of the latest release. Only its folder has a surface.txt.
var latest = fixtures[len(fixtures)-1]

// oldestLevel is the feature level to which a leader raises an older cluster.
const oldestLevel = 7

// servedLevel returns the feature level at which the fixture's clusters run until an operator
// raises it.
func (f *fixture) servedLevel() int { return max(f.want.Level, oldestLevel) }

// parts names the two uses of each feature: before the snapshot, and in the log after it.
var parts = []string{"early", "late"}

// tierPrefixes has a prefix on a strong, a readonly and an eventual route.
var tierPrefixes = []string{"", "/config", "/services"}

// eventualPrefixes matches the paths on the fixtures' eventual routes, and those on the strong
// routes below /services.
var eventualPrefixes = []string{"/services", "/jobs-", "/moved-", "/unsafe-"}

// expected is the state that the release reported before it stopped.
type expected struct {
	Members     []string        `json:"members"`
	Addresses   []string        `json:"addresses"` // of the members at the time
	Sessions    []storedSession `json:"sessions"`
	Znodes      tree            `json:"znodes"`
	Answers     map[string]any  `json:"answers"` // by command line; see workspace.answer
	AgentZnodes tree            `json:"agent_znodes"`
	AutoAddress string          `json:"auto_address"`

	Ended           []storedSession `json:"ended"` // by an administrator; their leases still run
	MigratedAddress string          `json:"migrated_address"`
	Fleet           storedFleet     `json:"fleet"`
	Discard         storedDiscard   `json:"discard"`
	ReportedSince   []int64         `json:"reported_since"` // by member

	Stopped          time.Time `json:"stopped"`      // when all members had exited
	ShardTokens      []int64   `json:"shard_tokens"` // by shard of runningGroup
	MigratedZnodes   tree      `json:"migrated_znodes"`
	FinalizedAddress string    `json:"finalized_address"`
	FinalizedZnodes  tree      `json:"finalized_znodes"`

	Level         int                   `json:"level"`      // not recorded before 0.12.0
	HTTPLocks     map[string]storedLock `json:"http_locks"` // by path
	FourAddresses []string              `json:"four_addresses"`
}

// ephemerals returns the paths of all ephemeral znodes.
func (e *expected) ephemerals() (paths []string) {
	for _, session := range slices.Concat(e.Sessions, e.Ended) {
		paths = append(paths, session.Ephemerals...)
	}
	for _, held := range e.HTTPLocks {
		paths = append(paths, held.Znode)
	}
	return paths
}

// storedAddresses returns the addresses that the fixture's directories contain. Some may be empty.
func (e *expected) storedAddresses() []string {
	others := []string{
		e.AutoAddress, e.MigratedAddress, e.FinalizedAddress, e.Fleet.Address, e.Fleet.VoterAddress,
	}
	return slices.Concat(others, e.Addresses, e.FourAddresses)
}

// recountRoot sets the root's number of children to that of its recorded children. Releases up to
// 0.6.0 counted a mount point twice if it hid a znode.
func (e *expected) recountRoot() {
	count := 0
	for name := range e.Znodes {
		if name != "/" && path.Dir(name) == "/" {
			count++
		}
	}
	e.Znodes["/"]["stat"].(map[string]any)["children"] = json.Number(strconv.Itoa(count))
}

type storedSession struct {
	ID         int64    `json:"id"`
	Password   []byte   `json:"password"`
	Ephemerals []string `json:"ephemerals"`
}

func (s storedSession) credentials() zkclient.Session {
	return zkclient.Session{ID: s.ID, Password: s.Password, Timeout: time.Hour}
}

// binary is the strata binary under test.
var binary string

func TestMain(m *testing.M) {
	// The tests mostly wait, so by default more of them run at a time than there are CPUs.
	flag.Set("test.parallel", "6")
	flag.Parse()
	if err := loadFixtures(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(process.WithBinary(func(path string) int {
		binary = path
		scratch, err := os.MkdirTemp("", "strata-fixtures-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(scratch)
		for _, f := range fixtures {
			f.extracted = sync.OnceValues(func() (string, error) { return f.extract(scratch) })
		}
		oldPrograms = sync.OnceValues(func() (oldBuild, error) { return buildOldRelease(scratch) })
		previousBinary = sync.OnceValues(func() (string, error) { return buildPrevious(scratch) })
		return m.Run()
	}))
}

func (f *fixture) name() string { return f.version + "-" + f.cluster }

// extract unpacks the fixture into a new directory in parent. The files are sparse, which makes
// them quick to copy: most of an archive is the preallocated space of log segments.
func (f *fixture) extract(parent string) (string, error) {
	dense, err := os.MkdirTemp(parent, "")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dense)

	archive := filepath.Join("testdata", f.version, "data.tar.xz")
	if err := runTool("tar", "-xpf", archive, "--no-same-owner", "-C", dense); err != nil {
		return "", err
	}
	dir := filepath.Join(parent, f.name())
	return dir, runTool("cp", "-a", "--sparse=always", dense, dir)
}

func runTool(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return nil
}

func loadFixtures() error {
	reserved := map[string]bool{"": true}
	for _, f := range fixtures {
		if f.version == *record {
			continue
		}
		file, err := os.Open(filepath.Join("testdata", f.version, f.cluster+".json"))
		if err != nil {
			return err
		}
		decoder := json.NewDecoder(file)
		decoder.UseNumber()
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&f.want)
		file.Close()
		if err != nil {
			return fmt.Errorf("read %s: %w", file.Name(), err)
		}
		if !f.level6 {
			f.want.recountRoot()
		}
		for _, addr := range f.want.storedAddresses() {
			if !reserved[addr] {
				if err := reserve(addr); err != nil {
					return fmt.Errorf("reserve %s, which is stored in %s: %w", addr, f.version, err)
				}
				reserved[addr] = true
			}
		}
	}
	return nil
}

// reserve binds a TCP address until the process exits, and does not listen on it. Servers dial the
// addresses that their directories contain, and must not reach another test's server there.
func reserve(addr string) error {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return err
	}
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	// A port stays in use for a minute after its last connection has closed.
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
		err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: parsed.Addr().As4(), Port: int(parsed.Port())})
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// forEachFixture runs test in parallel on a copy of each fixture that applies.
func forEachFixture(t *testing.T, applies func(*fixture) bool, test func(*testing.T, *workspace)) {
	t.Parallel()
	for _, f := range fixtures {
		if applies(f) {
			t.Run(f.name(), func(t *testing.T) {
				t.Parallel()
				test(t, newWorkspace(t, f))
			})
		}
	}
}

func anyFixture(*fixture) bool { return true }

func hasAllFeatures(f *fixture) bool { return !f.treeOnly }
