// Package httpapi implements the admin API endpoints for znodes, locks, traffic and rate limits,
// and defines the JSON types that the CLI shares with them. Package admin routes and authorizes the
// requests. Each handler exists before the node is open, and responds with 503 until its Start
// method is called.
package httpapi
