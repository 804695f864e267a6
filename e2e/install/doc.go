// Package install tests the README's instructions for the library from a module outside the
// checkout. The test needs the build tag "foreign".
package install
