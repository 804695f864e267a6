package steps

import "sync"

// maxConcurrentReads is the number of calls that Each runs concurrently. Concurrent linearizable
// reads share one round trip to the leader, whereas sequential ones would each need their own.
const maxConcurrentReads = 32

// Each calls f for the indexes 0 to n-1, in concurrent batches. It stops after a batch with an
// error, and returns the error with the lowest index.
func Each(n int, f func(i int) error) error {
	errs := make([]error, min(n, maxConcurrentReads))
	for from := 0; from < n; from += maxConcurrentReads {
		var all sync.WaitGroup
		for i := from; i < min(n, from+maxConcurrentReads); i++ {
			all.Go(func() { errs[i-from] = f(i) })
		}
		all.Wait()
		for _, err := range errs {
			if err != nil {
				return err
			}
		}
	}
	return nil
}
