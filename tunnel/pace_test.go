package tunnel

import (
	"errors"
	"testing"
)

func TestRecurs(t *testing.T) {
	for name, row := range map[string]struct {
		round roundStatus
		want  bool
	}{
		"nothing was to do":   {roundStatus{}, true},
		"a repair was made":   {roundStatus{changed: true}, false},
		"a repair has failed": {roundStatus{changed: true, err: errors.New("refused")}, true},
	} {
		if got := row.round.recurs(); got != row.want {
			t.Errorf("%s: got %v, want %v", name, got, row.want)
		}
	}
}
