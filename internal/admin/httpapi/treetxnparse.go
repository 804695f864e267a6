package httpapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// This file reads tokens instead of decoding into a struct, which would treat a null as an absent
// condition, and allocate for any number of operations.

const maxTxnOps = 10_000

var (
	errTooManyOps = fmt.Errorf("a transaction is limited to %d operations: split it", maxTxnOps)
	errNoList     = errors.New(`want one JSON array of objects in UTF-8, such as [{"op": "put", "path": "/a", "value": "1"}]`)
)

// opKinds has the equivalent ZooKeeper request of each operation, and its fields other than op and
// path.
var opKinds = map[string]struct {
	opcode jute.Opcode
	fields []string
}{
	"put": {jute.OpSetData, []string{
		"value", "value_base64", "if_version", "if_changed_zxid", "if_created_zxid", "if_missing", "ttl",
	}},
	"create": {jute.OpCreate, []string{"value", "value_base64", "ttl", "sequential"}},
	"delete": {jute.OpDelete, []string{"if_version", "if_changed_zxid", "if_created_zxid", "missing_ok"}},
	"check":  {jute.OpExists, []string{"if_version", "if_changed_zxid", "if_created_zxid", "if_missing"}},
	"get":    {jute.OpGetData, nil},
}

// txnOp is one operation of POST /v1/tree/txn.
type txnOp struct {
	kind    string // a key of opKinds
	path    string
	value   []byte
	options []data.Option

	compares, ifMissing bool // which kinds of conditions are among the options
}

func (op *txnOp) hasValue() bool { return op.kind == "put" || op.kind == "create" }
func (op *txnOp) writes() bool   { return op.hasValue() || op.kind == "delete" }

// parseOps parses a list of operations. The decoder rejects duplicate names and invalid UTF-8.
func parseOps(text []byte) (ops []txnOp, _ error) {
	d := jsontext.NewDecoder(bytes.NewBuffer(text))
	if t, _ := d.ReadToken(); t.Kind() != '[' {
		return nil, errNoList
	}
	for d.PeekKind() == '{' {
		if len(ops) == maxTxnOps {
			return nil, errTooManyOps
		}
		var op txnOp
		if err := op.parse(d); err != nil {
			return nil, fmt.Errorf("operation %d: %.512s", len(ops), err.Error())
		}
		ops = append(ops, op)
	}

	if t, err := d.ReadToken(); err != nil {
		return nil, err
	} else if t.Kind() != ']' {
		return nil, errNoList
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("more data follows the list: %w", errNoList)
	}
	return ops, nil
}

// parse reads the object at which d stands.
func (op *txnOp) parse(d *jsontext.Decoder) error {
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	fields := make([]string, 0, 8)
	for {
		t, err := d.ReadToken()
		if err != nil {
			return err
		} else if t.Kind() == '}' {
			return op.validate(fields)
		}
		name := t.String()
		v, err := d.ReadValue()
		if err != nil {
			return err
		}
		if err := op.set(name, v); err != nil {
			return fmt.Errorf("field %.64q: %w", name, err)
		}
		fields = append(fields, name)
	}
}

// set stores the value v of the named field.
func (op *txnOp) set(name string, v jsontext.Value) error {
	switch name {
	case "op", "path", "value", "value_base64", "ttl":
		if v.Kind() != '"' {
			return errors.New("want a string")
		}
		return op.setText(name, v)
	case "if_changed_zxid", "if_created_zxid":
		if v.Kind() != '"' {
			return errors.New(`want a string like "0x1f", because a JSON number can lose digits`)
		}
		op.compares = true
		return op.setText(name, v)
	case "if_version":
		version, err := strconv.ParseUint(string(v), 10, 31)
		if err != nil {
			return errors.New("want an integer from 0 to 2147483647, or use if_changed_zxid")
		}
		op.compares = true
		op.options = append(op.options, data.IfVersion(int32(version)))
		return nil
	case "if_missing":
		op.ifMissing = v.Kind() == 't'
		return op.setFlag(v, data.IfMissing())
	case "missing_ok":
		return op.setFlag(v, data.MissingOK())
	case "sequential":
		return op.setFlag(v, data.Sequential())
	}
	return errors.New("unknown field: GET /v1/openapi.yaml lists the fields")
}

// setText stores the JSON string v. It unquotes v into bytes, because a string would be a further
// copy of a znode's value, which can be as large as the body.
func (op *txnOp) setText(name string, v jsontext.Value) error {
	text, err := jsontext.AppendUnquote(nil, v)
	if err != nil {
		return err
	}
	switch name {
	case "op":
		op.kind = string(text)
	case "path":
		op.path = string(text)
	case "value":
		op.value = text
	case "value_base64":
		op.value, err = base64.StdEncoding.AppendDecode([]byte{}, text)
	case "ttl":
		ttl, err := confparse.ParseDuration(string(text))
		op.options = append(op.options, data.TTL(ttl))
		return err
	default:
		zxid, err := api.ParseZxid(string(text))
		condition := data.IfMzxid
		if name == "if_created_zxid" {
			condition = data.IfCzxid
		}
		op.options = append(op.options, condition(zxid))
		return err
	}
	return err
}

func (op *txnOp) setFlag(v jsontext.Value, option data.Option) error {
	if v.Kind() == 't' {
		op.options = append(op.options, option)
	} else if v.Kind() != 'f' {
		return errors.New("want true or false")
	}
	return nil
}

// validate checks the combination of the given fields. data.Txn checks the path and the TTL.
func (op *txnOp) validate(fields []string) error {
	kind, known := opKinds[op.kind]
	switch {
	case !known:
		return fmt.Errorf(`field "op" is %.64q: want put, create, delete, check or get`, op.kind)
	case !slices.Contains(fields, "path"):
		return errors.New(`the field "path" is required`)
	case slices.Contains(fields, "value") && slices.Contains(fields, "value_base64"):
		return errors.New("pass only one of value and value_base64")
	case op.ifMissing && op.compares:
		return errors.New("if_missing cannot be combined with another condition")
	}
	for _, name := range fields {
		if name != "op" && name != "path" && !slices.Contains(kind.fields, name) {
			return fmt.Errorf("%s has no field %q: its fields are %s", op.kind, name,
				strings.Join(append([]string{"op", "path"}, kind.fields...), ", "))
		}
	}
	return nil
}
