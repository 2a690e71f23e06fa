package placement

import (
	"slices"
	"testing"
	"time"
)

func TestDecide_Groups(t *testing.T) {
	gang := func(n, size int, options ...podOption) []Pod {
		return replicas("train", n, append([]podOption{inGroup("train", size), withGate}, options...)...)
	}
	placed := func(n int, options ...podOption) []Pod {
		return replicas("first", n, append(options, inGroup("train", 2))...)
	}
	large := cloud(withFree(2, "6"))
	two := cloud(withFree(1, "6"), withFree(2, "6"))
	hangs := hanging("cloud", "a", time.Minute)
	runPoolRows(t, map[string]poolRow{
		"incomplete":         {home: "9", nodes: large, pods: gang(3, 8), want: "3 Wait", says: "its group train has 3 of 8 pods"},
		"just being created": {home: "9", nodes: large, pods: gang(3, 8, createdAgo(time.Second)), next: unscheduledGrace - time.Second},
		"of unknown size":    {home: "9", nodes: large, pods: gang(3, -1), want: "3 Wait", says: "unknown"},
		"all fit at home":    {home: "8", nodes: large, pods: gang(8, 8), want: "8 Admit"},
		"some fit at home":   {home: "6", nodes: large, pods: gang(8, 8), want: "8 Overflow cloud/a!"},
		"over the threshold": {home: "9", nodes: large, burst: threshold(7), pods: gang(8, 8),
			want: "8 Overflow cloud/a!", says: "threshold of 7 pods"},
		"two groups, home fits one": {home: "6", nodes: large, pods: append(gang(4, 4), replicas("tune", 4, inGroup("tune", 4), withGate)...),
			want: "4 Admit, 4 Overflow cloud/a!"},
		"the first pool that fits all": {nodes: two, pods: gang(8, 8), want: "8 Overflow cloud/b!"},
		"only the sum fits": {nodes: cloud(withFree(5, "3")), pods: gang(6, 6, requesting("cpu", "2")), want: "6 Wait",
			says: "pool a of cloud has no nodes that fit all 6 pods"},
		"large members first": {nodes: cloud(withFree(2, "4")), want: "3 Overflow cloud/a!",
			pods: append(gang(2, 3, requesting("cpu", "2")), newPod("worker-0", inGroup("train", 3), withGate, requesting("cpu", "4")))},
		"the peer's limit":        {nodes: large, peer: Peer{MaxPods: new(int32(7))}, pods: gang(8, 8), want: "8 Wait"},
		"no peer can run it":      {nodes: large, pods: gang(2, 2, withZoneSpread), want: "2 Admit", says: "zoneSpread"},
		"no peer is left":         {pods: gang(2, 2), want: "2 Admit", says: "no peer has"},
		"no peer has its labels":  {nodes: large, pods: gang(2, 2, selecting("disk", "ssd")), want: "2 Admit"},
		"no peer has its devices": {nodes: large, pods: gang(2, 2, requesting("nvidia.com/gpu", "1")), want: "2 Admit"},
		"one is kept at home": {nodes: large, pods: append(gang(1, 2), placed(1, withGate, func(p *Pod) { p.KeptAtHome = "Secret" })...),
			want: "2 Admit"},
		"none overflows singly": {nodes: large, pods: placed(2, unschedulableFor(time.Minute)), want: "2 Wait"},

		"a later one follows home": {nodes: large, pods: append(placed(1, on("own")), gang(1, 2)...), want: "1 Admit"},
		"a later one follows to a pool": {home: "9", nodes: two, pods: append(placed(1, runningIn("b")), gang(1, 8)...),
			want: "1 Overflow cloud/b!"},
		"also before the first is bound": {home: "9", nodes: two, pods: append(placed(1, sentTo("cloud/b", 0)), gang(1, 2)...),
			want: "1 Overflow cloud/b!"},
		"or waits for that pool": {home: "9", nodes: two, pods: append(placed(6, runningIn("a")), gang(1, 2)...),
			want: "1 Wait"},

		"none comes home":           {home: "9", nodes: large, history: historyWithCapacity(9, time.Hour), pods: placed(2, runningIn("a"))},
		"none is taken back singly": {home: "9", nodes: two, pods: append(placed(1, runningIn("a")), replicas("late", 1, hangs, inGroup("train", 2))...)},
		"taken back whole":          {nodes: two, pods: placed(8, hangs), want: "8 TakeBack cloud/a"},
		"only if all fit one place": {home: "9", nodes: two, pods: placed(13, hangs)},
		"a partial take-back is completed, and replacements wait": {nodes: two, want: "1 Wait, 1 TakeBack cloud/a",
			pods: slices.Concat(placed(1, hangs, markedForTakeBack), replicas("late", 1, hangs, inGroup("train", 2)), gang(1, 2))},
	})
}
