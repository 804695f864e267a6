package confighttp

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// textBlockSize is how many bytes of a value are escaped at a time.
const textBlockSize = 16 << 10

// ServeValue serves GET /v1/config/value as a plain read or a long poll.
func (h *Handler) ServeValue(w http.ResponseWriter, r *http.Request) { httpjson.Handler(h.value)(w, r) }

func (h *Handler) value(w http.ResponseWriter, r *http.Request) error {
	q, err := h.newRequest(r, tiers.ScopePersistent)
	if err != nil {
		return err
	}
	q.isCurrent = h.isCurrent
	q.prepare = func(ctx context.Context) (body, error) { return h.prepareValue(ctx, r, q.key.path) }

	if httpinput.Param(r, "version") != "" {
		return q.respond(w, r)
	}
	return q.respondWithCurrent(w, r)
}

// prepareValue prepares the JSON of [ValueOf].
func (h *Handler) prepareValue(ctx context.Context, r *http.Request, path string) (body, error) {
	v, err := h.openRequested(ctx, r, path)
	if err != nil {
		return body{}, err
	}
	if v.revision.Deleted {
		text, err := json.Marshal(v.metadata())
		return encodedBody(append(text, '\n')), err
	}
	b, err := v.jsonBody(ctx, v.metadata(), "\n")
	b.header = http.Header{"Etag": {etag.Of(v.revision.Zxid)}}
	return b, err
}

// openRequested returns the version that r selects.
func (h *Handler) openRequested(
	ctx context.Context, r *http.Request, path string,
) (storedVersion, error) {
	if httpinput.Param(r, "version") == "" {
		v, err := h.openCurrent(ctx, path, tiers.WantData)
		return v.storedVersion, err
	}
	number, err := h.versionParam(ctx, r, path, "version", 0)
	if err != nil {
		return storedVersion{}, err
	}
	return h.openVersion(ctx, path, number)
}

// jsonBody prepares a JSON object with the fields of the struct metadata and the data of v,
// followed by end. Its length and the name of its last field depend on all of the data, so text is
// read twice. For other data, the first pass ends at the first invalid byte.
func (v *storedVersion) jsonBody(ctx context.Context, metadata any, end string) (body, error) {
	field, encode := "value", v.encodeText
	var size byteCounter
	err := whileProgressing(ctx, v.path, func(ctx context.Context) error {
		return v.encodeText(ctx, &size)
	})
	if errors.Is(err, errNotText) {
		field, encode = "value_base64", v.encodeBase64
		size = byteCounter(base64.StdEncoding.EncodedLen(v.revision.Size))
	} else if err != nil {
		return body{}, err
	}

	fields, err := json.Marshal(metadata)
	if err != nil {
		return body{}, fmt.Errorf("encode the metadata of %s: %w", v.path, err)
	}
	prefix := fmt.Appendf(fields[:len(fields)-len("}")], `,%q:"`, field)
	suffix := `"}` + end
	return body{
		size: int64(len(prefix)+len(suffix)) + int64(size), memory: v.memory(),
		write: func(ctx context.Context, w io.Writer) error {
			out := &prefixWriter{w: w, prefix: prefix}
			if err := encode(ctx, out); err != nil {
				return err
			}
			_, err := io.WriteString(out, suffix)
			return err
		},
	}, nil
}

func (v *storedVersion) encodeBase64(ctx context.Context, w io.Writer) error {
	encoder := base64.NewEncoder(base64.StdEncoding, w)
	if err := v.copyTo(ctx, encoder); err != nil {
		return err
	}
	return encoder.Close()
}

// encodeText writes the value as a JSON string without its quotes, or fails with errNotText.
func (v *storedVersion) encodeText(ctx context.Context, w io.Writer) error {
	encoder := &textEncoder{w: w}
	if err := v.copyTo(ctx, encoder); err != nil {
		return err
	}
	if len(encoder.pending) > 0 {
		return errNotText
	}
	return nil
}

var errNotText = errors.New("the value is not valid UTF-8")

// textEncoder escapes UTF-8 for a JSON string. A rune may span several writes.
type textEncoder struct {
	w       io.Writer
	pending []byte // an incomplete rune
}

func (e *textEncoder) Write(b []byte) (n int, err error) {
	for block := range slices.Chunk(b, textBlockSize) {
		e.pending = append(e.pending, block...)
		text := trimIncompleteRune(e.pending)
		if !utf8.Valid(text) {
			return n, errNotText
		}
		quoted, err := json.Marshal(string(text))
		if err != nil {
			return n, err
		}
		if _, err := e.w.Write(quoted[1 : len(quoted)-1]); err != nil {
			return n, err
		}
		e.pending = slices.Delete(e.pending, 0, len(text))
		n += len(block)
	}
	return n, nil
}

// trimIncompleteRune removes the final bytes of b if further bytes could make them a valid rune.
func trimIncompleteRune(b []byte) []byte {
	for i := max(0, len(b)-utf8.UTFMax); i < len(b); i++ {
		if !utf8.FullRune(b[i:]) {
			return b[:i]
		}
	}
	return b
}

// byteCounter counts and discards the bytes that are written to it.
type byteCounter int64

func (c *byteCounter) Write(b []byte) (int, error) {
	*c += byteCounter(len(b))
	return len(b), nil
}

// prefixWriter delays a prefix until the first write, so that a response starts only once the first
// chunk has been read.
type prefixWriter struct {
	w      io.Writer
	prefix []byte // nil once it is written
}

func (p *prefixWriter) Write(b []byte) (int, error) {
	if p.prefix != nil {
		if _, err := p.w.Write(p.prefix); err != nil {
			return 0, err
		}
		p.prefix = nil
	}
	return p.w.Write(b)
}
