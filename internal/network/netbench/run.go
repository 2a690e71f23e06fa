package netbench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Options configures Run.
type Options struct {
	// Target is the address of a Server.
	Target netip.AddrPort
	// Duration is the length of the upload and of the download. 0 skips both.
	Duration time.Duration
	// Count is the number of round trips for each of TCP and UDP. 0 skips both.
	Count int
	// Wait is how long to retry the first connection. 0 means a single attempt.
	Wait time.Duration
}

// Result is the result of Run. Skipped measurements are zero.
type Result struct {
	Target string `json:"target"`
	Measurements
}

// Measurements are the throughput and latency between two processes.
type Measurements struct {
	UpBitsPerSecond   float64 `json:"upBitsPerSecond"`   // from the client to the server, TCP payload
	DownBitsPerSecond float64 `json:"downBitsPerSecond"` // from the server to the client
	TCP               Latency `json:"tcp"`
	UDP               Latency `json:"udp"`
}

// Latency summarizes round trips of 64 bytes.
type Latency struct {
	Count        int     `json:"count"` // attempts
	Lost         int     `json:"lost"`
	MedianMicros float64 `json:"medianMicros"`
	P99Micros    float64 `json:"p99Micros"`
}

const (
	dialTimeout       = 3 * time.Second
	dialRetryInterval = 200 * time.Millisecond
	// lossTimeout is when a datagram counts as lost. It is far above any usable round-trip time.
	lossTimeout = time.Second
	// maxConsecutiveLosses aborts the UDP measurement on a path that drops everything.
	maxConsecutiveLosses = 5
	// drainTimeout is the extra time for buffered data to arrive after a throughput run. It also bounds a TCP round
	// trip.
	drainTimeout = 30 * time.Second
)

// Run measures the path to o.Target: first latency, while the path is idle, and then throughput. It returns an error if
// the server does not respond or a connection breaks. Lost datagrams are only counted.
func Run(ctx context.Context, o Options) (Result, error) {
	result := Result{Target: o.Target.String()}
	if err := waitForServer(ctx, o); err != nil {
		return result, err
	}

	var err error
	if o.Count > 0 {
		if result.TCP, err = measureTCPLatency(ctx, o); err != nil {
			return result, fmt.Errorf("measure TCP round trips to %s: %w", o.Target, err)
		}
		if result.UDP, err = measureUDPLatency(ctx, o); err != nil {
			return result, fmt.Errorf("measure UDP round trips to %s: %w", o.Target, err)
		}
	}

	if o.Duration > 0 {
		if result.UpBitsPerSecond, err = measureUpload(ctx, o); err != nil {
			return result, fmt.Errorf("measure throughput to %s: %w", o.Target, err)
		}
		if result.DownBitsPerSecond, err = measureDownload(ctx, o); err != nil {
			return result, fmt.Errorf("measure throughput from %s: %w", o.Target, err)
		}
	}

	return result, nil
}

// waitForServer retries until the server accepts a connection.
func waitForServer(ctx context.Context, o Options) error {
	deadline := time.Now().Add(o.Wait)
	for {
		conn, err := dial(ctx, o, modeEcho, 0)
		if err == nil {
			return conn.Close()
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("connect to %s: %w", o.Target, err)
		}

		select {
		case <-ctx.Done():
		case <-time.After(dialRetryInterval):
		}
	}
}

// dial opens a connection and sends the header. The connection is closed when ctx is done.
func dial(ctx context.Context, o Options, mode byte, d time.Duration) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", o.Target.String())
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if err := writeHeader(conn, mode, d); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn.(*net.TCPConn), nil
}

func measureTCPLatency(ctx context.Context, o Options) (Latency, error) {
	ctx, cancel := context.WithCancel(ctx) // cancel closes the connection
	defer cancel()

	conn, err := dial(ctx, o, modeEcho, 0)
	if err != nil {
		return Latency{}, err
	}

	message := make([]byte, messageSize)
	rtts := make([]time.Duration, 0, o.Count)
	for range o.Count {
		start := time.Now()
		_ = conn.SetDeadline(start.Add(drainTimeout))
		if _, err := conn.Write(message); err != nil {
			return Latency{}, err
		}
		if _, err := io.ReadFull(conn, message); err != nil {
			return Latency{}, err
		}
		rtts = append(rtts, time.Since(start))
	}

	return summarize(rtts, 0), nil
}

func measureUDPLatency(ctx context.Context, o Options) (Latency, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "udp", o.Target.String())
	if err != nil {
		return Latency{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	message := make([]byte, messageSize)
	copy(message, magic)
	rtts := make([]time.Duration, 0, o.Count)
	lost := 0
	consecutive := 0
	for i := 0; i < o.Count && consecutive < maxConsecutiveLosses; i++ {
		binary.BigEndian.PutUint64(message[len(magic):], uint64(i))
		start := time.Now()
		if _, err := conn.Write(message); err == nil {
			err = readEcho(conn, uint64(i), start.Add(lossTimeout))
			if err == nil {
				rtts = append(rtts, time.Since(start))
				consecutive = 0
				continue
			}
		}

		if ctx.Err() != nil {
			return Latency{}, ctx.Err()
		}

		lost = lost + 1
		consecutive = consecutive + 1
	}

	return summarize(rtts, lost), nil
}

// readEcho waits for the echo of a datagram, and skips late echoes of earlier ones.
func readEcho(conn net.Conn, number uint64, deadline time.Time) error {
	if err := conn.SetReadDeadline(deadline); err != nil {
		return err
	}

	reply := make([]byte, messageSize)
	for {
		n, err := conn.Read(reply)
		if err != nil {
			return err
		}
		if n == messageSize && binary.BigEndian.Uint64(reply[len(magic):]) == number {
			return nil
		}
	}
}

// measureUpload sends for the duration. It uses the server's byte count and the time until that count arrives, so
// buffered data does not inflate the result.
func measureUpload(ctx context.Context, o Options) (float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conn, err := dial(ctx, o, modeUp, o.Duration)
	if err != nil {
		return 0, err
	}

	start := time.Now()
	_ = conn.SetDeadline(start.Add(o.Duration + drainTimeout))
	if _, err := writeFor(conn, o.Duration); err != nil {
		return 0, err
	}
	if err := conn.CloseWrite(); err != nil {
		return 0, err
	}

	count := make([]byte, 8)
	if _, err := io.ReadFull(conn, count); err != nil {
		return 0, err
	}
	return float64(binary.BigEndian.Uint64(count)) * 8 / time.Since(start).Seconds(), nil
}

func measureDownload(ctx context.Context, o Options) (float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conn, err := dial(ctx, o, modeDown, o.Duration)
	if err != nil {
		return 0, err
	}

	start := time.Now()
	_ = conn.SetDeadline(start.Add(o.Duration + drainTimeout))
	n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{conn}, make([]byte, 256<<10))
	if err != nil {
		return 0, err
	}
	return float64(n) * 8 / time.Since(start).Seconds(), nil
}

// summarize sorts rtts in place.
func summarize(rtts []time.Duration, lost int) Latency {
	l := Latency{Count: len(rtts) + lost, Lost: lost}
	if len(rtts) == 0 {
		return l
	}

	slices.Sort(rtts)
	micros := func(percent int) float64 {
		return float64(rtts[min(len(rtts)*percent/100, len(rtts)-1)].Nanoseconds()) / 1000
	}
	l.MedianMicros = micros(50)
	l.P99Micros = micros(99)
	return l
}
