package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/strata-coord/strata/tiers"
)

// Origin names one start of one member, under which it numbers its txns.
type Origin struct{ Member, Incarnation uint32 }

// write is the id of the origin's txn n.
func (o Origin) write(n uint64) tiers.WriteID {
	return tiers.WriteID{Member: o.Member, Incarnation: o.Incarnation, Number: n}
}

// Entry is one entry of the raft log. What is not set is not done.
type Entry struct {
	At        int64   // the leader's clock, milliseconds since the Unix epoch
	Batches   []Batch // txns of members, in this order
	TermStart *TermStart
	Register  *Registration
	Key       []byte // the cluster's secret; the first one counts
	Expire    []Expiry
	Reap      []Reaping
	// EnforceQuota: hard limits of quotas count for the txns of this entry.
	EnforceQuota bool
	Standings    []Standing
	Config       []byte // lines of the members for ConfigPath, without that of the version
	Seal         []Sealing
	Stage        *Stage
	// Level raises the cluster's, before anything else of the entry is applied; 0 does not.
	Level Level
	// Settings replace the cluster's; see Tree.Settings.
	Settings []byte
	History  *History // replaces the rules; see Tree.SetHistory
}

// Batch is txns of one origin: Txns[i] has the number First+i.
type Batch struct {
	Origin Origin
	First  uint64
	Txns   []tiers.Txn
}

// Expiry ends a session unless it was opened or moved after Since.
type Expiry struct {
	Session tiers.SessionID
	Since   tiers.Zxid
}

// Registration asks for a member number.
type Registration struct {
	Name     string
	Identity [16]byte
}

// TermStart is the first command of a leader.
type TermStart struct{ Member string }

// An encoded entry or batch is: version (1 byte), CRC-32C of the rest (4 bytes, big-endian), and
// one msgpack array, of arrays in the order of the fields of the types. What is not set is nil; an
// entry's fields from Reap on are left out at the end if they are not set, as they are in entries
// of versions that did not know them.
const (
	entryVersion = 1
	headerSize   = 5
)

// An entry has at least the fields up to Expire, and those up to the last one that is set.
const (
	minFields = 6 + iota
	reapField
	enforceField
	standingsField
	configField
	sealField
	stageField
	levelField // from level 1 on, as the next
	settingsField
	historyField // the last one
)

// The least bytes that one takes, encoded: no array is believed to be longer than its bytes allow.
const (
	minBatchSize    = 5
	minTxnSize      = 5
	minOpSize       = 9
	minIdentitySize = 3
	minACLSize      = 4
	minExpirySize   = 3
	minReapingSize  = 3
	minStandingSize = 3
	minSealingSize  = 6
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	// ErrVersion: written by a version that this one cannot read.
	ErrVersion = errors.New("unknown version")
	// ErrChecksum: the bytes are not those that were written.
	ErrChecksum = errors.New("checksum does not match")
)

func addChecksum(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+1:], crc32.Checksum(b[start+headerSize:], castagnoli))
	return b
}

func verifyChecksum(b []byte) (*reader, error) {
	switch {
	case len(b) < headerSize:
		return nil, fmt.Errorf("%w: %d bytes", errMalformed, len(b))
	case b[0] != entryVersion:
		return nil, fmt.Errorf("%w: %d", ErrVersion, b[0])
	case binary.BigEndian.Uint32(b[1:]) != crc32.Checksum(b[headerSize:], castagnoli):
		return nil, ErrChecksum
	}
	return &reader{b: b[headerSize:]}, nil
}

// CheckEntry tells whether the bytes of an entry are those that were written. Error: ErrChecksum.
// What this version can't read is not its to judge.
func CheckEntry(b []byte) error {
	if _, err := verifyChecksum(b); errors.Is(err, ErrChecksum) {
		return ErrChecksum
	}
	return nil
}

// AppendEntry appends e, encoded, to b.
func AppendEntry(b []byte, e *Entry) []byte {
	start := len(b)
	b = append(b, entryVersion, 0, 0, 0, 0)
	fields := minFields
	switch {
	case e.History != nil:
		fields = historyField
	case len(e.Settings) > 0:
		fields = settingsField
	case e.Level > 0:
		fields = levelField
	case e.Stage != nil:
		fields = stageField
	case len(e.Seal) > 0:
		fields = sealField
	case len(e.Config) > 0:
		fields = configField
	case len(e.Standings) > 0:
		fields = standingsField
	case e.EnforceQuota:
		fields = enforceField
	case len(e.Reap) > 0:
		fields = reapField
	}
	b = appendInt(appendArray(b, fields), e.At)
	b = appendArray(b, len(e.Batches))
	for i := range e.Batches {
		b = appendBatch(b, &e.Batches[i])
	}
	if e.TermStart == nil {
		b = appendNil(b)
	} else {
		b = appendString(appendArray(b, 1), e.TermStart.Member)
	}
	if e.Register == nil {
		b = appendNil(b)
	} else {
		b = appendBytes(appendString(appendArray(b, 2), e.Register.Name), e.Register.Identity[:])
	}
	b = appendBytes(b, e.Key)
	b = appendArray(b, len(e.Expire))
	for _, x := range e.Expire {
		b = appendInt(appendInt(appendArray(b, 2), int64(x.Session)), int64(x.Since))
	}
	if fields >= reapField {
		b = appendArray(b, len(e.Reap))
		for _, x := range e.Reap {
			b = appendInt(appendString(appendArray(b, 2), x.Path), int64(x.Czxid))
		}
	}
	if fields >= enforceField {
		enforced := uint64(0)
		if e.EnforceQuota {
			enforced = 1
		}
		b = appendUint(b, enforced)
	}
	if fields >= standingsField {
		b = appendArray(b, len(e.Standings))
		for _, x := range e.Standings {
			b = appendUint(appendUint(appendArray(b, 2), uint64(x.Member)), uint64(x.Rank))
		}
	}
	if fields >= configField {
		b = appendBytes(b, e.Config)
	}
	if fields >= sealField {
		b = appendArray(b, len(e.Seal))
		for _, x := range e.Seal {
			b = appendUint(appendArray(b, 5), uint64(x.Write.Member))
			b = appendUint(appendUint(b, uint64(x.Write.Incarnation)), x.Write.Number)
			b = appendUint(appendInt(b, int64(x.Session)), uint64(x.Request))
		}
	}
	if fields >= stageField {
		b = appendMaybeStage(b, e.Stage)
	}
	if fields >= levelField {
		b = appendUint(b, uint64(e.Level))
	}
	if fields >= settingsField {
		b = appendBytes(b, e.Settings)
	}
	if fields >= historyField {
		b = appendHistory(b, e.History)
	}
	return addChecksum(b, start)
}

// DecodeEntry reads an entry. Its Data, Key, Config, Stage and Settings share b's memory: b must
// not change while the entry is used. Errors: ErrVersion, ErrChecksum, malformed msgpack.
func DecodeEntry(b []byte) (*Entry, error) {
	r, err := verifyChecksum(b)
	if err != nil {
		return nil, fmt.Errorf("tree: decode an entry: %w", err)
	}
	e := &Entry{}
	if r.entry(e); r.err == nil {
		r.end()
	}
	if r.err != nil {
		return nil, fmt.Errorf("tree: decode an entry: %w", r.err)
	}
	return e, nil
}

// AppendBatch appends x, encoded for its way to the leader, to b.
func AppendBatch(b []byte, x *Batch) []byte {
	start := len(b)
	return addChecksum(appendBatch(append(b, entryVersion, 0, 0, 0, 0), x), start)
}

// DecodeBatch reads a batch; its bytes share b's memory. Errors as DecodeEntry.
func DecodeBatch(b []byte) (*Batch, error) {
	r, err := verifyChecksum(b)
	if err != nil {
		return nil, fmt.Errorf("tree: decode a batch: %w", err)
	}
	x := &Batch{}
	r.batch(x)
	if r.end(); r.err != nil {
		return nil, fmt.Errorf("tree: decode a batch: %w", r.err)
	}
	return x, nil
}

func (r *reader) entry(e *Entry) {
	fields := r.array(1)
	switch {
	case r.err != nil:
	case fields > historyField:
		r.err = fmt.Errorf("%w: it has %d fields, and this program knows %d",
			ErrVersion, fields, historyField)
		return
	case fields < minFields:
		r.fail("too few fields")
	}
	e.At = r.int()
	if n := r.array(minBatchSize); n > 0 {
		e.Batches = make([]Batch, n)
		for i := range e.Batches {
			r.batch(&e.Batches[i])
		}
	}
	if !r.absent() {
		r.fields(1)
		e.TermStart = &TermStart{Member: r.string()}
	}
	if !r.absent() {
		r.fields(2)
		e.Register = &Registration{Name: r.string()}
		r.identity(&e.Register.Identity)
	}
	e.Key = r.bytes()
	if n := r.array(minExpirySize); n > 0 {
		e.Expire = make([]Expiry, n)
		for i := range e.Expire {
			r.fields(2)
			e.Expire[i] = Expiry{tiers.SessionID(r.int()), tiers.Zxid(r.int())}
		}
	}
	if fields < reapField {
		return
	}
	if n := r.array(minReapingSize); n > 0 {
		e.Reap = make([]Reaping, n)
		for i := range e.Reap {
			r.fields(2)
			e.Reap[i] = Reaping{r.string(), tiers.Zxid(r.int())}
		}
	}
	if fields >= enforceField {
		e.EnforceQuota = r.uint() != 0
	}
	if fields < standingsField {
		return
	}
	if n := r.array(minStandingSize); n > 0 {
		e.Standings = make([]Standing, n)
		for i := range e.Standings {
			r.fields(2)
			e.Standings[i] = Standing{r.uint32(), Rank(r.small())}
		}
	}
	if fields < configField {
		return
	}
	if b := r.bytes(); len(b) > 0 {
		e.Config = b
	}
	if fields < sealField {
		return
	}
	if n := r.array(minSealingSize); n > 0 {
		e.Seal = make([]Sealing, n)
		for i := range e.Seal {
			r.fields(5)
			e.Seal[i] = Sealing{
				Write:   Origin{r.uint32(), r.uint32()}.write(r.uint()),
				Session: tiers.SessionID(r.int()), Request: tiers.RequestID(r.uint()),
			}
		}
	}
	if fields >= stageField && r.err == nil && !r.absent() {
		e.Stage = r.stage()
	}
	if fields >= levelField {
		if r.err == nil && r.absent() { // this program writes a number, or no such field
			r.err = fmt.Errorf("%w: its level is not set", ErrVersion)
			return
		}
		e.Level = Level(r.uint32())
	}
	if fields >= settingsField {
		if b := r.bytes(); len(b) > 0 {
			e.Settings = b
		}
	}
	if fields >= historyField {
		e.History = r.history()
	}
	if r.err == nil {
		r.err = e.Level.known()
	}
}

func appendBatch(b []byte, x *Batch) []byte {
	b = appendUint(appendArray(b, 4), uint64(x.Origin.Member))
	b = appendUint(appendUint(b, uint64(x.Origin.Incarnation)), x.First)
	b = appendArray(b, len(x.Txns))
	for i := range x.Txns {
		b = appendTxn(b, &x.Txns[i])
	}
	return b
}

func (r *reader) batch(x *Batch) {
	r.fields(4)
	x.Origin = Origin{r.uint32(), r.uint32()}
	x.First = r.uint()
	if n := r.array(minTxnSize); n > 0 {
		x.Txns = make([]tiers.Txn, n)
		for i := range x.Txns {
			r.txn(&x.Txns[i])
		}
	}
}
