// Package confparse has the building blocks for reading configuration that people write: text
// normalization, YAML with line numbers, byte sizes, and a collector of validation errors.
package confparse
