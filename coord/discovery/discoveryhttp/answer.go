package discoveryhttp

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// send writes a complete response.
func send(w http.ResponseWriter, kind string, body []byte) {
	httpjson.SetHeaders(w, kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the client disconnected or stopped reading
}

// encode returns v as one line of JSON.
func encode(v any) []byte {
	var b bytes.Buffer
	encodeTo(&b)(v)
	return b.Bytes()
}

// encodeTo returns a function that appends values to b as lines of JSON. Encoding cannot fail,
// because the values have this package's own types, and package discovery discards the stored times
// and numbers that JSON cannot represent.
func encodeTo(b *bytes.Buffer) func(any) {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	return func(v any) { _ = e.Encode(v) }
}

func sendJSON(w http.ResponseWriter, v any) { send(w, "application/json", encode(v)) }

// encodeService encodes a complete service as JSON, with one instance per line for readability.
func encodeService(s *servicejson.Service) []byte {
	var b bytes.Buffer
	add := encodeTo(&b)
	head := *s
	head.Instances = []servicejson.Instance{}
	add(&head)
	b.Truncate(b.Len() - len("]}\n"))
	for n := range s.Instances {
		if n > 0 {
			b.WriteByte(',')
		}
		b.WriteString("\n  ")
		add(&s.Instances[n])
		b.Truncate(b.Len() - len("\n"))
	}
	b.WriteString("\n]}\n")
	return b.Bytes()
}
