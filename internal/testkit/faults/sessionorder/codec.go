package sessionorder

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// The flags of a create request.
const (
	ephemeralFlag  = 1
	sequentialFlag = 2
)

// journalEntry is the format of a journal znode's name: the write's ID, before the sequence number.
const journalEntry = "%d-"

// credentials are the digest credentials that can access protected znodes.
var credentials = []string{"alice:first", "bob:second"}

func identityOf(credential string) tiers.Identity {
	user, password, _ := strings.Cut(credential, ":")
	return config.Digest(user, password)
}

// aclOf returns the ACL with which a znode is created.
func (r *run) aclOf(znode string) (list []jute.ACL) {
	grant := func(scheme, id string) {
		list = append(list, jute.ACL{Perms: 31, Scheme: jute.NullString{S: scheme, Valid: true}, ID: id})
	}
	if !r.scenario.protected || path.Dir(znode) == "/" {
		grant("world", "anyone")
		return list
	}
	for _, c := range credentials {
		grant("digest", identityOf(c).ID)
	}
	return list
}

func (r *run) nodeOp(s step, id int) jute.NodeOp {
	op := jute.NodeOp{Op: s.op, Path: s.path, Data: r.scenario.Stress.padded(id), Version: -1}
	if s.op != jute.OpCreate {
		return op
	}
	op.ACL = r.aclOf(s.path)
	if s.path != ephemeralDir && atOrBelow(s.path, ephemeralDir) {
		op.Flags = ephemeralFlag
	}
	return op
}

// operations returns the operations of a request, including its journal entry.
func (r *run) operations(q *request) (ops []jute.NodeOp) {
	for _, s := range q.steps {
		ops = append(ops, r.nodeOp(s, q.id))
	}
	if q.writes() && q.group != nil && q.group.owner == nil {
		entry := r.nodeOp(step{jute.OpCreate, journalDir + "/" + fmt.Sprintf(journalEntry, q.id)}, 0)
		entry.Flags = sequentialFlag
		ops = append(ops, entry)
	}
	return ops
}

// encode returns the record of a request with the given operations. lastZxid is needed only for
// setWatches.
func encode(r *request, ops []jute.NodeOp, lastZxid int64) []byte {
	switch r.op {
	case jute.OpCloseSession:
		return nil
	case jute.OpMulti, jute.OpMultiRead:
		return jute.AppendMulti(nil, ops)
	case jute.OpSync:
		return jute.AppendString(nil, r.steps[0].path)
	case jute.OpRemoveWatches:
		return (&jute.PathInt{Path: r.watches[0].path, Value: jute.WatchAny}).Append(nil)
	case jute.OpAddWatch:
		q := jute.PathInt{Path: r.watches[0].path, Value: jute.AddPersistent}
		if r.watches[0].kind == recursiveWatch {
			q.Value = jute.AddRecursive
		}
		return q.Append(nil)
	case jute.OpSetWatches2:
		paths := func(kind watchKind) []string {
			list := []string{}
			for _, w := range r.watches {
				if w.kind == kind {
					list = append(list, w.path)
				}
			}
			return list
		}
		q := jute.SetWatches{
			Since: lastZxid, Data: paths(dataWatch), Exist: paths(existWatch),
			Children: paths(childWatch), Persistent: paths(persistentWatch),
			Recursive: paths(recursiveWatch),
		}
		return q.Append(nil, true)
	}
	ops[0].Watch = len(r.watches) > 0
	return ops[0].Append(nil)
}

// decode stores a response's code and observations in r.
func decode(r *request, reply zkclient.Reply) error {
	d := jute.NewDecoder(reply.Body)
	r.code = reply.Code
	if r.op != jute.OpMulti && r.op != jute.OpMultiRead {
		if len(r.steps) > 0 {
			r.observe(r.steps[0], reply.Code, d)
		}
		return d.Err()
	}
	for i := 0; d.Len() > 0; i++ {
		var h jute.MultiHeader
		if err := h.Decode(d); err != nil || h.Done {
			return err
		}
		if r.op == jute.OpMulti && h.Op != jute.OpError {
			return nil // the results of a successful multi are not needed
		}
		code := jute.CodeOK
		if h.Op == jute.OpError {
			code = jute.Code(d.Int())
		}
		if code == jute.CodeRuntimeInconsistency {
			continue
		}
		if code != jute.CodeOK && (r.op == jute.OpMulti || code != jute.CodeNoNode) {
			r.code = code
		}
		if i < len(r.steps) {
			r.observe(r.steps[i], code, d)
		}
	}
	return d.Err()
}

// observe decodes the result of one step.
func (r *request) observe(s step, code jute.Code, d *jute.Decoder) {
	o := observation{path: s.path}
	var stat jute.Stat
	switch {
	case code == jute.CodeNoNode:
		o.aspect = missing
	case code == jute.CodeNodeExists:
		o.aspect = present
	case code != jute.CodeOK:
		return
	case s.op == jute.OpGetData:
		o.aspect, o.text = data, unpadded(d.Buffer())
		_ = stat.Decode(d) // d keeps the error
	case s.op == jute.OpExists:
		_ = stat.Decode(d)
		o.aspect, o.text = length, strconv.Itoa(unpaddedLength(stat.DataLength))
	case slices.Contains([]jute.Opcode{jute.OpGetChildren, jute.OpGetChildren2}, s.op):
		o.aspect, o.text = children, formatNames(d.Strings())
	default:
		return
	}
	if s.op == jute.OpGetChildren2 && code == jute.CodeOK {
		_ = stat.Decode(d)
	}
	r.shown, r.modified = append(r.shown, o), max(r.modified, stat.Mzxid, stat.Pzxid)
}
