// Package order holds the queues that order requests on their way into the Raft log.
//
// On the member that receives a request, the Backlog delays transactions under overload, and the
// Outbox numbers pending transactions and orders reads between them. On the leader, the Queue
// collects the batches from all members and packs them into log entries.
package order
