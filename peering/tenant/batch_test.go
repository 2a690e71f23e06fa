package tenant

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// With a slow API server, new namespaces go first, and updates leave time for the later steps.
func TestCursor_NewFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cursor
		var got []string
		for key := range c.newFirst([]string{"y", "z"}, []string{"a", "b", "c"}, namespaceBatch, updateBudget) {
			got = append(got, key)
			<-time.After(updateBudget / 2)
		}
		if want := []string{"y", "z", "a", "b"}; !slices.Equal(got, want) || !c.more {
			t.Errorf("got %v, more %t; want %v and more", got, c.more, want)
		}
	})
}
