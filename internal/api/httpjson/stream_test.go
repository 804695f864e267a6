package httpjson

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// withoutLength removes Content-Length, as middleware for compression does.
type withoutLength struct{ http.ResponseWriter }

func (w withoutLength) WriteHeader(status int) {
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(status)
}

func (w withoutLength) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestStreamAbortsResponseAfterLateFailure(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/chunked" {
			w = withoutLength{w}
		}
		err := Stream(w, r, Body{Size: 8, Write: func(w io.Writer) error {
			io.WriteString(w, "half")
			return errors.New("corrupt chunk")
		}})
		if err != nil {
			t.Errorf("Stream() = %v, want nil once the response has started", err)
		}
	}))
	defer server.Close()
	for _, path := range []string{"/sized", "/chunked"} {
		response, err := server.Client().Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(response.Body); err == nil {
			t.Errorf("GET %s = %q, want an error", path, body)
		}
		response.Body.Close()
	}
}

func TestStreamSendsHeadersWithoutBody(t *testing.T) {
	for method, write := range map[string]func(io.Writer) error{
		http.MethodGet: func(io.Writer) error { return nil },
		http.MethodHead: func(w io.Writer) error {
			_, err := io.WriteString(w, "body")
			return err
		},
	} {
		w := httptest.NewRecorder()
		err := Stream(w, httptest.NewRequest(method, "/", nil),
			Body{ContentType: "a/b", Header: http.Header{"Etag": {"1"}}, Write: write})
		if err != nil || w.Body.Len() > 0 {
			t.Errorf("%s = %q, %v, want no body", method, w.Body, err)
		}
		if h := w.Result().Header; h.Get("Content-Type") != "a/b" || h.Get("ETag") != "1" {
			t.Errorf("headers of %s = %v, want the body's type and ETag", method, h)
		}
	}
}
