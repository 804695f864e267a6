package config_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	releases "github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// After every operation, the values and ACLs of the cluster and the model must match. After every
// restore and garbage collection, so must the content and visibility of all previous versions. Even
// seeds run through an agent.
func TestRandomConfigOperationsMatchReferenceModel(t *testing.T) {
	longtest.Search(t)
	for seed := range uint64(longtest.Pick(1, 8)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runConfigModel(t, seed, func(m *configModel) {
				ops := slices.Concat(
					slices.Repeat([]func(){m.set, m.release, m.undo, m.rollback}, 7),
					slices.Repeat([]func(){m.delete, m.setACL, m.stage, m.restore}, 3),
					[]func(){m.backup, m.backup},
				)
				m.oversized = longtest.Pick(0, 1)
				for range 2 {
					for _, i := range m.rand.Perm(len(ops)) {
						ops[i]()
						m.checkCurrent()
					}
					ops = append(ops, m.collect) // expensive, so only once there is garbage
				}
				m.checkHistory()
			})
		})
	}
}

func TestRestoreEndsStagedRelease(t *testing.T) {
	runConfigModel(t, 1, func(m *configModel) {
		m.put(modelPaths[0], "stable", false)
		m.runStaged(modelPaths[0], "withdrawn", false, false)
		m.restore()
		m.checkCurrent()
	})
}

func TestRestoreKeepsLargeVersions(t *testing.T) {
	runConfigModel(t, 1, func(m *configModel) {
		m.backup() // before the first chunk store exists
		m.put(modelPaths[0], "monday", true)
		m.restore()
		m.put(modelPaths[0], "tuesday", true)
		m.backups = nil
		m.backup()
		m.put(modelPaths[0], "wednesday", true)
		m.restore()
	})
}

type modelACL int

const (
	modelOpen modelACL = iota
	modelReadOnly
	modelPrivate
)

var (
	modelPaths = []string{"/config/a", "/config/b", "/config/team/c"}
	modelOwner = config.Digest("owner", "password")
	modelACLs  = [][]tiers.ACL{
		modelOpen: tiers.OpenACL,
		modelReadOnly: {
			{Perms: tiers.PermAll, Who: modelOwner}, {Perms: tiers.PermRead, Who: tiers.Anyone},
		},
		modelPrivate: {{Perms: tiers.PermAll, Who: modelOwner}},
	}
)

// modelValue is the state of a path. The zero value is a missing znode.
type modelValue struct {
	exists bool
	data   string
	acl    modelACL
}

// modelVersion is a version. The cluster assigns the number; the model predicts the rest.
type modelVersion struct {
	modelValue
	number int64
}

type modelChange struct {
	path          string
	before, after modelValue
}

type modelRelease struct {
	name    string
	changes []modelChange
}

type modelBackup struct {
	file     []byte
	values   map[string]modelValue
	releases []modelRelease
}

// modelClient adds identities to a tier.
type modelClient struct{ tier tiers.Tier }

func (c modelClient) Tier() tiers.Tier { return c.tier }

type configModel struct {
	*testing.T
	rand             *rand.Rand
	node             *coord.Node
	anonymous, owner modelClient
	oversized        int // remaining values that exceed the transaction limit

	history  map[string][]modelVersion // oldest first
	releases []modelRelease            // undo takes candidates from the end
	backups  []modelBackup
}

func runConfigModel(t *testing.T, seed uint64, run func(*configModel)) {
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 1, coordtest.Seed(seed))
		m := &configModel{T: t, rand: rand.New(rand.NewPCG(seed, 1)), node: c.Node(0),
			history: make(map[string][]modelVersion)}
		polltest.Until(t, "the settings are committed", 5*time.Millisecond, 30*time.Second,
			func() bool { return m.node.Settings().Revision > 0 })
		tier := m.node.Tier()
		if seed%2 == 0 {
			tier = c.Agent(c.AddAgent()).Tier()
		}
		m.anonymous, m.owner = modelClient{tier}, modelClient{tiers.As(tier, modelOwner)}
		run(m)
	})
}

func (m *configModel) must(err error) {
	m.Helper()
	m.expect(err, nil)
}

func (m *configModel) expect(err, want error) {
	m.Helper()
	if !errors.Is(err, want) {
		m.Fatalf("got error %v, want %v", err, want)
	}
}

func (m *configModel) current(path string) modelValue {
	if h := m.history[path]; len(h) > 0 {
		return h[len(h)-1].modelValue
	}
	return modelValue{}
}

// record notes that path is now expected to be in state v.
func (m *configModel) record(path string, v modelValue) {
	if !v.exists && !m.current(path).exists {
		return
	}
	log, err := m.owner.tier.Read(m.Context(),
		tiers.Query{Path: path, Want: tiers.WantHistory, Fresh: true})
	m.must(err)
	h, number := m.history[path], log.History[0].Number
	if last := len(h) - 1; last >= 0 && h[last].number == number {
		if h[last].data != v.data {
			m.Fatalf("%s: no new version after %d", path, number)
		}
		h = h[:last]
	}
	m.history[path] = append(h, modelVersion{v, number})
}

// written predicts the state of path after the owner writes value.
func (m *configModel) written(path, value string) modelValue {
	if v := m.current(path); v.exists {
		return modelValue{true, value, v.acl}
	}
	return modelValue{true, value, modelPrivate}
}

// discloses reports whether rolling path back to v would make a secret public.
func (m *configModel) discloses(path string, v modelValue) bool {
	now := m.current(path)
	return v.acl == modelPrivate && now.exists && now.acl != modelPrivate
}

func (m *configModel) randomPath() string { return modelPaths[m.rand.IntN(len(modelPaths))] }

func (m *configModel) randomName() string { return fmt.Sprintf("r%08x", m.rand.Uint32()) }

// randomValue returns a new text, binary or large value. To keep the test fast, most large values
// are chunked explicitly instead of exceeding the transaction limit.
func (m *configModel) randomValue() (value string, chunked bool) {
	size := 0
	switch m.rand.IntN(4) {
	case 0:
		size = 200
	case 1:
		size, chunked = 20<<10, true
	}
	if chunked && m.oversized > 0 && m.rand.IntN(4) == 0 {
		m.oversized--
		return m.randomName() + strings.Repeat("\x00\xff", 2<<20), false
	}
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(m.rand.Uint32())}).Read(b)
	return m.randomName() + string(b), chunked
}

func modelWrite(path, value string) large.Write {
	return large.Write{Path: path, Value: []byte(value), Version: tiers.AnyVersion,
		ACL: modelACLs[modelPrivate]}
}

func (m *configModel) change(path, value string, chunked bool) releases.Change {
	c := releases.Change{Path: path, Value: []byte(value)}
	if chunked {
		var err error
		c.Value, err = large.Stage(m.Context(), m.owner.tier, modelWrite(path, value))
		m.must(err)
	}
	return c
}

func (m *configModel) checkCurrent() {
	for _, path := range modelPaths {
		want := m.current(path)
		v, err := m.owner.tier.Read(m.Context(),
			tiers.Query{Path: path, Want: tiers.WantACL, Fresh: true})
		if !want.exists {
			m.expect(err, tiers.ErrNoNode)
			continue
		}
		m.must(err)
		got, _, err := data.Get(m.Context(), m.owner, path)
		m.must(err)
		if string(got) != want.data || !slices.Equal(v.ACL, modelACLs[want.acl]) {
			m.Fatalf("%s is %.9q with %v, want %.9q with %v", path, got, v.ACL, want.data,
				modelACLs[want.acl])
		}
	}
}

func (m *configModel) checkHistory() {
	for path, versions := range m.history {
		log, err := config.Log(m.Context(), m.owner, path)
		if err != nil || len(log) != len(versions) {
			m.Fatalf("%s has %d versions, want %d: %v", path, len(log), len(versions), err)
		}
		for _, want := range versions {
			got, r, err := config.At(m.Context(), m.owner, path, want.number)
			if err != nil || string(got) != want.data || r.Deleted == want.exists {
				m.Fatalf("version %d of %s is %.9q, want %.9q: %v", want.number, path, got,
					want.data, err)
			}
			if want.acl == modelPrivate {
				_, _, err = config.At(m.Context(), m.anonymous, path, want.number)
				m.expect(err, tiers.ErrNoAuth)
			}
		}
	}
}
