// Package gate enforces rate limits within one process by delaying requests. Package limits stores
// them in the cluster, and package throttle loads them into the [Gate] of each member and
// agent.
//
//	g := gate.New()
//	err := g.Set([]traffic.Limit{{Client: "10.0.0.7", Rate: 100}})
//	...
//	pass := gate.NewPass(client)
//	if t := pass.Ask(g, &request, time.Now(), maxDelay); t != nil {
//		t.Wait(ctx)
//		defer func() { t.Done(time.Now(), responseBytes) }()
//	}
//
// Servers that cannot block, such as HTTP handlers, use [Pass.Admit], which returns a retry delay
// instead.
package gate
