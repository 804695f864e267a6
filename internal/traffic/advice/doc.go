// Package advice detects inefficient access patterns, such as polling without a watch, and
// recommends a fix for each. [Adviser] analyzes a recorded stream of requests, and [Live] analyzes
// a running server.
//
// It implements the advice in "strata top" and the console.
package advice
