package fairqueue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// The letter of a key is its namespace. A step adds a key, "!key" adds it rate-limited, and "." gets one.
func TestQueue_RoundRobin(t *testing.T) {
	for name, row := range map[string]struct{ steps, want string }{
		"one namespace keeps its order":   {"a3 a1 a2", "a3 a1 a2"},
		"few do not wait for many":        {"a1 a2 a3 a4 b1 c1 b2", "a1 b1 c1 a2 b2 a3 a4"},
		"a new namespace waits one round": {"a1 a2 a3 a4 . b1", "a1 a2 b1 a3 a4"},
		"a namespace comes back":          {"a1 . b1 b2 a2", "a1 b1 a2 b2"},
		"keys are deduplicated":           {"a1 b1 a1", "a1 b1"},
		"retries are queued fairly":       {"a1 a2 a3 !b1", "a1 b1 a2 a3"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				queue := NewNamespaced("", time.Second, time.Minute)
				defer queue.ShutDown()

				var got []string
				take := func() {
					key, _ := queue.Get()
					got = append(got, key.Name)
					queue.Done(key)
				}

				for step := range strings.FieldsSeq(row.steps) {
					name, failed := strings.CutPrefix(step, "!")
					key := types.NamespacedName{Namespace: name[:1], Name: name}
					switch {
					case step == ".":
						take()
					case failed:
						queue.AddRateLimited(key)
						<-time.After(2 * time.Second)
					default:
						queue.Add(key)
					}
				}

				for queue.Len() > 0 {
					take()
				}

				if got := strings.Join(got, " "); got != row.want {
					t.Errorf("got %s, want %s", got, row.want)
				}
			})
		})
	}
}
