package discoveryhttp

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
)

// send writes a body of any size, and gives up on a client that stops reading.
func send(w http.ResponseWriter, kind string, body []byte) {
	httpjson.SetHeaders(w, kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_ = write(w, body) // an error means that the client disconnected
}

// chunk is how much of an answer a client has to take within maxPause.
const chunk = 256 << 10

// write sends a part of an answer at once. A client that takes nothing is not waited for.
func write(w http.ResponseWriter, part []byte) error {
	control := http.NewResponseController(w)
	// Not every ResponseWriter has deadlines: then its server's count.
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

// encode writes v as JSON on one line.
func encode(v any) []byte {
	var b bytes.Buffer
	encodeTo(&b)(v)
	return b.Bytes()
}

// encodeTo returns what writes values to b, each on a line. They are of this package's types, so
// that nothing can fail.
func encodeTo(b *bytes.Buffer) func(any) {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	return func(v any) { _ = e.Encode(v) }
}

func sendJSON(w http.ResponseWriter, v any) { send(w, "application/json", encode(v)) }

// encodeWhole writes a service with each instance on a line of its own, for people.
func encodeWhole(s *Service) []byte {
	var b bytes.Buffer
	add := encodeTo(&b)
	head := *s
	head.Instances = []Instance{}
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
