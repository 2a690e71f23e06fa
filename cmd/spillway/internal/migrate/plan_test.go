package migrate

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestAssignWaves(t *testing.T) {
	const n = 8
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		namespaces := make([]plannedNamespace, n)
		var reaches [n][n]bool
		for i := range n {
			namespaces[i] = plannedNamespace{Name: fmt.Sprint(i), Calls: []string{"unplanned"}}
			for j := range n {
				reaches[i][j] = i == j || r.IntN(6) == 0
				if reaches[i][j] && i != j {
					namespaces[i].Calls = append(namespaces[i].Calls, fmt.Sprint(j))
				}
			}
		}

		for k := range n {
			for i := range n {
				for j := range n {
					reaches[i][j] = reaches[i][j] || (reaches[i][k] && reaches[k][j])
				}
			}
		}

		assignWaves(namespaces)
		for i := range n {
			want := 1
			for j := range n {
				if reaches[i][j] && !reaches[j][i] {
					want = max(want, namespaces[j].Wave+1)
				}
			}
			if namespaces[i].Wave != want {
				t.Fatalf("seed %d: namespace %d is not in wave %d: %+v", seed, i, want, namespaces)
			}
		}
	}
}

func TestEscapeMarkdown(t *testing.T) {
	if got, want := escapeMarkdown("a <b>|\n# [c](d)"), `a \<b\>\| # \[c\](d)`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
