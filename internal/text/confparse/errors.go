package confparse

import (
	"fmt"
	"strings"
)

// Errors lists validation errors in the order in which they were found.
type Errors []error

// AddIf appends a formatted error if the given condition is true.
func (m *Errors) AddIf(wrong bool, format string, args ...any) {
	if wrong {
		*m = append(*m, fmt.Errorf(format, args...))
	}
}

// Add appends a non-nil error. It flattens an Errors.
func (m *Errors) Add(err error) {
	if more, ok := err.(Errors); ok { //nolint:errorlint // one that is wrapped has a text of its own
		*m = append(*m, more...)
	} else if err != nil {
		*m = append(*m, err)
	}
}

// Err returns m, or nil if m is empty.
func (m Errors) Err() error {
	if len(m) == 0 {
		return nil
	}
	return m
}

func (m Errors) Error() string {
	texts := make([]string, len(m))
	for i, err := range m {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

func (m Errors) Unwrap() []error { return m }
