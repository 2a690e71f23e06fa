package logs

import (
	"context"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/util/wait"
)

// sender batches the readers' chunks, and sends one batch at a time. Readers block meanwhile, so the kubelets' log
// files act as the queue.
type sender struct {
	chunks      <-chan *chunk
	store       *Store
	checkpoints *checkpointStore
	log         *zap.Logger
	// failing is true if the outcome of the last request was Failed.
	failing bool
}

// run sends batches until ctx is done, and then flushes the current one.
func (s *sender) run(ctx context.Context) {
	for ctx.Err() == nil {
		if batch := s.nextBatch(ctx); len(batch) > 0 {
			s.deliver(ctx, batch)
		}
	}
}

// nextBatch waits for a chunk, and then collects more until the batch is full or batchTimeout has passed.
func (s *sender) nextBatch(ctx context.Context) (batch []*chunk) {
	var timeout <-chan time.Time
	size := 0
	records := 0
	for size < maxBatchSize && records < maxBatchLines {
		select {
		case <-ctx.Done():
			return batch
		case <-timeout:
			return batch
		case c := <-s.chunks:
			batch = append(batch, c)
			if timeout == nil {
				timer := time.NewTimer(batchTimeout)
				defer timer.Stop()
				timeout = timer.C
			}
			size = size + c.size
			records = records + len(c.lines)
		}
	}

	return batch
}

// sleep waits for the next step of the backoff. It returns false if ctx is done.
func sleep(ctx context.Context, backoff *wait.Backoff) bool {
	timer := time.NewTimer(backoff.Step())
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// reportOutcome updates the store's health metric, and logs when the store fails or recovers. It logs every refusal,
// because those lines are lost.
func (s *sender) reportOutcome(outcome Outcome, err error) {
	up := outcome != Failed
	switch {
	case outcome == Refused:
		s.log.Warn("dropping lines that the log store rejected", zap.Error(err))
	case !up && !s.failing:
		s.log.Warn("the log store is unavailable; reading is paused until it recovers", zap.Error(err))
	case up && s.failing:
		s.log.Info("the log store has recovered")
	case err != nil:
		s.log.Debug("the log store returned an error", zap.Error(err))
	}

	s.failing = !up
	storeUp.WithLabelValues().Set(map[bool]float64{true: 1}[up])
}

func (s *sender) recordLines(batch []*chunk, outcome Outcome) {
	oldest := time.Now().UnixNano()
	for _, c := range batch {
		linesTotal.WithLabelValues(c.source.node, outcome.String()).Add(float64(len(c.lines)))
		oldest = min(oldest, c.lines[0].timestamp)
	}
	if outcome == Taken {
		lagSeconds.WithLabelValues().Set(time.Duration(time.Now().UnixNano() - oldest).Seconds())
	}
}

// splitBatch halves a batch; right is nil if it has a single line. Only the last part of a split chunk advances the
// checkpoint.
func splitBatch(batch []*chunk) (left, right []*chunk) {
	if half := len(batch) / 2; half > 0 {
		return batch[:half], batch[half:]
	}

	c := batch[0]
	half := len(c.lines) / 2
	if half == 0 {
		return batch, nil
	}

	first := *c
	second := *c
	first.lines = c.lines[:half]
	second.lines = c.lines[half:]
	first.spans = nil
	return []*chunk{&first}, []*chunk{&second}
}
