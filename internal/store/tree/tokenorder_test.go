package tree

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

const (
	restoreSpacingMS = 5000      // restores that are closer than this have no order
	jumpLifetimeMS   = 2 * dayMS // how long a jump of an earlier release disturbs the order
	maxWritesPerMS   = 1000
)

// tokenHistory simulates the successive clusters that guard one resource, of which one runs at a
// time. Every machine's clock is correct to within precisionMS.
//
// Each token must exceed all earlier ones, except:
//
//   - after a restore that follows the previous one within restoreSpacingMS;
//   - after an online restore below Level7, which may also jump like an earlier release;
//   - after a restore within jumpLifetimeMS of such a jump.
//
// Recoveries and new fleets count as restores. An exception covers only the tokens up to the next
// restore, which must again exceed all earlier ones.
type tokenHistory struct {
	*rand.Rand
	t     *testing.T
	steps []string

	now     int64 // the true time
	cluster *Tree
	backups [][]byte
	// replica is the state of a member that has stopped applying the log, and unapplied is the rest
	// of that member's log.
	replica   []byte
	unapplied []*Entry

	highest     tiers.Zxid // of all tokens
	last        tiers.Zxid // the running cluster's last token
	excepted    bool       // an exception covers the running cluster's tokens
	lastRestore int64
	jumps       int64
	jumpsEnd    int64
	checked     int // the number of restores that no exception has covered
}

func (h *tokenHistory) logf(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf("%d ms: ", h.now-noon)+fmt.Sprintf(format, args...))
}

// clock returns the time on some machine. It favors the extremes.
func (h *tokenHistory) clock() int64 {
	return h.now + []int64{0, precisionMS, h.Int64N(precisionMS)}[h.IntN(3)]
}

func (h *tokenHistory) key() []byte { return binary.BigEndian.AppendUint64(nil, h.Uint64()) }

// wait lets time pass, in which the cluster is idle or commits at its highest rate.
func (h *tokenHistory) wait() {
	ms := []int64{
		0, h.Int64N(restoreSpacingMS), restoreSpacingMS, restoreSpacingMS, restoreSpacingMS,
		h.Int64N(3600_000), h.Int64N(dayMS), jumpLifetimeMS,
	}[h.IntN(8)]
	h.now += ms
	if h.IntN(3) == 0 {
		h.cluster.zxid += tiers.Zxid(ms * maxWritesPerMS)
		h.unapplied = append(h.unapplied, &Entry{FirstZxid: h.cluster.zxid}) // stands for the writes
		h.write()
	}
}

// write issues a token and checks it.
func (h *tokenHistory) write() {
	at := h.clock()
	_, n := h.cluster.Last(testOrigin.Member)
	r, err := h.cluster.Apply(at, testOrigin, n+1, &tiers.Txn{})
	if err != nil {
		h.t.Fatal(err)
	}
	h.unapplied = append(h.unapplied, &Entry{At: at, Batches: []Batch{{Txns: []tiers.Txn{{}}}}})
	h.logf("token %d", r.Zxid)

	floor := h.highest
	if h.excepted {
		floor = h.last
	}
	if r.Zxid <= floor {
		h.t.Fatalf("token = %d, want more than %d, which is %d ms ahead of it:\n%s",
			r.Zxid, floor, (floor-r.Zxid)/zxidsPerMilli, strings.Join(h.steps, "\n"))
	}
	h.last, h.highest = r.Zxid, max(h.highest, r.Zxid)
}

func (h *tokenHistory) backUp() {
	if h.cluster.at == 0 {
		h.write() // a new cluster publishes its configuration; only a replica can lack that
	}
	h.logf("backup %d", len(h.backups))
	h.backups = append(h.backups, snapshotOf(h.t, h.cluster))
}

func (h *tokenHistory) stopReplica() {
	h.logf("a replica stops")
	h.replica, h.unapplied = snapshotOf(h.t, h.cluster), nil
}

// anyBackup favors the newest backup, which is the most likely to be ahead of the clock.
func (h *tokenHistory) anyBackup() []byte {
	i := min(h.IntN(2*len(h.backups)), len(h.backups)-1)
	h.logf("select backup %d", i)
	return h.backups[i]
}

func (h *tokenHistory) load(raw []byte) *Tree {
	im, err := ReadImage(bytes.NewReader(raw))
	if err != nil {
		h.t.Fatal(err)
	}
	return im.Tree()
}

// restored determines whether an exception covers the restore that has just happened.
func (h *tokenHistory) restored(kind string) {
	h.excepted = h.now-h.lastRestore < restoreSpacingMS || h.now < h.jumpsEnd
	h.lastRestore = h.now
	if !h.excepted {
		h.checked++
	}
	h.logf("%s at level %d: zxid %d, excepted: %v", kind, h.cluster.level, h.cluster.zxid, h.excepted)
}

// jumped records a restore by the rule of an earlier release. That rule keeps the lead of the
// restored state, so its jumps add up.
func (h *tokenHistory) jumped() {
	h.excepted = true
	if h.cluster.zxid > zxidAt(h.now+2*precisionMS) {
		h.jumps++
		h.jumpsEnd = h.now + h.jumps*jumpLifetimeMS
	}
}

// replaceCluster continues with a new cluster, whose tokens must exceed the given zxid in any case.
func (h *tokenHistory) replaceCluster(kind string, next *Tree, floor tiers.Zxid) {
	h.cluster, h.last = next, floor
	h.restored(kind)
	h.stopReplica()
}

func (h *tokenHistory) reseed(kind string, state *Tree, reseed func(int64, []byte, [16]byte) error) {
	saved := state.zxid
	if err := reseed(h.clock(), h.key(), [16]byte{1}); err != nil {
		h.t.Fatal(err)
	}
	h.replaceCluster(kind, state, saved)
}

func (h *tokenHistory) restoreOffline() {
	state := h.load(h.anyBackup())
	h.reseed("offline restore", state, state.Reseed)
}

func (h *tokenHistory) restoreWithEarlierRelease() {
	state, at := h.load(h.anyBackup()), h.clock()
	saved := state.zxid
	if state.level >= Level7 {
		return // an earlier release cannot read it
	}
	state.zxid, state.at = scatteredZxid(saved, 0, state.at, at, h.key()), max(state.at, at)
	h.replaceCluster("restore by an earlier release", state, saved)
	h.jumped()
}

func (h *tokenHistory) restoreOnline() {
	id, at := [16]byte(append(h.key(), h.key()...)), h.clock()
	for _, s := range stages(h.t, h.anyBackup()) {
		s.ID = id
		if err := h.cluster.Stage(at, s); err != nil {
			h.t.Fatal(err)
		}
		h.unapplied = append(h.unapplied, &Entry{At: at, Stage: s})
	}
	h.restored("online restore")
	if h.cluster.level < Level7 {
		h.jumped()
	}
}

// recoverRepeatedly recovers the most recent member, up to ten times in a row.
func (h *tokenHistory) recoverRepeatedly() {
	for range []int{1, 1, 2, 10}[h.IntN(4)] {
		h.reseed("recovery", h.cluster, h.cluster.Reseed)
	}
}

// recoverReplica recovers a member that has missed entries, or that discards them.
func (h *tokenHistory) recoverReplica() {
	state := h.load(h.replica)
	if h.IntN(2) == 0 {
		h.reseed("recovery of the replica", state, state.Reseed)
		return
	}
	d := state.Discard()
	for _, e := range h.unapplied {
		d.Add(e)
	}
	h.reseed("recovery that discards entries", state, d.Reseed)
}

func (h *tokenHistory) startFleet(level Level) {
	fleet := New()
	fleet.Raise(level)
	fleet.StartAfter(FirstZxidAt(h.clock()))
	fleet.SetKey(h.key())
	h.replaceCluster("new fleet", fleet, 0)
}

func (h *tokenHistory) upgrade() {
	h.logf("upgrade")
	h.cluster.Raise(NewestLevel)
	h.unapplied = append(h.unapplied, &Entry{Level: NewestLevel})
}

// runTokenHistory checks one random history, and returns the number of restores that it checked.
func runTokenHistory(t *testing.T, seed uint64) int {
	const restores = 12
	h := &tokenHistory{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, now: noon}
	h.logf("seed %d", seed)
	level := []Level{Level6, NewestLevel}[seed%2]
	h.startFleet(level)
	if h.IntN(2) == 0 { // a cluster that is not a fleet starts at zxid 0
		h.cluster.zxid = 0
		h.stopReplica()
	}
	h.write()
	h.backUp()

	between := []func(){h.write, h.write, h.backUp, h.backUp, h.stopReplica, h.wait}
	kinds := []func(){
		h.restoreOffline, h.restoreOffline, h.restoreOnline, h.restoreOnline, h.recoverRepeatedly,
		h.recoverRepeatedly, h.recoverReplica, h.recoverReplica, h.restoreWithEarlierRelease,
		h.upgrade, func() { h.startFleet(NewestLevel) },
	}
	for range restores {
		h.wait()
		kinds[h.IntN(len(kinds))]()
		for range h.IntN(4) {
			between[h.IntN(len(between))]()
		}
	}
	h.write()
	return h.checked
}

func TestTokensIncreaseAcrossRandomRestores(t *testing.T) {
	seeds, checked := longtest.Pick[uint64](200, 5000), 0
	for seed := range seeds {
		checked += runTokenHistory(t, seed)
	}
	if want := 4 * int(seeds); checked < want {
		t.Errorf("checked %d restores, want at least %d that no exception covers", checked, want)
	}
}
