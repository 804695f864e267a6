// Package httpapi implements the admin API endpoints for znodes, locks, traffic and rate limits.
// Package admin routes and authorizes the requests, and internal/api defines the JSON types that
// the CLI shares. Each handler exists before the node is open, and responds with 503 until its
// Start method is called.
package httpapi
