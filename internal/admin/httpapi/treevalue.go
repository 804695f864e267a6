package httpapi

import (
	"errors"
	"io"
	"net/http"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// maxValueReads limits the attempts to start the download of a value that keeps being replaced.
const maxValueReads = 10

// ServeValue serves GET /v1/tree/value?path=PATH.
func (z *Tree) ServeValue(w http.ResponseWriter, r *http.Request) {
	t, err := z.treeFor(r)
	if err == nil {
		err = sendValue(w, r, t)
	}
	if err != nil {
		httpjson.Error(w, err)
	}
}

// sendValue sends the complete raw value of the znode that r names. If it returns an error, it has
// sent nothing.
func sendValue(w http.ResponseWriter, r *http.Request, t data.Tree) error {
	path := r.URL.Query().Get("path")
	if !tiers.ValidPath(path) {
		return invalidPath("path", path, "/config")
	}
	q := tiers.Query{Path: path, Want: tiers.WantData}
	var err error
	for range maxValueReads {
		if err = streamValue(w, r, t, q); !errors.Is(err, large.ErrGone) {
			break
		}
		q.Fresh = true // a cache may still have the replaced manifest
	}
	return err
}

// streamValue sends the value that q reads, and holds only a few of its chunks at a time.
func streamValue(w http.ResponseWriter, r *http.Request, t data.Tree, q tiers.Query) error {
	v, err := t.Tier().Read(r.Context(), q)
	if err != nil {
		return err
	}
	size, chunked := large.Size(q.Path, v.Data)
	memory := delivery.Memory{Own: large.CopyMemory}
	if !chunked {
		size, memory = int64(len(v.Data)), delivery.Memory{}
		memory.Add(v.Data)
	}

	header := http.Header{}
	header.Set("Content-Disposition", "attachment")
	header.Set("ETag", etag.Of(v.Stat.Mzxid))
	header.Set("Strata-Changed-Zxid", v.Stat.Mzxid.String())
	return httpjson.Stream(w, r, httpjson.Body{
		ContentType: "application/octet-stream", Size: size, Header: header, Memory: memory,
		Write: func(body io.Writer) error {
			return large.Copy(r.Context(), t.Tier(), q.Path, v.Data, body, nil, 0)
		},
	})
}
