package config_test

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/config"
	releases "github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// This file holds the operations of TestRandomConfigOperationsMatchReferenceModel. Each updates the
// cluster and the model.

func (m *configModel) set() {
	value, chunked := m.randomValue()
	m.put(m.randomPath(), value, chunked)
}

func (m *configModel) put(path, value string, chunked bool) {
	m.Logf("set %s to %.9q, chunked=%v", path, value, chunked)
	var err error
	if chunked {
		_, err = large.Put(m.Context(), m.owner.tier, modelWrite(path, value))
	} else {
		_, err = config.Put(m.Context(), m.anonymous, path, []byte(value), "", modelOwner)
	}
	m.must(err)
	m.record(path, m.written(path, value))
}

func (m *configModel) delete() {
	if path := m.randomPath(); m.current(path).exists {
		m.Logf("delete %s", path)
		m.must(data.Delete(m.Context(), m.owner, path))
		m.record(path, modelValue{})
	}
}

func (m *configModel) setACL() {
	for _, path := range modelPaths {
		if v := m.current(path); v.exists {
			v.acl = modelACL(m.rand.IntN(len(modelACLs)))
			m.Logf("set ACL of %s to %d", path, v.acl)
			_, err := tiers.Do(m.Context(), m.owner.tier, tiers.Txn{Ops: []tiers.Op{{
				Kind: tiers.OpSetACL, Path: path, ACL: modelACLs[v.acl], Version: tiers.AnyVersion,
			}}})
			m.must(err)
			m.record(path, v)
		}
	}
}

// release applies a random release after a round trip through the release file format.
func (m *configModel) release() {
	r := releases.Release{Name: m.randomName()}
	var changes []modelChange
	for _, i := range m.rand.Perm(len(modelPaths))[:1+m.rand.IntN(2)] {
		c := modelChange{path: modelPaths[i], before: m.current(modelPaths[i])}
		if c.before.exists && m.rand.IntN(3) == 0 {
			r.Changes = append(r.Changes, releases.Change{Path: c.path, Delete: true})
		} else {
			value, chunked := m.randomValue()
			r.Changes = append(r.Changes, m.change(c.path, value, chunked))
			c.after = m.written(c.path, value)
		}
		m.Logf("release %s: %s to %.9q", r.Name, c.path, c.after.data)
		changes = append(changes, c)
	}
	file, err := releases.Format(&r)
	m.must(err)
	r, err = releases.Parse(file, nil)
	m.must(err)
	r.As = []tiers.Identity{modelOwner}
	p, err := releases.Prepare(m.Context(), m.anonymous, r)
	m.must(err)
	_, err = p.Apply(m.Context())
	m.must(err)
	for _, c := range changes {
		m.record(c.path, c.after)
	}
	m.releases = append(m.releases, modelRelease{r.Name, changes})
}

func (m *configModel) undo() {
	if len(m.releases) == 0 {
		return
	}
	r := m.releases[len(m.releases)-1]
	m.releases = m.releases[:len(m.releases)-1]
	conflict, discloses := false, false
	for _, c := range r.changes {
		conflict = conflict || m.current(c.path).data != c.after.data
		discloses = discloses || m.discloses(c.path, c.before)
	}
	m.Logf("undo %s: conflict=%v, discloses=%v", r.name, conflict, discloses)
	p, err := releases.Undo(m.Context(), m.anonymous, r.name, modelOwner)
	switch {
	case conflict:
		if !errors.As(err, new(*releases.ChangedError)) {
			m.Fatalf("got error %v, want a ChangedError", err)
		}
	case discloses:
		m.expect(err, tiers.ErrNoAuth)
	default:
		m.must(err)
		_, err = p.Apply(m.Context())
		m.must(err)
		for _, c := range r.changes {
			if c.before.exists && c.after.exists {
				c.before.acl = m.current(c.path).acl
			}
			m.record(c.path, c.before)
		}
	}
}

func (m *configModel) rollback() {
	path := m.randomPath()
	h := m.history[path]
	if len(h) < 2 {
		return
	}
	h = h[m.rand.IntN(len(h)-1):]
	want := h[0].modelValue
	m.Logf("roll %s back to version %d", path, h[0].number)
	_, err := config.Rollback(m.Context(), m.anonymous, path, h[0].number, "", modelOwner)
	switch {
	case !want.exists:
		m.expect(err, tiers.ErrBadArguments)
		return
	case m.discloses(path, want):
		m.expect(err, tiers.ErrNoAuth)
		return
	case m.current(path).exists:
		want.acl = m.current(path).acl
	case want.acl != modelPrivate:
		deletion := slices.IndexFunc(h, func(v modelVersion) bool { return !v.exists })
		want.acl = h[deletion-1].acl
	}
	m.must(err)
	m.record(path, want)
}

// modelStageTime is long enough for an uninterrupted staged release to finish.
const modelStageTime = 30 * time.Second

func (m *configModel) bindCanary(path string) *config.Value[string] {
	v, err := config.Bind(m.Context(), config.On(m.anonymous, config.Host{Name: "canary"}), path,
		config.Codec(stringCodec{}), config.WithIdentity[string](modelOwner))
	m.must(err)
	return v
}

func (m *configModel) await(desc string, done func() bool) {
	m.Helper()
	for start := time.Now(); !done(); <-time.After(500 * time.Millisecond) {
		if time.Since(start) > modelStageTime {
			all, err := rollout.List(m.Context(), m.owner)
			m.Fatalf("timed out waiting for %s; staged releases: %+v, %v", desc, all, err)
		}
	}
}

func (m *configModel) rolloutsEnded() bool {
	all, err := rollout.List(m.Context(), m.owner)
	m.must(err)
	return !slices.ContainsFunc(all, func(r rollout.Record) bool { return !r.State.Ended() })
}

func (m *configModel) stage() {
	if path := m.randomPath(); m.current(path).exists {
		value, chunked := m.randomValue()
		m.runStaged(path, value, chunked, m.rand.IntN(2) == 0)
	}
}

// runStaged stages a value, takes a backup while the canary has it, and then promotes or
// withdraws the release.
func (m *configModel) runStaged(path, value string, chunked, promote bool) {
	name, c := m.randomName(), modelChange{path, m.current(path), m.written(path, value)}
	m.Logf("stage %s: %s to %.9q, promote=%v", name, path, value, promote)
	canary := m.bindCanary(path)
	defer canary.Close()
	_, err := rollout.Begin(m.Context(), m.owner, releases.Release{
		Name: name, As: []tiers.Identity{modelOwner},
		Changes: []releases.Change{m.change(path, value, chunked)},
	}, rollout.How{For: 5 * time.Second, Stages: []rollout.Stage{{Hosts: []string{"canary"}}}})
	m.must(err)
	m.record(path, c.before) // Staging may rewrite the current value.
	m.await("the staged value", func() bool { return canary.Load() == value })
	m.checkCurrent()
	m.backup()
	if promote {
		m.await("the promotion", m.rolloutsEnded)
		m.record(path, c.after)
		m.releases = append(m.releases, modelRelease{name, []modelChange{c}})
	} else {
		_, err = rollout.Withdraw(m.Context(), m.owner, name, "", "")
		m.must(err)
	}
	m.await("the final value", func() bool { return canary.Load() == m.current(path).data })
}

func (m *configModel) backup() {
	m.Logf("backup %d", len(m.backups))
	var file bytes.Buffer
	_, err := m.node.Backup(m.Context(), &file, false)
	m.must(err)
	b := modelBackup{file.Bytes(), make(map[string]modelValue), slices.Clone(m.releases)}
	for _, path := range modelPaths {
		b.values[path] = m.current(path)
	}
	m.backups = append(m.backups, b)
}

func (m *configModel) restore() {
	if len(m.backups) == 0 {
		return
	}
	i := m.rand.IntN(len(m.backups))
	m.Logf("restore backup %d", i)
	b := m.backups[i]
	_, err := m.node.Restore(m.Context(), bytes.NewReader(b.file))
	m.must(err)
	m.releases = slices.Clone(b.releases)
	for _, path := range modelPaths {
		m.record(path, b.values[path])
		canary := m.bindCanary(path) // A healthy canary would promote a revived release.
		defer canary.Close()
		if got := canary.Load(); got != b.values[path].data {
			m.Fatalf("%s: the canary has %.9q, want %.9q", path, got, b.values[path].data)
		}
	}
	m.await("restored releases to end", m.rolloutsEnded)
	m.checkHistory()
}

// collect waits until the leader has deleted all unreferenced chunks.
func (m *configModel) collect() {
	m.Log("collect garbage")
	<-time.After(12 * time.Minute)
	m.checkHistory()
}

// stringCodec is a codec that stores strings unchanged.
type stringCodec struct{}

func (stringCodec) Encode(v any) ([]byte, error) { return []byte(v.(string)), nil }

func (stringCodec) Decode(data []byte, into any) error {
	*into.(*string) = string(data)
	return nil
}
