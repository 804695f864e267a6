package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Origin identifies one incarnation (one start) of a member. Transactions are numbered per origin.
type Origin struct{ Member, Incarnation uint32 }

// write returns the cluster-wide ID of transaction number n from this incarnation of a member.
func (o Origin) write(n uint64) tiers.WriteID {
	return tiers.WriteID{Member: o.Member, Incarnation: o.Incarnation, Number: n}
}

// Entry is the payload of one Raft log entry. Each field is an optional command, which is skipped
// if it has its zero value.
type Entry struct {
	At        int64   // the leader's timestamp in Unix milliseconds
	Batches   []Batch // client transactions, applied in this order
	TermStart *TermStart
	Register  *Registration
	Key       []byte // the cluster's secret; only the first one takes effect
	Expire    []Expiry
	Reap      []Reaping
	// EnforceQuota enables hard quota limits for the transactions in this entry.
	EnforceQuota bool
	Standings    []Standing
	Config       []byte // server lines for ConfigPath, without the version line
	Seal         []Sealing
	Stage        *Stage
	// Level, if not 0, raises the cluster's feature level before the rest of the entry is applied.
	Level Level
	// Settings replaces the cluster settings; see Tree.Settings.
	Settings []byte
	History  *History // replaces the history rules; see Tree.SetHistory
	// ReapAsOf is the zxid at which the leader found the TTL znodes in Reap expired; see Tree.Reap.
	ReapAsOf tiers.Zxid
	Rewind   int64 // sets the tree's time back to this value; see Tree.Rewind
	Graft    *Graft
	// FirstZxid is the zxid after which a new cluster starts with Key, or a new log with ChangeLogs.
	FirstZxid tiers.Zxid
	Terminate tiers.SessionID // a session that an administrator ends; see Tree.Terminate
	// ChangeLogs replaces the configuration of the change logs; see Tree.SetChangeLogs.
	ChangeLogs *ChangeLogConfig
}

// Batch holds consecutively numbered transactions that one incarnation of a member has submitted.
// Txns[i] has the number First+i.
type Batch struct {
	Origin Origin
	First  uint64
	Txns   []tiers.Txn
}

// Expiry is a command that expires a session, unless the session was reopened or moved after the
// zxid Since.
type Expiry struct {
	Session tiers.SessionID
	Since   tiers.Zxid
}

// Registration is a command that assigns a member number to a name and data directory identity.
type Registration struct {
	Name     string
	Identity [16]byte
}

// TermStart is the first command that a new leader commits. Member is the leader's name.
type TermStart struct{ Member string }

// An encoded entry or batch consists of a version (1 byte), the CRC-32C of the remainder (4 bytes,
// big-endian), and a msgpack array. Structs are encoded as arrays in field order, and nil pointers
// and nil byte slices as nil. Trailing unset fields of an entry, from Reap on, are omitted, so that
// releases that predate those fields can decode it.
const (
	entryVersion = 1
	headerSize   = 5
)

// These are the possible field counts of an encoded log entry. The encoding always has the fields
// of Entry up to Expire, and omits any unset trailing fields after that.
const (
	minFields = 6 + iota
	reapField
	enforceField
	standingsField
	configField
	sealField
	stageField
	levelField // this and the following fields require feature level 1
	settingsField
	historyField
	reapAsOfField // this and the following fields require feature level 4
	rewindField
	graftField
	firstZxidField // this and the following field require feature level 5
	terminateField
	changeLogsField // the highest count; it requires feature level 9
)

// These are the minimum encoded sizes of array elements. The decoder rejects an array length that
// the remaining input could not hold.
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

	// ErrVersion indicates that data was written in a format that this release cannot read.
	ErrVersion = errors.New("unsupported format version")
	// ErrChecksum indicates that data does not match its checksum.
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

// CheckEntry returns ErrChecksum if an encoded entry is corrupt. It accepts entries in a format
// that this release cannot read.
func CheckEntry(b []byte) error {
	if _, err := verifyChecksum(b); errors.Is(err, ErrChecksum) {
		return ErrChecksum
	}
	return nil
}

// AppendEntry appends the encoding of e to b.
func AppendEntry(b []byte, e *Entry) []byte {
	start := len(b)
	b = append(b, entryVersion, 0, 0, 0, 0)

	// The last field that is set determines how many are encoded.
	fields := minFields
	switch {
	case e.ChangeLogs != nil:
		fields = changeLogsField
	case e.Terminate != 0:
		fields = terminateField
	case e.FirstZxid != 0:
		fields = firstZxidField
	case e.Graft != nil:
		fields = graftField
	case e.Rewind != 0:
		fields = rewindField
	case e.ReapAsOf != 0:
		fields = reapAsOfField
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
		b = appendFlag(b, e.EnforceQuota)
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
		b = appendStage(b, e.Stage)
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
	if fields >= reapAsOfField {
		b = appendInt(b, int64(e.ReapAsOf))
	}
	if fields >= rewindField {
		b = appendInt(b, e.Rewind)
	}
	if fields >= graftField {
		b = appendGraft(b, e.Graft)
	}
	if fields >= firstZxidField {
		b = appendInt(b, int64(e.FirstZxid))
	}
	if fields >= terminateField {
		b = appendInt(b, int64(e.Terminate))
	}
	if fields >= changeLogsField {
		b = appendChangeLogConfig(b, e.ChangeLogs)
	}
	return addChecksum(b, start)
}

// DecodeEntry decodes a log entry. The byte slices in the result alias b, which must not be
// modified while the entry is in use. It returns ErrVersion, ErrChecksum or an error for malformed
// msgpack.
func DecodeEntry(b []byte) (*Entry, error) { return new(EntryDecoder).Decode(b) }

// EntryDecoder decodes entries into memory that it reuses, which stays in the CPU cache. The zero
// value is ready to use.
type EntryDecoder struct {
	txns []tiers.Txn
	ops  []tiers.Op
}

// Release invalidates e, the result of the last call of Decode, and lets the next call reuse its
// memory. Values that were taken from e, such as paths and data, remain valid.
func (d *EntryDecoder) Release(e *Entry) {
	txns, ops := 0, 0
	for _, b := range e.Batches {
		for i := range b.Txns {
			ops += len(b.Txns[i].Ops)
		}
		txns += len(b.Txns)
	}
	d.txns, d.ops = recycle(d.txns, txns), recycle(d.ops, ops)
}

// recycle returns a zeroed slice for decoding the next log entry, reusing s if it is large enough.
// used is the number of elements that the previous entry needed. The slice never grows beyond
// maxRetainedCap.
func recycle[T any](s []T, used int) []T {
	if used = min(used, maxRetainedCap); used > len(s) {
		return make([]T, min(2*used, maxRetainedCap))
	}
	clear(s[:used])
	return s
}

// Decode is like DecodeEntry. The caller must release each entry before it decodes the next.
func (d *EntryDecoder) Decode(b []byte) (*Entry, error) {
	r, err := verifyChecksum(b)
	if err != nil {
		return nil, fmt.Errorf("tree: decode an entry: %w", err)
	}
	r.txns, r.ops = d.txns, d.ops
	e := &Entry{}
	r.entry(e)
	if r.err == nil {
		r.end()
	}
	if r.err != nil {
		*d = EntryDecoder{}
		return nil, fmt.Errorf("tree: decode an entry: %w", r.err)
	}
	return e, nil
}

// AppendBatch appends the encoding of x to b, in the format in which a member forwards it to the
// leader.
func AppendBatch(b []byte, x *Batch) []byte {
	start := len(b)
	return addChecksum(appendBatch(append(b, entryVersion, 0, 0, 0, 0), x), start)
}

// DecodeBatch decodes a forwarded batch. Like DecodeEntry, it returns byte slices that alias b, and
// the same errors.
func DecodeBatch(b []byte) (*Batch, error) {
	r, err := verifyChecksum(b)
	if err != nil {
		return nil, fmt.Errorf("tree: decode a batch: %w", err)
	}
	x := &Batch{}
	r.batch(x)
	r.end()
	if r.err != nil {
		return nil, fmt.Errorf("tree: decode a batch: %w", r.err)
	}
	return x, nil
}

func (r *reader) entry(e *Entry) {
	fields := r.array(1)
	switch {
	case r.err != nil:
	case fields > changeLogsField:
		r.err = fmt.Errorf("%w: the log entry has %d fields, but this release supports %d",
			ErrVersion, fields, changeLogsField)
		return
	case fields < minFields:
		r.fail("an encoded record has too few fields")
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
		if r.err == nil && r.absent() { // this release writes a number or omits the field
			r.err = fmt.Errorf("%w: the log entry has an empty feature level", ErrVersion)
			return
		}
		e.Level = Level(r.uint32())
	}
	if fields >= settingsField {
		if b := r.bytes(); len(b) > 0 {
			e.Settings = b
		}
	}
	if fields >= historyField && !r.absent() {
		e.History = r.history()
	}
	if fields >= reapAsOfField {
		e.ReapAsOf = tiers.Zxid(r.int())
	}
	if fields >= rewindField {
		e.Rewind = r.int()
	}
	if fields >= graftField && !r.absent() {
		e.Graft = r.graft()
	}
	if fields >= firstZxidField {
		e.FirstZxid = tiers.Zxid(r.int())
	}
	if fields >= terminateField {
		e.Terminate = tiers.SessionID(r.int())
	}
	if fields >= changeLogsField {
		e.ChangeLogs = r.changeLogConfig()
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
		if n > len(r.txns) {
			r.txns = make([]tiers.Txn, n)
		}
		if n >= minSharingTxns && r.paths == nil {
			r.paths = new(strings.Builder)
		}
		x.Txns, r.txns = r.txns[:n:n], r.txns[n:]
		for i := range x.Txns {
			r.txn(&x.Txns[i])
		}
	}
}
