package jute

// Facts holds the properties of a request that traffic analysis and rate limits use.
type Facts struct {
	Path  string // the request's path, if any; for a multi, that of its first operation
	Watch bool   // the request sets a watch
	Data  []byte // the value that the request writes; aliases the input
	// Ephemeral and Sequential describe the znode that a create request creates.
	Ephemeral, Sequential bool
	// Conditional is set for a setData, setACL or delete request that expects a version.
	Conditional bool
}

// Describe decodes the Facts of a request with opcode o. The input may be truncated after the
// fields that it needs.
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
		f.Conditional = d.expectsVersion()
	case OpDelete:
		f.Path = d.NullString().S
		f.Conditional = d.expectsVersion()
	case OpSetACL:
		f.Path = d.NullString().S
		d.skipACL()
		f.Conditional = d.expectsVersion()
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL:
		f.Path, f.Data = d.NullString().S, d.Buffer()
		d.skipACL()
		mode := d.Int()
		f.Ephemeral, f.Sequential = mode == 1 || mode == 3, mode == 2 || mode == 3 || mode == 6
	default:
		f.Path = d.NullString().S
	}
	return f
}

func (d *Decoder) skipACL() {
	for range max(0, d.count(aclLen)) {
		d.Int()
		d.Buffer() // the entry's scheme and ID
		d.Buffer()
	}
}

// expectsVersion decodes a version, and reports whether it is present and not the wildcard -1.
func (d *Decoder) expectsVersion() bool { return d.Int() != -1 && d.Err() == nil }
