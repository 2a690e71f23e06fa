package volumes

import (
	"math"
	"time"
)

// AssumedCopyRate is the rate, in MiB/s, of a copy that cannot be measured beforehand. It is the baseline throughput of
// common cloud disks, and about that of a gigabit link.
const AssumedCopyRate = 125

// EstimateCopy returns how long copying this many bytes takes at AssumedCopyRate, rounded up to seconds.
func EstimateCopy(bytes int64) time.Duration {
	seconds := math.Ceil(float64(bytes) / (AssumedCopyRate << 20))
	seconds = min(max(seconds, 0), math.MaxInt32) // the size may come from a peer, and must not overflow a Duration

	return time.Duration(seconds) * time.Second
}
