package lease

// Notifier is implemented by a session table whose leases need not be polled.
type Notifier interface {
	// Renewals returns a notify.Signal that is set after any lease has been extended. Its only
	// receiver is the member's server for agents.
	Renewals() chan struct{}
}
