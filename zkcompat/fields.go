package zkcompat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Fields is the ordered result of an AdminServer command. It is encoded as a JSON object.
type Fields []Field

// Field is one named value in Fields. Value must be encodable as JSON, and may be a nested Fields.
type Field struct {
	Name  string
	Value any
}

// MarshalJSON encodes the fields as a JSON object, preserving their order.
func (fs Fields) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, f := range fs {
		if i > 0 {
			b.WriteByte(',')
		}
		name, err := json.Marshal(f.Name)
		if err != nil {
			return nil, fmt.Errorf("zkcompat: encode the name %q: %w", f.Name, err)
		}
		value, err := json.Marshal(f.Value)
		if err != nil {
			return nil, fmt.Errorf("zkcompat: encode %s: %w", f.Name, err)
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// add appends a field.
func (fs *Fields) add(name string, value any) { *fs = append(*fs, Field{name, value}) }

// ms returns d in whole milliseconds, the unit in which ZooKeeper reports durations.
func ms(d time.Duration) int64 { return d.Milliseconds() }

// decimal formats d in milliseconds as a JSON number with one to four decimal places.
func decimal(d time.Duration) json.Number {
	t := strings.TrimRight(strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', 4, 64),
		"0")
	if strings.HasSuffix(t, ".") {
		t += "0"
	}
	return json.Number(t)
}
