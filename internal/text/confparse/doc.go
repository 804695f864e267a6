// Package confparse has the building blocks for reading configuration that people write: durations,
// byte sizes, and a collector of validation errors.
package confparse
