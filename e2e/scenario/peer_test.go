//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"
	"time"

	"sigs.k8s.io/yaml"
)

// TestPeer verifies that peering creates a Ready node, that repeating it writes nothing, and that unpeering restores
// both clusters even after pods have run.
func TestPeer(t *testing.T) { peerAndUnpeer(t) }

// peerAndUnpeer peers two clusters, offloads four pods and un-peers. It returns how long the two commands took.
func peerAndUnpeer(t testing.TB) (peer, unpeer time.Duration) {
	s := newBareScenario(t, fixtures.Acquire(t))
	s.ensurePeered()
	s.eventually(longTimeout, "the namespaces of earlier tests are gone", s.checkNoStaleNamespaces)
	s.ensureUnpeered()
	s.ns = s.createNamespace(true)
	before := map[*testCluster]inventory{}
	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		s.eventually(shortTimeout, "cluster "+cluster.Name()+" is stable", func(ctx context.Context) (err error) {
			earlier := before[cluster]
			if before[cluster], err = cluster.takeInventory(ctx); err != nil {
				return err
			}
			if d := diffInventories(earlier, before[cluster]); len(d) > 0 {
				return fmt.Errorf("still changing: %v", d)
			}
			return nil
		})
	}

	first := s.spillway(s.ctx, peerArgs("-o", "json")...)
	o, err := first.parse()
	s.must(err)
	if first.code != 0 || !o.OK || !o.Changed || len(o.Nodes) != 1 || o.Nodes[0] != nodeName {
		t.Fatalf("first peering: %s", first)
	}
	s.must(s.checkNodeReady(s.ctx, "True"))

	s.expectPeerIdempotent()
	s.createPod(s.remotePod("lost"))
	s.awaitRunning("lost")
	s.createRemoteDeployment("web", 3)
	s.eventually(shortTimeout, "a Deployment runs", func(ctx context.Context) error { return s.checkReplicas(ctx, "web", 3) })
	s.must(s.consumer.Kube.AppsV1().Deployments(s.ns).Delete(s.ctx, "web", backgroundDeleteOptions()))

	last := s.spillway(s.ctx, "unpeer", "--context", east, west, "-o", "yaml")
	if last.code != 0 {
		t.Fatalf("unpeer: %s", last)
	}
	var parsed peerOutput
	if err := yaml.Unmarshal([]byte(last.stdout), &parsed); err != nil || !parsed.OK || len(parsed.Remains) > 0 {
		t.Errorf("unpeer -o yaml: %v\n%s", err, last)
	}
	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		s.must(cluster.checkClean(s.ctx)) // no polling: the command returns only after the cleanup
		s.eventually(shortTimeout, "cluster "+cluster.Name()+" is as before the peering", func(ctx context.Context) error {
			return cluster.checkUnchanged(ctx, before[cluster])
		})
	}
	return first.took, last.took
}

// expectPeerIdempotent repeats the peer command, which must report no change and write nothing.
func (s *scenario) expectPeerIdempotent() {
	s.Helper()
	atProvider := s.countWrites(s.provider, "spillway")
	atConsumer := s.countWrites(s.consumer, "spillway")
	r := s.spillway(s.ctx, peerArgs("-o", "json")...)
	o, err := r.parse()
	s.must(err)
	if r.code != 0 || !o.OK || o.Changed {
		s.Errorf("second peering: %s", r)
	}

	for _, w := range []*writeCounter{atProvider, atConsumer} {
		got, err := w.read(s.ctx)
		s.must(err)
		if len(got) > 0 {
			s.Errorf("the second peering wrote to cluster %s: %v", w.cluster.Name(), got)
		}
	}
}

// ensureUnpeered unpeers the clusters if they are peered.
func (s *scenario) ensureUnpeered() {
	s.Helper()
	list, err := s.consumer.Peerings.List(s.ctx, listOptions())
	s.must(err)
	if len(list.Items) > 0 {
		if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code != 0 {
			s.Fatalf("unpeer: %s", r)
		}
	}

	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		s.eventually(shortTimeout, "cluster "+cluster.Name()+" is clean", cluster.checkClean)
	}
}
