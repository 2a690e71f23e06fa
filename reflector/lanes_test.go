package reflector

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
		l := newPerNodeQueues("test", func(ctx context.Context, q workQueue) bool {
			k, quit := q.Get()
			if quit {
				return false
			}
			defer q.Done(k)
			if k.node == "hangs" {
				<-ctx.Done()
			}
			mu.Lock()
			defer mu.Unlock()
			done[k.node]++
			return true
		})
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		l.addNode("hangs")
		running.Go(func() { l.run(ctx) })
		synctest.Wait()
		l.addNode("works") // added after the start
		for i := range 3 * nodeWorkers {
			l.Add(key{node: "hangs", name: fmt.Sprint(i)})
		}
		for _, node := range []string{"works", "", "unknown"} {
			l.Add(key{node: node, name: "a"})
			l.AddAfter(key{node: node, name: "b"}, time.Second)
		}
		<-time.After(2 * time.Second)
		synctest.Wait()
		mu.Lock()
		if done["works"] != 2 || done[""] != 2 || len(done) != 2 {
			t.Errorf("done %v, want both keys of the node that works and of none", done)
		}
		mu.Unlock()
		l.removeNode("works")
		l.Add(key{node: "works", name: "c"})
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if done["works"] != 2 {
			t.Error("a removed queue still processes keys")
		}
	})
}
