package placement

import (
	"strconv"
	"strings"
)

// nextForStatefulSet moves one pod at a time, highest ordinal first, and waits until all pods are Ready again. Pod
// names are fixed, so there is no surge. A pod that is not Ready is evicted without waiting for the others.
func (v *moveView) nextForStatefulSet() ([]Move, bool) {
	owned, ready := v.owned()
	settled := owned == int(v.Replicas) && ready == owned && !v.anyTerminating
	if v.remaining() <= 0 || len(v.leaving) == 0 {
		return nil, settled
	}

	first := v.leaving[0]
	available := settled && v.available() == owned
	if !available && (v.anyTerminating || Ready(first.Pod)) {
		return nil, false
	}
	return []Move{{Kind: Evict, Pod: first.Pod, Why: v.desired.Why}}, false
}

// ordinal returns the ordinal in the name of a StatefulSet's pod, or -1.
func ordinal(name string) int {
	n, err := strconv.Atoi(name[strings.LastIndexByte(name, '-')+1:])
	if err != nil {
		return -1
	}
	return n
}
