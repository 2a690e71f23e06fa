package kubelet

import (
	"errors"
	"math"
	"net"
	"slices"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestCandidatePorts(t *testing.T) {
	assigned := map[string]uint16{"east": 10351, "west": 10353}
	for name, row := range map[string]struct {
		node  string
		first uint16
		want  []uint16 // the first three
	}{
		"a new node skips assigned ports":    {"north", 10350, []uint16{10350, 10352, 10354}},
		"a node keeps its port":              {"east", 10350, []uint16{10351, 10350, 10352}},
		"even if the first port has changed": {"east", 20000, []uint16{10351, 20000, 20001}},
		"end of the port range":              {"north", math.MaxUint16, []uint16{math.MaxUint16}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []uint16
			for port := range candidatePorts(row.first, assigned, row.node) {
				got = append(got, port)
				if len(got) == 3 {
					break
				}
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

// Ports in use are skipped; any other error stops the search.
func TestPortAllocator_Listen(t *testing.T) {
	used := []uint16{10350, 10351}
	var tried []uint16
	bind := func(port uint16) (net.Listener, error) {
		tried = append(tried, port)
		if slices.Contains(used, port) {
			return nil, &net.OpError{Op: "listen", Err: syscall.EADDRINUSE}
		}
		return nil, nil
	}

	p := newPortAllocator(10350)
	p.reserve("east", 10352)
	for _, row := range []struct {
		node string
		want uint16
	}{{"west", 10353}, {"east", 10352}, {"west", 10353}} {
		if _, got, err := p.listen(row.node, bind); err != nil || got != row.want {
			t.Errorf("node %s got port %d (%v), want %d; tried %v", row.node, got, err, row.want, tried)
		}
	}

	p.release("east")
	if _, got, err := p.listen("north", bind); err != nil || got != 10352 {
		t.Errorf("got port %d (%v), want the released port", got, err)
	}

	errNotAvailable := &net.OpError{Op: "listen", Err: syscall.EADDRNOTAVAIL}
	tries := 0
	_, _, err := p.listen("south", func(uint16) (net.Listener, error) {
		tries++
		return nil, errNotAvailable
	})
	if !errors.Is(err, syscall.EADDRNOTAVAIL) || tries != 1 {
		t.Errorf("%d tries with an address of another machine: %v", tries, err)
	}
}
