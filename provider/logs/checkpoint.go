package logs

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
)

const (
	// checkpointConfigMap records how far each log has been sent.
	checkpointConfigMap = "spillway-logs"
	checkpointKey       = "sent.json.gz"
	// checkpointInterval is the minimum time between saves. After a crash, lines sent since the last save are sent
	// again.
	checkpointInterval = 30 * time.Second
	// maxCheckpointSize stays below the 1 MiB limit of a ConfigMap. It is enough for about ten thousand containers.
	maxCheckpointSize = 900 << 10
	// unclaimedRetention is how long after startup a loaded checkpoint is kept if its container has not been seen.
	unclaimedRetention = 10 * time.Minute
)

// checkpoint records how far the log of one container has been read and sent.
type checkpoint struct {
	key string
	// read is accessed only by the container's reader.
	read []span
	// sent is guarded by checkpointStore.mu.
	sent []span
	// released is true once the reader has finished. It is guarded by checkpointStore.mu.
	released bool
}

// checkpointStore holds the checkpoints of all containers, and persists them in a ConfigMap.
type checkpointStore struct {
	cfg     Config
	started time.Time

	mu     sync.Mutex
	loaded map[string][]span      // guarded by mu; saved by an earlier process, and not yet claimed by a reader
	byKey  map[string]*checkpoint // guarded by mu
	dirty  bool                   // guarded by mu; changed since the last save
}

func newCheckpointStore(cfg Config) *checkpointStore {
	return &checkpointStore{cfg: cfg, started: time.Now(), loaded: map[string][]span{}, byKey: map[string]*checkpoint{}}
}

// load reads the checkpoints that an earlier process saved.
func (s *checkpointStore) load(ctx context.Context) error {
	config, err := s.cfg.Client.CoreV1().ConfigMaps(s.cfg.Namespace).Get(ctx, checkpointConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get checkpoint ConfigMap %s/%s: %w", s.cfg.Namespace, checkpointConfigMap, err)
	}

	loaded, err := decodeCheckpoints(config.BinaryData[checkpointKey])
	if err != nil {
		s.cfg.Log.Warn("cannot decode the checkpoints; all available logs will be sent again", zap.Error(err))
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.loaded = loaded
	return nil
}

// claim returns the checkpoint for a container's new reader, resuming from the loaded one if there is any.
func (s *checkpointStore) claim(key string) *checkpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.loaded[key]
	delete(s.loaded, key)
	cp := &checkpoint{key: key, read: known, sent: known}
	s.byKey[key] = cp
	return cp
}

// release marks the checkpoint of a fully read container for removal at the next save.
func (s *checkpointStore) release(cp *checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cp.released = true
}

// markSent advances the checkpoints past chunks that need not be sent again.
func (s *checkpointStore) markSent(chunks []*chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range chunks {
		if c.spans != nil {
			c.checkpoint.sent = c.spans
		}
	}
	s.dirty = true
}

// run saves the checkpoints periodically until ctx is done.
func (s *checkpointStore) run(ctx context.Context) {
	ticker := time.NewTicker(checkpointInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if err := s.save(ctx); err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("cannot save the checkpoints; a restart would send some logs again", zap.Error(err))
			}
		}
	}
}

// save writes the checkpoints to the ConfigMap if they have changed.
func (s *checkpointStore) save(ctx context.Context) error {
	all := s.snapshot()
	if all == nil {
		return nil
	}

	text, dropped, err := encodeCheckpoints(all, maxCheckpointSize)
	if err == nil {
		config := applycore.ConfigMap(checkpointConfigMap, s.cfg.Namespace).WithBinaryData(map[string][]byte{checkpointKey: text})
		_, err = s.cfg.Client.CoreV1().ConfigMaps(s.cfg.Namespace).Apply(ctx, config,
			metav1.ApplyOptions{FieldManager: checkpointConfigMap, Force: true})
	}
	if err != nil {
		s.mu.Lock()
		s.dirty = true
		s.mu.Unlock()
		return fmt.Errorf("write ConfigMap %s/%s: %w", s.cfg.Namespace, checkpointConfigMap, err)
	}

	if dropped > 0 {
		s.cfg.Log.Warn("too many containers to checkpoint; a restart would send the logs of the least recently active ones again",
			zap.Int("containers", dropped))
	}
	return nil
}

// snapshot returns the checkpoints to save, or nil if none has changed. It removes released checkpoints.
func (s *checkpointStore) snapshot() map[string][]span {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.dirty {
		return nil
	}

	s.dirty = false
	if time.Since(s.started) > unclaimedRetention {
		s.loaded = map[string][]span{}
	}

	all := maps.Clone(s.loaded)
	for key, cp := range s.byKey {
		if cp.released {
			delete(s.byKey, key)
		} else if len(cp.sent) > 0 {
			all[key] = cp.sent
		}
	}
	return all
}

// encodeCheckpoints encodes as many checkpoints as fit into limit. It drops the least recently active ones, and returns
// their number.
func encodeCheckpoints(all map[string][]span, limit int) (text []byte, dropped int, err error) {
	keys := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(cmp.Compare(lastEndBefore(all[b], maxTime), lastEndBefore(all[a], maxTime)), cmp.Compare(a, b))
	})
	for {
		encoded := map[string][][3]int64{}
		for _, key := range keys {
			for _, sp := range all[key] {
				encoded[key] = append(encoded[key], [3]int64{sp.From, sp.To, int64(sp.Last)})
			}
		}

		var b bytes.Buffer
		zip := gzip.NewWriter(&b)
		if err := json.NewEncoder(zip).Encode(encoded); err != nil {
			return nil, 0, err
		}
		if err := zip.Close(); err != nil {
			return nil, 0, err
		}
		if b.Len() <= limit || len(keys) == 0 {
			return b.Bytes(), len(all) - len(keys), nil
		}
		keys = keys[:len(keys)*min(limit*95/100, b.Len()*9/10)/b.Len()]
	}
}

func decodeCheckpoints(text []byte) (map[string][]span, error) {
	all := map[string][]span{}
	if len(text) == 0 {
		return all, nil
	}

	zip, err := gzip.NewReader(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}

	var encoded map[string][][3]int64
	if err := json.NewDecoder(zip).Decode(&encoded); err != nil {
		return nil, err
	}

	for key, list := range encoded {
		for _, sp := range list {
			all[key] = append(all[key], span{From: sp[0], To: sp[1], Last: int(sp[2])})
		}
	}
	return all, nil
}
