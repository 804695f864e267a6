// Package scenarios contains only the black-box tests of package chunkgc. Beside its white-box
// tests, they would make Go recompile every package between chunkgc and coordtest.
package scenarios
