// Package report stores the samples of a benchmark run, and formats them as the results page or as
// a comparison of two builds.
package report
