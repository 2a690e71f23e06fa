package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/record"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placer"
)

// TestPredictions generates clusters and pods, and runs the commands beside the controller's caches, steering and placer.
// Home has no capacity for any pod, and each peer has capacity for all.
func TestPredictions(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newWorld(t, seed)
			predicted := w.predict()
			w.runPlacer()
			for _, c := range w.cases {
				w.compare(c, predicted[c.namespace])
				seen[fmt.Sprint(c.kind, " ", len(predicted[c.namespace].peers) > 0)]++
			}
		})
	}

	if len(seen) != 6 || slices.Min(slices.Collect(maps.Values(seen))) < 5 {
		t.Errorf("too few cases of some kind and result: %v", seen)
	}
}

// world is a generated cluster. Each case has its own namespace.
type world struct {
	*pair
	record.EventRecorder
	t        *testing.T
	random   *rand.Rand
	nodes    []*corev1.Node // the virtual nodes that are not being drained
	cases    []worldCase
	policies *offload.Policies

	mu     sync.Mutex
	events map[string][]string // "Reason: message" by namespace
}

type worldCase struct {
	namespace, kind string // kind is Burst, Allowed or Migration
	spec            string // of its pods
	pod             *corev1.Pod
}

// prediction is what the commands say about a case.
type prediction struct {
	peers    []string // where explain says that the pod can run, or the destination that migrate accepts
	stranded bool     // drain says that the pod can run nowhere else
	messages []string // of explain, or the warnings of migrate
}

// pick returns one of the choices. The first is the most likely.
func (w *world) pick(choices ...string) string {
	if w.random.IntN(2) == 0 {
		return choices[0]
	}
	return choices[w.random.IntN(len(choices))]
}

func (w *world) put(path, format string, args ...any) {
	w.Home.PutYAML(w.t, path, fmt.Sprintf(format, args...))
}

func (w *world) putObject(path string, object any) {
	data, err := json.Marshal(object)
	w.must(err)
	w.put(path, "%s", data)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{pair: newPair(t), t: t, random: rand.New(rand.NewPCG(seed, 1)), events: map[string][]string{}}
	w.put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/"+v1alpha1.ControllerLease,
		"{metadata: {name: %s}, spec: {holderIdentity: a, leaseDurationSeconds: 3600, renewTime: %q}}", v1alpha1.ControllerLease, time.Now().UTC().Format(metav1.RFC3339Micro))
	w.putObject("/api/v1/nodes/home-1", clustertest.RealNode("home-1"))
	w.put("/apis/storage.k8s.io/v1/storageclasses/spillway", "{metadata: {name: spillway}, provisioner: %s}", v1alpha1.VolumeProvisioner)
	w.put("/api/v1/namespaces/billing", "{metadata: {name: billing}}")
	w.put("/api/v1/namespaces/billing/services/db", "{metadata: {name: db, namespace: billing}}")

	for _, peer := range []string{"east", "west", "old"} {
		w.addPeer(peer)
	}

	for i := range 30 {
		w.addCase(fmt.Sprint("case-", i), []string{"Burst", "Allowed", "Migration"}[i%3])
	}

	var err error
	w.policies, err = offload.NewPolicies(w.Open(t, "home").Config)
	w.must(err)
	w.start(w.policies.Run)
	w.await("the caches have synced", w.policies.Synced)

	for i := range w.cases {
		w.addPods(&w.cases[i])
	}
	return w
}

func (w *world) start(run func(context.Context)) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	w.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

func (w *world) await(what string, done func() bool) {
	w.t.Helper()
	if wait.PollUntilContextTimeout(w.t.Context(), 10*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) { return done(), nil }) != nil {
		w.t.Fatalf("timed out until %s", what)
	}
}

func (w *world) addPeer(name string) {
	level := w.pick("baseline", "privileged", "restricted", "")
	volumes := w.pick("Portable", "")
	w.put("/apis/spillway.dev/v1alpha1/peerings/"+name, `{metadata: {name: %s, labels: {region: %s}}, spec: {borrow: {}},
		status: {observedGeneration: 1, podRestrictions: {podSecurity: %q, volumes: %q}, conditions: [{type: %s, status: "True"}]}}`,
		name, w.pick("eu", "us"), level, volumes, v1alpha1.ConditionNodeReady)

	largest := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(w.pick("8", "2"))}
	info := nodepool.Info{PoolCapacity: v1alpha1.PoolCapacity{Nodes: 100, LargestNode: largest}}
	w.must(yaml.Unmarshal(fmt.Appendf(nil, "[{count: 100, free: {cpu: %q}}]", largest.Cpu()), &info.FreeNodes))
	node := clustertest.RealNode("spillway-" + name)
	node.Labels = nodepool.SizeLabels(largest)
	maps.Copy(node.Labels, map[string]string{v1alpha1.LabelPeer: name, v1alpha1.LabelPeerPrefix + name: "", v1alpha1.LabelPool: "main", "disk": w.pick("ssd", "hdd")})
	node.Annotations = map[string]string{v1alpha1.AnnotationCapacity: info.Encode(), v1alpha1.AnnotationPodSecurity: level, v1alpha1.AnnotationVolumes: volumes}
	node.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("800"), corev1.ResourcePods: resource.MustParse("800")}

	node.Spec.Taints = []corev1.Taint{nodepool.ParseTaint(v1alpha1.TaintVirtualNode + "=" + name)}
	if name == "west" && w.random.IntN(2) == 0 {
		node.Spec.Taints = append(node.Spec.Taints, nodepool.ParseTaint("spot"))
	}

	node.Spec.Unschedulable = name == "old"
	if name != "old" {
		w.nodes = append(w.nodes, &node)
	}
	w.putObject("/api/v1/nodes/"+node.Name, node)
}

func (w *world) addCase(ns, kind string) {
	w.put("/api/v1/namespaces/"+ns, "{metadata: {name: %s, annotations: {%s}}}", ns, w.pick("", "", v1alpha1.AnnotationPeerSelector+": region=eu"))
	w.put("/api/v1/namespaces/"+ns+"/secrets/keys", "{metadata: {name: keys, namespace: %s, labels: {%s: disabled}}}", ns, v1alpha1.LabelOffload)
	volume := w.pick("emptyDir: {}", "hostPath: {path: /run}", "nfs: {server: a, path: /}", "csi: {driver: a}", "secret: {secretName: keys}")
	if kind == "Burst" && w.random.IntN(4) == 0 {
		volume = "persistentVolumeClaim: {claimName: data}"
		w.put("/api/v1/namespaces/"+ns+"/persistentvolumeclaims/data", "{metadata: {name: data, namespace: %s}, spec: {storageClassName: spillway, volumeName: %[1]s}}", ns)
		w.put("/api/v1/persistentvolumes/"+ns, "{metadata: {name: %s, labels: {%s: %q}}}", ns, v1alpha1.LabelPeer, w.pick("old", "east", "west", ""))
	}

	spec := fmt.Sprintf(`{nodeSelector: {%s}, tolerations: [%s], volumes: [{name: data, %s}], containers: [{name: app, image: app,
		env: [{name: DB, value: %q}], resources: {requests: {cpu: %q}}, %s}]}`,
		w.pick("", "", "disk: ssd"), w.pick("", "{key: spot, operator: Exists}"), volume, w.pick("db.billing.svc:5432", "none"), w.pick("1", "1", "4"),
		w.pick("", "", "securityContext: {capabilities: {add: [SYS_ADMIN]}}", "livenessProbe: {tcpSocket: {host: a, port: 1}}"))
	w.cases = append(w.cases, worldCase{namespace: ns, kind: kind, spec: spec})
	if kind == "Migration" {
		w.put("/apis/apps/v1/namespaces/"+ns+"/deployments/web", `{metadata: {name: web, namespace: %s}, spec: {replicas: 2,
			selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: %s}}}`, ns, spec)
		return
	}

	w.put("/apis/spillway.dev/v1alpha1/namespaces/"+ns+"/offloadpolicies/all", "{metadata: {name: all, namespace: %s}, spec: {when: %s, peers: [%s]}}",
		ns, kind, w.pick("", "{name: west}", "{selector: {matchLabels: {disk: ssd}}}"))
}

// addPods adds a pod in the peer old, and the pod that would replace it. Both are steered as by the webhook.
func (w *world) addPods(c *worldCase) {
	if c.kind == "Migration" {
		return
	}

	pod := &corev1.Pod{}
	w.must(yaml.Unmarshal(fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {namespace: %s, ownerReferences: [{kind: ReplicaSet, name: web, controller: true}]},
		spec: %s, status: {phase: Pending}}`, c.namespace, c.spec), pod))
	steered, _ := w.policies.Set(c.namespace).Steer(pod)
	pod.Spec.Tolerations = steered.Tolerations
	pod.Spec.Affinity = steered.Affinity
	pod.Labels = steered.Labels
	pod.Annotations = map[string]string{v1alpha1.AnnotationPolicy: steered.Policy}
	maps.Copy(pod.Annotations, steered.Annotations)

	running := pod.DeepCopy()
	running.Name = "running"
	running.UID = types.UID(c.namespace + "-running")
	running.Spec.NodeName = "spillway-old"
	running.Status.Phase = corev1.PodRunning
	w.putObject("/api/v1/namespaces/"+c.namespace+"/pods/running", running)
	pod.Name = "new"
	pod.UID = types.UID(c.namespace)
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
		LastTransitionTime: metav1.NewTime(time.Now().Add(-time.Hour))}}
	w.putObject("/api/v1/namespaces/"+c.namespace+"/pods/new", pod)
	c.pod = pod
}

// predict runs the commands.
func (w *world) predict() map[string]prediction {
	var drained struct {
		Drain struct{ Stranded []struct{ Pod string } }
	}
	w.runJSON(&drained, "drain", "old", "--dry-run")

	out := map[string]prediction{}
	for _, c := range w.cases {
		p := prediction{stranded: slices.Contains(drained.Drain.Stranded, struct{ Pod string }{c.namespace + "/running"})}
		var result struct {
			Pools []struct{ Peer, Mismatch string }
			Error struct{ Message string }
			Check *struct{ Breaks, Notes []string }
		}

		if c.kind != "Migration" {
			w.runJSON(&result, "explain", "pod/new", "-n", c.namespace)
		} else {
			w.runJSON(&result, "migrate", "deployment/web", "-n", c.namespace, "--to", "east", "--dry-run")
			if result.Check == nil {
				w.t.Fatalf("%s: migrate has made no check: %s", c.namespace, result.Error.Message)
			} else {
				p.messages = result.Check.Notes
				if len(result.Check.Breaks) == 0 {
					p.peers = []string{"east"}
				}
			}
		}

		for _, pool := range result.Pools {
			p.messages = append(p.messages, pool.Mismatch)
			if pool.Mismatch == "" {
				p.peers = append(p.peers, pool.Peer)
			}
		}
		out[c.namespace] = p
	}

	return out
}

func (w *world) runJSON(into any, args ...string) {
	if _, out, errs := w.run(w.t, append(args, "-o", "json")...); json.Unmarshal([]byte(out), into) != nil {
		w.t.Fatalf("%v:\n%s%s", args, out, errs)
	}
}

// Event implements record.EventRecorder.
func (w *world) Event(object runtime.Object, _, reason, message string) {
	var namespace string
	switch o := object.(type) {
	case *corev1.Pod:
		namespace = o.Namespace
	case *corev1.ObjectReference:
		namespace = o.Namespace
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events[namespace] = append(w.events[namespace], reason+": "+message)
}

func (w *world) runPlacer() {
	home := w.Open(w.t, "home")
	for _, c := range w.cases {
		if c.kind == "Migration" {
			w.put("/apis/spillway.dev/v1alpha1/namespaces/"+c.namespace+"/migrations/go", `{apiVersion: spillway.dev/v1alpha1, kind: Migration,
				metadata: {name: go, namespace: %s, uid: %[1]s}, spec: {to: {peer: east}, workloads: {names: [{kind: Deployment, name: web}]}}}`, c.namespace)
		}
	}
	p, err := placer.New(placer.Config{Client: home.Kube, REST: home.Config, Policies: w.policies, Events: w, Log: zap.NewNop()})
	w.must(err)
	w.start(p.Run)
}

// eventsUntil waits for an Event that is not the warning of a Migration. It returns that one, and the warnings.
func (w *world) eventsUntil(namespace string) (decision string, warnings []string) {
	w.await("the placer has decided in "+namespace, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()

		warnings = nil
		return slices.ContainsFunc(w.events[namespace], func(event string) bool {
			warning, isWarning := strings.CutPrefix(event, "Careful: ")
			decision = event
			if isWarning {
				warnings = append(warnings, warning)
			}
			return !isWarning
		})
	})
	return decision, warnings
}

func (w *world) compare(c worldCase, p prediction) {
	var did string
	var agrees bool
	switch c.kind {
	case "Allowed":
		var peers []string
		for _, node := range w.nodes { // the filters of the scheduler
			matches, _ := nodeaffinity.GetRequiredNodeAffinity(c.pod).Match(node)
			if _, repels := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), node.Spec.Taints, c.pod.Spec.Tolerations, nil, false); matches && !repels {
				peers = append(peers, node.Labels[v1alpha1.LabelPeer])
			}
		}
		did = fmt.Sprint("allows ", peers)
		agrees = slices.Equal(peers, p.peers) && p.stranded == (len(peers) == 0)
	case "Burst":
		did, _ = w.eventsUntil(c.namespace)
		sent := strings.Contains(did, "Sent to")
		agrees = p.stranded == !sent && ((!sent && len(p.peers) == 0) || (len(p.peers) > 0 && strings.Contains(did, "Sent to pool main of "+p.peers[0])))
	default:
		decision, warnings := w.eventsUntil(c.namespace)
		refused := strings.HasPrefix(decision, "Refused")
		did = fmt.Sprint(decision, warnings)
		agrees = refused == (len(p.peers) == 0) && (refused || slices.Equal(warnings, p.messages))
	}

	if !agrees {
		w.t.Errorf("%s, %s: the commands predict %+v\nthe controller: %s\npod: %s", c.namespace, c.kind, p, did, c.spec)
	}
}
