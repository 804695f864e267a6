// Package selection selects service instances by their metadata, for Go and HTTP callers alike.
package selection

import (
	"fmt"
	"net/url"
)

const (
	// maxKeys limits the work of matching one instance.
	maxKeys = 16
	// maxBytes limits the total length of the keys and values, which servers use as a cache key.
	maxBytes = 1024
)

// Selection holds the values that an instance's metadata must have, by key. An empty Selection
// matches every instance.
type Selection map[string]string

// Add requires one more value. It refuses an empty value, which is usually an unset variable.
func (s Selection) Add(key, value string) error {
	size := len(key) + len(value)
	for k, v := range s {
		size += len(k) + len(v)
	}
	switch {
	case len(s) == maxKeys || size > maxBytes:
		return fmt.Errorf("the selection is too large: use at most %d keys, and %d bytes of keys and values", maxKeys, maxBytes)
	case key == "" || value == "":
		return fmt.Errorf("the selection has the key %q with the value %q: neither may be empty", key, value)
	case s[key] != "":
		return fmt.Errorf("the selection repeats the key %q: give each key one value", key)
	}
	s[key] = value
	return nil
}

// Matches reports whether the metadata has all the values of s.
func (s Selection) Matches(meta map[string]string) bool {
	for key, value := range s {
		if meta[key] != value {
			return false
		}
	}
	return true
}

// String returns an escaped form, such as "version=2&zone=b", that only equal selections share.
func (s Selection) String() string {
	values := make(url.Values, len(s))
	for key, value := range s {
		values.Set(key, value)
	}
	return values.Encode()
}
