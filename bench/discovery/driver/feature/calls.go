package feature

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strconv"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

// API calls the HTTP API of one server. It keeps all idle connections. Like curl, it requests no
// compression, which would cost the server CPU time.
type API struct {
	ctx    context.Context
	addr   string
	client *http.Client
}

// NewAPI returns an API whose requests and connections last until ctx is canceled.
func NewAPI(ctx context.Context, addr string) API {
	t := &http.Transport{MaxIdleConnsPerHost: math.MaxInt, DisableCompression: true}
	context.AfterFunc(ctx, t.CloseIdleConnections)
	return API{ctx, addr, &http.Client{Transport: t}}
}

// Open sends a request, and returns the response body unless the status reports an error. A body
// that is not a string is encoded as JSON. header alternates between names and values.
func (a API) Open(method, path string, body any, header ...string) (io.ReadCloser, error) {
	text, isText := body.(string)
	encoded := []byte(text)
	if !isText {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	url := "http://" + a.addr + path
	request, err := http.NewRequestWithContext(a.ctx, method, url, bytes.NewReader(encoded))
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}

	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		reason, _ := io.ReadAll(response.Body) // the status suffices
		return nil, &StatusError{method + " " + path, response.StatusCode, string(bytes.TrimSpace(reason))}
	}
	return response.Body, nil
}

// Call is like Open, but decodes the response as JSON, unless result is nil.
func (a API) Call(method, path string, body, result any, header ...string) error {
	response, err := a.Open(method, path, body, header...)
	if err != nil {
		return err
	}
	defer response.Close()
	text, err := io.ReadAll(response)
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// StatusError is an HTTP response that reports an error.
type StatusError struct {
	Request string
	Status  int
	Body    string
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: status %d: %s", e.Request, e.Status, e.Body)
}

// Output runs a command, and returns its standard output.
func Output(ctx context.Context, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %.100s: %w: %s", cmd, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// Increment adds 1 to a counter with compare-and-swap, for systems without a counter. read returns
// an empty value for a missing key. After a conflict, Increment pauses for a random
// multiple of the attempt's duration.
func Increment(
	ctx context.Context,
	read func() (value string, revision int64, err error),
	swap func(value string, revision int64) (swapped bool, err error),
) (int64, error) {
	for factor := time.Duration(2); ; factor = min(2*factor, 32) {
		began := time.Now()
		value, revision, err := read()
		if err != nil {
			return 0, err
		}
		n, err := strconv.ParseInt("0"+value, 10, 64)
		if err != nil {
			return 0, err
		}
		swapped, err := swap(strconv.FormatInt(n+1, 10), revision)
		if swapped || err != nil {
			return n + 1, err
		}
		if err := burst.Sleep(ctx, rand.N(factor*time.Since(began))); err != nil {
			return 0, err
		}
	}
}
