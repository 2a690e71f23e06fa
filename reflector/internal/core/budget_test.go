package core

import (
	"fmt"
	"testing"
)

// Full namespaces stop below the budget at which a peer is suspended, and leave capacity for small ones.
func TestSendBudget_SharedLimits(t *testing.T) {
	b := newSendBudget()
	sent := map[string]int{}
	for _, node := range []string{"cloud", "edge", "lab", "spare"} {
		for namespace := range 8 {
			for i := 0; b.Reserve(Key{node, KindSecret, fmt.Sprint(node, namespace), fmt.Sprint(i)}, 1<<20); i++ {
				sent[node] += 1 << 20
			}
		}
		if sent[node] >= newPeerBudget().Total {
			t.Errorf("%d MiB go to %s", sent[node]>>20, node)
		}
	}

	if b.used > memoryLimit()*9/16 {
		t.Errorf("%d MiB are reserved in total", b.used>>20)
	}
	if !b.Reserve(Key{"cloud", KindPod, "small", "web"}, 8<<10) {
		t.Error("a small namespace is refused")
	}
}
