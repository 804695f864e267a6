package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/strata-coord/strata/coord/shard"
)

var errNotFound = errors.New("no such key")

// client reads and writes the store through the shards' primaries.
type client struct{ http *http.Client }

func newClient(router *shard.Router, transport http.RoundTripper) client {
	return client{&http.Client{Transport: &shard.Transport{Router: router, Key: keyOf, Base: transport}}}
}

func urlOf(key string) string { return "http://store/values?key=" + url.QueryEscape(key) }

// put stores a value. After an error, the value may or may not have been stored.
func (c client) put(ctx context.Context, key, value string) error {
	_, err := call(ctx, c.http, http.MethodPut, urlOf(key), []byte(value))
	return err
}

func (c client) get(ctx context.Context, key string) (string, error) {
	value, err := call(ctx, c.http, http.MethodGet, urlOf(key), nil)
	return string(value), err
}

// call sends a request and returns the body of a successful response.
func call(ctx context.Context, c *http.Client, method, url string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := c.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	switch response.StatusCode {
	case http.StatusOK:
		return body, err
	case http.StatusNotFound:
		return nil, errNotFound
	}
	return nil, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, bytes.TrimSpace(body))
}
