package meter

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// CheckpointPrefix followed by the name of a Peering is the name of the ConfigMap with the peer's checkpoint. The
	// Peering owns it.
	CheckpointPrefix = "spillway-cost-"
	checkpointKey    = "checkpoint.json.gz"
	// maxCheckpointBytes limits the size of a decompressed checkpoint.
	maxCheckpointBytes = 32 << 20

	// checkpointInterval is how often the checkpoints of peers with changed rates are written.
	checkpointInterval = 5 * time.Second
	// maxCheckpointAge is how long the rates of a checkpoint apply. An older one may be from a backup, or from before a
	// downgrade. To stay younger, the checkpoint of a peer with pods is also written every refreshInterval.
	maxCheckpointAge = 6 * time.Hour
	refreshInterval  = time.Hour

	requestTimeout = 10 * time.Second
	// exitTimeout bounds the last checkpoints. A leader that has lost its Lease must stop within three seconds.
	exitTimeout = time.Second
)

// Checkpoint is what a leader leaves to the next one about a peer.
type Checkpoint struct {
	Time     time.Time `json:"time"`
	Counters []Counter `json:"counters"`
}

// DecodeCheckpoint returns the checkpoint in a ConfigMap.
func DecodeCheckpoint(configMap *corev1.ConfigMap) (Checkpoint, error) {
	var c Checkpoint
	reader, err := gzip.NewReader(bytes.NewReader(configMap.BinaryData[checkpointKey]))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(reader, maxCheckpointBytes)).Decode(&c)
	}
	if err != nil {
		return Checkpoint{}, fmt.Errorf("decode ConfigMap %s: %w", configMap.Name, err)
	}
	return c, nil
}

func (c Checkpoint) encode() ([]byte, error) {
	var data bytes.Buffer
	writer := gzip.NewWriter(&data)
	err := errors.Join(json.NewEncoder(writer).Encode(c), writer.Close())
	return data.Bytes(), err
}

// restore returns the counters of c for a leader that takes over now.
func (c Checkpoint) restore(now time.Time) counters {
	all := counters{}
	for _, counter := range c.Counters {
		all[counter.Key] = append(all[counter.Key], counter)
	}

	if end := c.Time.Add(maxCheckpointAge); now.After(end) {
		all.stop(end)
		for _, list := range all {
			for i := range list {
				list[i].Time = now // their last values have not been scraped yet
			}
		}
	}

	return all
}

// forEachPeer calls do for each peer, without holding the lock. do reports whether it has sent a request.
func (m *Meter) forEachPeer(ctx context.Context, do func(context.Context, *peer) (bool, error)) {
	m.mu.Lock()
	peers := slices.Collect(maps.Values(m.peers))
	m.mu.Unlock()

	for _, p := range peers {
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		sent, err := do(requestCtx, p)
		cancel()
		if !sent || errors.Is(err, context.Canceled) {
			continue
		}

		m.mu.Lock()
		wasFailing := p.failing
		p.failing = err != nil
		m.mu.Unlock()
		if err != nil && !wasFailing {
			m.cfg.Log.Warn("cannot access the checkpoint of the cost counters", zap.String("peer", p.name), zap.Error(err))
		}
	}
}

// load starts the counters of a peer from its checkpoint, or from zero if it has none.
func (m *Meter) load(ctx context.Context, p *peer) (sent bool, err error) {
	m.mu.Lock()
	needed := p.needsLoad()
	peering := p.peering
	m.mu.Unlock()

	if !needed {
		return false, nil
	}

	configMap, err := p.store.get(ctx)
	if err != nil {
		return true, err
	}

	var checkpoint Checkpoint
	if configMap != nil && metav1.IsControlledBy(configMap, peering) {
		if checkpoint, err = DecodeCheckpoint(configMap); err != nil {
			m.cfg.Log.Warn("the cost counters start from zero", zap.String("peer", p.name), zap.Error(err))
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	now := m.cfg.Now()
	p.counters = checkpoint.restore(now)
	p.savedAt = checkpoint.Time
	p.updateAll(now)
	return true, nil
}

// save writes the checkpoint of a peer if it is out of date.
func (m *Meter) save(ctx context.Context, p *peer) (sent bool, err error) {
	m.mu.Lock()
	if !p.dirty || p.peering == nil {
		m.mu.Unlock()
		return false, nil
	}
	peering := p.peering
	checkpoint := Checkpoint{Time: m.cfg.Now(), Counters: p.counters.list()}
	p.dirty = false
	m.mu.Unlock()

	err = p.store.write(ctx, peering, checkpoint)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		p.dirty = true
		return true, err
	}
	p.savedAt = checkpoint.Time
	return true, nil
}

// saveOnExit writes the last checkpoints. It does not overwrite those of a replica that has taken over already.
func (m *Meter) saveOnExit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitTimeout)
	defer cancel()
	m.forEachPeer(ctx, func(ctx context.Context, p *peer) (bool, error) {
		p.store.stale = false
		return m.save(ctx, p)
	})
}

// store reads and writes one ConfigMap, with its resource version as a precondition.
type store struct {
	client  typedcore.ConfigMapInterface
	name    string
	exists  bool
	version string
	stale   bool // a write has failed, so exists and version have to be read again
}

// get returns the ConfigMap, or nil if there is none.
func (s *store) get(ctx context.Context) (*corev1.ConfigMap, error) {
	configMap, err := s.client.Get(ctx, s.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		s.exists = false
		s.version = ""
		s.stale = false
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("get ConfigMap %s: %w", s.name, err)
	}

	s.exists = true
	s.version = configMap.ResourceVersion
	s.stale = false
	return configMap, nil
}

func (s *store) write(ctx context.Context, owner *v1alpha1.Peering, checkpoint Checkpoint) error {
	data, err := checkpoint.encode()
	if err != nil {
		return fmt.Errorf("encode ConfigMap %s: %w", s.name, err)
	}
	if s.stale {
		if _, err := s.get(ctx); err != nil {
			return err
		}
	}

	written, err := s.createOrPatch(ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: s.name, ResourceVersion: s.version, OwnerReferences: []metav1.OwnerReference{{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: "Peering", Name: owner.Name, UID: owner.UID, Controller: new(true),
		}}},
		BinaryData: map[string][]byte{checkpointKey: data},
	})

	s.stale = err != nil
	if s.stale {
		return fmt.Errorf("write ConfigMap %s: %w", s.name, err)
	}

	s.exists = true
	s.version = written.ResourceVersion
	return nil
}

func (s *store) createOrPatch(ctx context.Context, want *corev1.ConfigMap) (*corev1.ConfigMap, error) {
	if !s.exists {
		return s.client.Create(ctx, want, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	}

	patch, err := json.Marshal(want)
	if err != nil {
		return nil, err
	}

	written, err := s.client.Patch(ctx, s.name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if apierrors.IsNotFound(err) { // deleted with an earlier Peering of the same name
		want.ResourceVersion = ""
		return s.client.Create(ctx, want, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	}
	return written, err
}
