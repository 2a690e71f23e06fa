package core

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPerNodeQueues_HungNodeBlocksNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var mu sync.Mutex
		done := map[string]int{}
		qs := newPerNodeQueues("test", func(ctx context.Context, q WorkQueue) bool {
			k, quit := q.Get()
			if quit {
				return false
			}
			defer q.Done(k)

			if k.Node == "hangs" {
				<-ctx.Done()
			}

			mu.Lock()
			defer mu.Unlock()

			done[k.Node]++
			return true
		})

		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		qs.addNode("hangs")
		running.Go(func() { qs.run(ctx) })
		synctest.Wait()
		qs.addNode("works") // added after the start

		for i := range 3 * nodeWorkers {
			qs.Add(Key{Node: "hangs", Name: fmt.Sprint(i)})
		}

		for _, node := range []string{"works", "", "unknown"} {
			qs.Add(Key{Node: node, Name: "a"})
			qs.AddAfter(Key{Node: node, Name: "b"}, time.Second)
		}

		<-time.After(2 * time.Second)
		synctest.Wait()
		mu.Lock()
		if done["works"] != 2 || done[""] != 2 || len(done) != 2 {
			t.Errorf("done %v, want both keys of the node that works and of none", done)
		}
		mu.Unlock()

		qs.removeNode("works")
		qs.Add(Key{Node: "works", Name: "c"})
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()

		if done["works"] != 2 {
			t.Error("a removed queue still processes keys")
		}
	})
}
