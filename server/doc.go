// Package server serves an embedded Strata node as "strata serve" and "strata agent" do: the
// ZooKeeper protocol with four-letter words, the admin API and console, Prometheus metrics, DNS,
// traffic analysis and rate limits.
//
// [Start] serves a node that the application has opened. Alternatively, [Listen] followed by
// [Server.OpenNode] or [Server.OpenAgent] lets the server own the node. Then probes work while the
// node opens, and traffic analysis also covers connected agents.
//
// Every listener is optional. The package installs no signal handlers and changes no global state.
// Systemd notifications, garbage collector tuning and the trace exporter are left to the
// application.
package server
