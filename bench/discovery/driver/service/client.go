package service

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Call requests a path of the instance at addr. It decodes the response unless result is nil.
func Call(ctx context.Context, client *http.Client, addr, path string, result any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", request.URL, err)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("call %s: %s", request.URL, bytes.TrimSpace(body))
	case result == nil:
		return nil
	}
	return json.Unmarshal(body, result)
}
