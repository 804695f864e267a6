// Package httpapi has the handlers of the admin API for znodes, locks, configuration, services,
// traffic and rate limits. Package admin routes and authorizes the requests and checks their input,
// and internal/api defines the JSON types that the CLI shares. Each handler exists before the node
// is open, and responds with 503 until its Start method is called.
package httpapi
