package logs

import (
	"context"
	"errors"
	"slices"
	"time"
)

const (
	// attemptsBeforeProbe is how often a batch fails before its lines are suspected.
	attemptsBeforeProbe = 3
	// rejectionsBeforeDrop is how often in a row a single line must fail between two accepted probes before it is
	// dropped.
	rejectionsBeforeDrop = 3

	probeContainer = "spillway-probe"
	probeText      = "The log store answered 500 to lines of this pod. Spillway sent this line to check whether the store is available."
)

// deliver sends a batch until the store has accepted or refused every line. After ctx is done, it keeps trying for
// shutdownTimeout.
//
// errMaybePermanent can mean an outage, or a line that the store will never accept. A probe distinguishes them: the
// batch is split, and lines that still fail are dropped, only while the store accepts probes.
func (s *sender) deliver(ctx context.Context, batch []*chunk) {
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(shutdownTimeout, cancel) })()

	pending := [][]*chunk{batch}
	backoff := newBackoff()
	acceptedProbes := 0
	for attempt := 1; ; attempt++ {
		var err error
		if pending, err = s.sendParts(sendCtx, pending, acceptedProbes > 0); err == nil {
			break
		}
		if attempt >= attemptsBeforeProbe && errors.Is(err, errMaybePermanent) && s.probe(sendCtx, pending[0][0].source) {
			acceptedProbes++
		} else {
			acceptedProbes = 0
			s.reportOutcome(Failed, err)
		}

		if acceptedProbes > rejectionsBeforeDrop {
			s.reportOutcome(Refused, err)
			s.recordLines(slices.Concat(pending...), Refused)
			break
		}
		if acceptedProbes > 0 {
			backoff = newBackoff()
		}
		if !sleep(sendCtx, &backoff) {
			return
		}
	}
	s.checkpoints.markSent(batch)
}

// sendParts sends the parts of a batch in order, and returns those to retry with the last error. It stops at the first
// failure, except that with isolate it narrows errMaybePermanent down to single lines and continues after them.
func (s *sender) sendParts(ctx context.Context, parts [][]*chunk, isolate bool) (retry [][]*chunk, lastErr error) {
	for len(parts) > 0 {
		part := parts[0]
		outcome, err := s.send(ctx, part)
		if outcome == Failed && (!isolate || !errors.Is(err, errMaybePermanent)) {
			return append(retry, parts...), err
		}

		if outcome == Failed || outcome == TooLarge {
			if first, second := splitBatch(part); second != nil {
				parts = slices.Replace(parts, 0, 1, first, second)
				continue
			}
		}

		parts = parts[1:]
		switch outcome {
		case Failed:
			retry = append(retry, part)
			lastErr = err
			continue
		case TooLarge:
			outcome = Refused
		}

		s.reportOutcome(outcome, err)
		s.recordLines(part, outcome)
		if len(retry) == 0 { // the checkpoint must not pass a line that is still pending
			s.checkpoints.markSent(part)
		}
	}

	return retry, lastErr
}

// probe reports whether the store accepts a harmless line. An empty request would not do: the OpenTelemetry Collector
// accepts it without calling its exporters. The line names the pod of src, to be routed like its logs, but is in no
// real container's stream.
func (s *sender) probe(ctx context.Context, src *source) bool {
	probe := *src
	probe.container = probeContainer
	probe.labels = nil
	outcome, err := s.send(ctx, []*chunk{{source: &probe, lines: []line{{timestamp: time.Now().UnixNano(), text: probeText}}}})
	return outcome == Taken && err == nil
}

// send makes one request and records its duration.
func (s *sender) send(ctx context.Context, batch []*chunk) (Outcome, error) {
	start := time.Now()
	outcome, err := s.store.Send(ctx, batch)
	requestDuration.WithLabelValues(outcome.String()).Observe(time.Since(start).Seconds())
	return outcome, err
}
