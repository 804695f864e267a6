package jute

import "fmt"

// PasswordLen is the length of every session password.
const PasswordLen = 16

// ConnectRequest opens a connection. It is a client's only frame without a header.
type ConnectRequest struct {
	ProtocolVersion int32
	LastZxidSeen    int64
	Timeout         int32 // requested session timeout in milliseconds
	SessionID       int64 // 0 to open a new session
	Password        []byte
	HasReadOnly     bool // the ReadOnly byte is present; old clients omit it
	ReadOnly        bool
}

func (r *ConnectRequest) Decode(d *Decoder) error {
	r.ProtocolVersion, r.LastZxidSeen, r.Timeout = d.Int(), d.Long(), d.Int()
	r.SessionID, r.Password = d.Long(), d.Buffer()
	if r.HasReadOnly = d.err == nil && d.Len() > 0; r.HasReadOnly {
		r.ReadOnly = d.Bool()
	}
	return d.err
}

func (r *ConnectRequest) Append(b []byte) []byte {
	b = AppendInt(b, r.ProtocolVersion)
	b = AppendLong(b, r.LastZxidSeen)
	b = AppendInt(b, r.Timeout)
	b = AppendLong(b, r.SessionID)
	b = AppendBuffer(b, r.Password)
	if r.HasReadOnly {
		b = AppendBool(b, r.ReadOnly)
	}
	return b
}

// ConnectResponse is the reply to a ConnectRequest. The zero value, regardless of HasReadOnly,
// reports an expired session.
type ConnectResponse struct {
	ProtocolVersion int32
	Timeout         int32 // negotiated session timeout in milliseconds
	SessionID       int64
	Password        [PasswordLen]byte
	HasReadOnly     bool // must match the request, because clients expect an exact length
	ReadOnly        bool
}

func (r *ConnectResponse) Append(b []byte) []byte {
	b = AppendInt(b, r.ProtocolVersion)
	b = AppendInt(b, r.Timeout)
	b = AppendLong(b, r.SessionID)
	b = AppendBuffer(b, r.Password[:])
	if r.HasReadOnly {
		b = AppendBool(b, r.ReadOnly)
	}
	return b
}

func (r *ConnectResponse) Decode(d *Decoder) error {
	r.ProtocolVersion, r.Timeout, r.SessionID = d.Int(), d.Int(), d.Long()
	if p := d.Buffer(); d.err == nil && copy(r.Password[:], p) != len(p) {
		d.fail(fmt.Errorf("%w: the session password has an invalid length of %d bytes", ErrLength, len(p)))
	}
	if r.HasReadOnly = d.err == nil && d.Len() > 0; r.HasReadOnly {
		r.ReadOnly = d.Bool()
	}
	return d.err
}

// RequestHeader begins every request except a ConnectRequest.
type RequestHeader struct {
	Xid int32
	Op  Opcode
}

// RequestHeaderLen is the length of a RequestHeader. No request is shorter.
const RequestHeaderLen = 8

func (h *RequestHeader) Decode(d *Decoder) error {
	h.Xid, h.Op = d.Int(), Opcode(d.Int())
	return d.err
}

func (h *RequestHeader) Append(b []byte) []byte {
	return AppendInt(AppendInt(b, h.Xid), int32(h.Op))
}

// ReplyHeader begins every reply and every event.
type ReplyHeader struct {
	Xid  int32
	Zxid int64
	Code Code
}

func (h *ReplyHeader) Decode(d *Decoder) error {
	h.Xid, h.Zxid, h.Code = d.Int(), d.Long(), Code(d.Int())
	return d.err
}

func (h *ReplyHeader) Append(b []byte) []byte {
	return AppendInt(AppendLong(AppendInt(b, h.Xid), h.Zxid), int32(h.Code))
}

// Stat is a znode's metadata.
type Stat struct {
	Czxid, Mzxid, Ctime, Mtime  int64
	Version, Cversion, Aversion int32
	EphemeralOwner              int64
	DataLength, NumChildren     int32
	Pzxid                       int64
}

func (s *Stat) Append(b []byte) []byte {
	b = AppendLong(AppendLong(AppendLong(AppendLong(b, s.Czxid), s.Mzxid), s.Ctime), s.Mtime)
	b = AppendInt(AppendInt(AppendInt(b, s.Version), s.Cversion), s.Aversion)
	b = AppendLong(b, s.EphemeralOwner)
	b = AppendInt(AppendInt(b, s.DataLength), s.NumChildren)
	return AppendLong(b, s.Pzxid)
}

func (s *Stat) Decode(d *Decoder) error {
	s.Czxid, s.Mzxid, s.Ctime, s.Mtime = d.Long(), d.Long(), d.Long(), d.Long()
	s.Version, s.Cversion, s.Aversion = d.Int(), d.Int(), d.Int()
	s.EphemeralOwner = d.Long()
	s.DataLength, s.NumChildren = d.Int(), d.Int()
	s.Pzxid = d.Long()
	return d.err
}

// ACL is one entry of an access control list.
type ACL struct {
	Perms  int32
	Scheme NullString
	ID     string
}

// aclLen is the minimal length of an ACL entry: its permissions and two lengths.
const aclLen = 12

// ACLs reads a vector of ACL entries. It returns nil for a null vector.
func (d *Decoder) ACLs() []ACL {
	n := d.count(aclLen)
	if n < 0 {
		return nil
	}
	vs := make([]ACL, n)
	for i := range vs {
		vs[i] = ACL{Perms: d.Int(), Scheme: d.NullString()}
		if id := d.NullString(); id.Valid || !parsesID(vs[i].Scheme.S) {
			vs[i].ID = id.S
		} else {
			d.fail(ErrNull)
		}
	}
	if d.err != nil {
		return nil
	}
	return vs
}

// parsesID reports whether ZooKeeper examines the ID of an ACL entry with the given scheme, so that
// a null ID is a marshalling error. "auth" ignores the ID, and a null or unknown scheme makes the
// ACL invalid whatever its ID.
func parsesID(scheme string) bool {
	switch scheme {
	case "world", "digest", "ip", "sasl", "x509":
		return true
	}
	return false
}

// AppendACLs appends a vector of ACL entries. A nil vs is encoded as null.
func AppendACLs(b []byte, vs []ACL) []byte {
	if vs == nil {
		return AppendInt(b, -1)
	}
	b = AppendInt(b, int32(len(vs)))
	for i := range vs {
		b = AppendInt(b, vs[i].Perms)
		b = AppendNullString(b, vs[i].Scheme)
		b = AppendString(b, vs[i].ID)
	}
	return b
}

// SyncConnected is the state in every event that a server sends.
const SyncConnected = 3

// WatcherEvent is the notification that a client receives when a watch fires.
type WatcherEvent struct {
	Type  int32
	State int32
	Path  string
}

func (e *WatcherEvent) Append(b []byte) []byte {
	return AppendString(AppendInt(AppendInt(b, e.Type), e.State), e.Path)
}

func (e *WatcherEvent) Decode(d *Decoder) error {
	e.Type, e.State, e.Path = d.Int(), d.Int(), d.String()
	return d.err
}
