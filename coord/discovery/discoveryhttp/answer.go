package discoveryhttp

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// send writes a body of any size, and gives up on a client that stops reading.
func send(w http.ResponseWriter, kind string, body []byte) {
	httpjson.SetHeaders(w, kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_ = write(w, body) // an error means that the client disconnected
}

// chunk is the number of response bytes that a client must read within one write timeout
// (maxPause).
const chunk = 256 << 10

// write sends and flushes part of a response. It fails if the client stops reading.
func write(w http.ResponseWriter, part []byte) error {
	control := http.NewResponseController(w)
	// If the ResponseWriter does not support deadlines, the server's own timeouts apply.
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	for len(part) > 0 {
		_ = control.SetWriteDeadline(time.Now().Add(maxPause))
		n, err := w.Write(part[:min(len(part), chunk)])
		if err != nil {
			return err
		}
		part = part[n:]
	}
	return control.Flush()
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
