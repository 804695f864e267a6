// Package lint holds the tests that inspect the whole repository: layers, linked dependencies,
// global state, test levels and the manual's links. They need the build tag "integration".
package lint
