// Package confparse has the building blocks for reading configuration that people write: YAML with
// line numbers, byte sizes, and a collector of validation errors.
package confparse
