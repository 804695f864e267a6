package tiers

// GuardWrites installs a write filter: a transaction fails if the function check returns an error
// for any of its paths. Reads and watches are not affected. The filter stays in effect across calls
// to Reroute, and nil removes it. Use [Router.Settle] to wait for the transactions that were routed
// before the call. The function must not block.
func (r *Router) GuardWrites(check func(path string) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.table.Load()
	t, _ := newTable(old.root, old.longestFirst) // these routes have already been validated
	t.guard = check
	r.install(t)
}

// guarded runs the write filter that [Router.GuardWrites] installed. It returns a failed Pending if
// the filter rejects txn, and nil otherwise.
func (r *table) guarded(txn *Txn) *Pending {
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if err := r.guard(op.Path); err != nil {
			return rejectTxn(txn, i, &OpError{Op: op.Kind.String(), Path: op.Path, Err: err})
		}
	}
	return nil
}
