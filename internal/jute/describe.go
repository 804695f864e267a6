package jute

// Facts are what a request says of itself, whatever its type.
type Facts struct {
	Path  string // of a multi, that of its first part; empty: it has none
	Watch bool   // it arms a watch
	Data  []byte // that it writes; a part of the decoded bytes
	// Of a create: what kind of znode it makes.
	Ephemeral, Sequential bool
}

// Describe reads the facts of a request of type o. The record may be cut off behind them.
func (d *Decoder) Describe(o Opcode) (f Facts) {
	switch o {
	case OpPing, OpCloseSession, OpCreateSession, OpAuth, OpSASL, OpWhoAmI, OpReconfig:
	case OpSetWatches, OpSetWatches2:
		f.Watch = true
	case OpMulti, OpMultiRead:
		var part MultiHeader
		if part.Decode(d) == nil && !part.Done {
			f.Path = d.NullString().S
		}
	case OpAddWatch:
		f.Path, f.Watch = d.NullString().S, true
	case OpExists, OpGetData, OpGetChildren, OpGetChildren2:
		f.Path, f.Watch = d.NullString().S, d.Bool()
	case OpSetData:
		f.Path, f.Data = d.NullString().S, d.Buffer()
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL:
		f.Path, f.Data = d.NullString().S, d.Buffer()
		for range max(0, d.count(aclLen)) {
			d.Int()
			d.Buffer() // the scheme, and then the id
			d.Buffer()
		}
		mode := d.Int()
		f.Ephemeral, f.Sequential = mode == 1 || mode == 3, mode == 2 || mode == 3 || mode == 6
	default:
		f.Path = d.NullString().S
	}
	return f
}
