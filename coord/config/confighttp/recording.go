package confighttp

import (
	"errors"
	"maps"
	"net/http"
	"strconv"
)

// maxSharedSize limits a response that long polls share. Each poll streams a larger one itself.
const maxSharedSize = 4 << 20

var errNotShared = errors.New("the response is too large to share")

// recording is an http.ResponseWriter that keeps a response, so that several requests can send it.
type recording struct {
	header http.Header
	status int
	length int // the announced Content-Length, or 0
	body   []byte
}

// record returns the response that serve sends, or nil if it is too large or incomplete.
func record(r *http.Request, serve http.HandlerFunc) *recording {
	x := &recording{header: make(http.Header)}
	serve(x, r)
	if len(x.body) < x.length {
		return nil
	}
	return x
}

func (x *recording) Header() http.Header { return x.header }

func (x *recording) WriteHeader(status int) {
	x.status = status
	x.length, _ = strconv.Atoi(x.header.Get("Content-Length")) // only short responses lack it
}

// Write must follow WriteHeader, as it does in package httpjson.
func (x *recording) Write(b []byte) (int, error) {
	if x.length > maxSharedSize {
		return 0, errNotShared
	}
	x.body = append(x.body, b...)
	return len(b), nil
}

func (x *recording) replay(w http.ResponseWriter) {
	maps.Copy(w.Header(), x.header.Clone())
	w.WriteHeader(x.status)
	_, _ = w.Write(x.body) // an error means that the client disconnected
}
