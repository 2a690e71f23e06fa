package explain

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// setPodCondition adds c to pod, replacing a condition of the same type.
func setPodCondition(pod *corev1.Pod, c corev1.PodCondition) {
	if old := translate.Condition(pod.Status.Conditions, c.Type); old != nil {
		*old = c
		return
	}
	pod.Status.Conditions = append(pod.Status.Conditions, c)
}

// offloadedPodFacts returns the facts of a healthy pod that runs in the peer cloud.
func offloadedPodFacts() podFacts {
	optional := true
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-0", UID: "uid-web-0"}}
	pod.Spec = corev1.PodSpec{
		NodeName:    "spillway-cloud",
		Tolerations: []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
		Containers: []corev1.Container{{Name: "web", EnvFrom: []corev1.EnvFromSource{
			{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}},
			{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "extra"}, Optional: &optional}}}}},
		Volumes: []corev1.Volume{{Name: "tls", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "tls"}}}},
	}

	pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: "100.64.2.7",
		ContainerStatuses: []corev1.ContainerStatus{{Name: "web", ContainerID: "containerd://1"}}}
	setPodCondition(pod, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
	twin := pod.DeepCopy()
	twin.Namespace = "shop-1f2e3d4c"
	twin.Spec.NodeName = "worker-2"
	twin.Status.PodIP = "10.244.2.7"

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud", Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}}}
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	p := v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
		Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}, API: &v1alpha1.APIEndpoint{Server: "https://203.0.113.7:6443"}}}
	for _, kind := range []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionTunnelUp,
		v1alpha1.ConditionNodeReady, v1alpha1.ConditionReady} {
		p.Status.Conditions = append(p.Status.Conditions, metav1.Condition{Type: kind, Status: metav1.ConditionTrue})
	}

	f := podFacts{now: clustertest.Ago(0).Time, context: "home", pod: pod, node: node, peering: &p,
		providers: []v1alpha1.Peering{p}, peeringsListed: true,
		virtualNodes: []corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud",
			Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}}}},
		namespace: &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop",
			Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}},
		dependencies: podDependencies(&pod.Spec), twin: twinFacts{inspected: true, context: "cloud", namespace: "shop-1f2e3d4c", pod: twin}}

	for i := range f.dependencies {
		f.dependencies[i].Home = PresenceFound
		f.dependencies[i].Provider = PresenceFound
	}

	f.related = []Dependency{{Kind: kindService, Name: "web", Home: PresenceFound, Provider: PresenceFound},
		{Kind: KindSecret, Name: "spillway-token-uid-web-0", Home: presenceMissing, Provider: PresenceFound}}
	f.twin.events = []corev1.Event{{Reason: "Started", Message: "Started container web",
		LastTimestamp: clustertest.Ago(time.Hour), Count: 1}}
	return f
}

// unbind makes the pod unscheduled.
func (f *podFacts) unbind() {
	f.pod.Spec.NodeName = ""
	f.pod.Status = corev1.PodStatus{Phase: corev1.PodPending}
	f.node = nil
	f.peering = nil
	f.twin = twinFacts{}
	f.related = nil
	for i := range f.dependencies {
		f.dependencies[i].Provider = presenceUnknown
	}
}

// setNotStarted makes the pod Pending without a twin. If reason is set, it adds the Offloaded condition and an Event.
func (f *podFacts) setNotStarted(reason, message string) {
	f.pod.Status = corev1.PodStatus{Phase: corev1.PodPending}
	if reason != "" {
		setPodCondition(f.pod, corev1.PodCondition{Type: conditionOffloaded, Status: corev1.ConditionFalse,
			Reason: reason, Message: message,
			LastTransitionTime: clustertest.Ago(time.Minute)})
		f.events = []corev1.Event{{Reason: reason, Message: message, LastTimestamp: clustertest.Ago(50 * time.Second), Count: 3}}
	}
	f.twin.pod = nil
	f.twin.events = nil
}

func (f *podFacts) bindToRealNode() {
	f.unbind()
	f.pod.Spec.NodeName = "worker-1"
	f.pod.Spec.Tolerations = nil
	f.node = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker-1"}}
	f.node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	f.pod.Status.Phase = corev1.PodRunning
	setPodCondition(f.pod, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
}

// setPolicy sets one OffloadPolicy for all pods of the namespace, and the given Migrations.
func (f *podFacts) setPolicy(spec v1alpha1.OffloadPolicySpec, migrations ...*v1alpha1.Migration) {
	f.policies = policy.NewSet([]*v1alpha1.OffloadPolicy{{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: spec}}, migrations)
}

// migrateTo makes StatefulSet web the pod's owner and returns a Migration of it to a peer, or home if to is empty.
func (f *podFacts) migrateTo(to string, phase v1alpha1.MigrationPhase, share int32) *v1alpha1.Migration {
	yes := true
	f.pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: &yes}}
	f.pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration to-there sends it to " + to}
	if to == "" {
		f.pod.Annotations[v1alpha1.AnnotationPlacement] = "Migration to-there sends it home"
	}

	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "to-there"}}
	m.Spec.To = v1alpha1.Destination{Peer: to, Home: to == ""}
	m.Status.Phase = phase
	m.Status.Share = share
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "web"}}}
	return m
}

// setWaiting puts the pod's only container into the waiting state.
func (f *podFacts) setWaiting(reason, message string) {
	f.pod.Status.Phase = corev1.PodPending
	setPodCondition(f.pod, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "ContainersNotReady",
		Message: "containers with unready status: [web]", LastTransitionTime: clustertest.Ago(2 * time.Minute)})
	f.pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "web",
		State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}}}
	if f.twin.pod != nil {
		f.twin.pod.Status = *f.pod.Status.DeepCopy()
	}
}

// losePeer makes the peer unreachable.
func (f *podFacts) losePeer() {
	f.node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown,
		LastTransitionTime: clustertest.Ago(3 * time.Minute)}}
	p := f.peering
	p.Status.Conditions[2] = metav1.Condition{Type: v1alpha1.ConditionNodeReady, Status: metav1.ConditionFalse,
		Reason: v1alpha1.ReasonUnreachable,
		Message: "https://203.0.113.7:6443 has not responded for 3m0s: the state of the pods there is unknown, and they are left unchanged: " +
			"dial tcp 203.0.113.7:6443: i/o timeout"}
	p.Status.Conditions[3] = p.Status.Conditions[2]
	p.Status.Conditions[3].Type = v1alpha1.ConditionReady
	f.twin = twinFacts{inspected: true, context: "cloud", errMessage: "the API server of the provider (context \"cloud\") does not answer."}
}

const quotaMessage = `spillway-cloud: pods "web-0" is forbidden: exceeded quota: spillway, requested: requests.cpu=4, used: requests.cpu=30, limited: requests.cpu=32`

// setUnschedulable sets the PodScheduled condition to False with the scheduler's message.
func (f *podFacts) setUnschedulable(message string) {
	setPodCondition(f.pod, corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse,
		Reason: "Unschedulable", Message: message,
		LastTransitionTime: clustertest.Ago(4 * time.Minute)})
}

// podCases returns named mutations of offloadedPodFacts.
func podCases() map[string]func(*podFacts) {
	return map[string]func(*podFacts){
		"offloaded and running": func(*podFacts) {},
		"offloaded, no remote context": func(f *podFacts) {
			f.twin = twinFacts{suggestedContext: "cloud"}
			f.clearProviderPresence()
		},
		"local": func(f *podFacts) { f.bindToRealNode() },
		"local, not ready": func(f *podFacts) {
			f.bindToRealNode()
			f.setWaiting("ErrImagePull", "pull access denied")
		},
		"local, by namespace": func(f *podFacts) {
			tolerations := f.pod.Spec.Tolerations
			f.bindToRealNode()
			f.pod.Spec.Tolerations = tolerations
			f.namespace.Labels = nil
		},
		"local, by choice": func(f *podFacts) {
			tolerations := f.pod.Spec.Tolerations
			f.bindToRealNode()
			f.pod.Spec.Tolerations = tolerations
		},
		"offloaded, PVC not copied": func(f *podFacts) {
			f.setNotStarted("", "")
			f.twin.pod = nil
			f.dependencies = append(f.dependencies, Dependency{Kind: kindPVC, Name: "data", Home: PresenceFound, Provider: presenceMissing})
		},
		"local, by policy": func(f *podFacts) {
			f.bindToRealNode()
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadNever})
		},
		"local, no peer of the policy": func(f *podFacts) {
			f.bindToRealNode()
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "elsewhere"}}})
		},
		"local, may overflow": func(f *podFacts) {
			f.bindToRealNode()
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst})
		},
		"offloaded by a Migration": func(f *podFacts) {
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "elsewhere"}}},
				f.migrateTo("cloud", v1alpha1.MigrationCompleted, 100))
		},
		"local by a Migration": func(f *podFacts) {
			f.bindToRealNode()
			f.setPolicy(v1alpha1.OffloadPolicySpec{}, f.migrateTo("", v1alpha1.MigrationCompleted, 100))
		},
		"pending, by a Migration": func(f *podFacts) {
			f.unbind()
			f.setPolicy(v1alpha1.OffloadPolicySpec{}, f.migrateTo("elsewhere", v1alpha1.MigrationMoving, 100))
			f.setUnschedulable("0/4 nodes are available: 4 node(s) didn't match Pod's node affinity/selector.")
		},
		"pending, to be placed": func(f *podFacts) {
			f.unbind()
			f.setPolicy(v1alpha1.OffloadPolicySpec{}, f.migrateTo("cloud", v1alpha1.MigrationMoving, 50))
			f.pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
		},
		"pending, gated without a controller": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
			f.controllerDown = "the Lease spillway-system/spillwayd was last renewed 90s ago"
		},
		"pending, may overflow": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.Tolerations = nil
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst})
			f.setUnschedulable("0/4 nodes are available: 1 node(s) had untolerated taint {spillway.dev/virtual-node: cloud}, 3 Insufficient cpu.")
		},
		"offloaded, policy violation": func(f *podFacts) {
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "elsewhere"}}})
		},
		"lost, to be recreated elsewhere": func(f *podFacts) {
			f.losePeer()
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways,
				OnPeerLost: v1alpha1.PeerLost{Action: v1alpha1.PeerLostRecreateAfter}})
		},
		"local, not peered": func(f *podFacts) {
			f.bindToRealNode()
			f.providers = nil
			f.virtualNodes = nil
		},
		"pending": func(f *podFacts) {
			f.unbind()
			f.setUnschedulable("0/4 nodes are available: 1 Insufficient memory, 3 Insufficient cpu.")
		},
		"pending, no toleration": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.Tolerations = nil
			f.namespace.Labels = nil
			f.setUnschedulable("0/4 nodes are available: 1 node(s) had untolerated taint {spillway.dev/virtual-node: }, 3 Insufficient cpu.")
		},
		"pending, not processed": func(f *podFacts) {
			f.unbind()
			f.providers = nil
			f.virtualNodes = nil
		},
		"pending, gated": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.org/quota"}}
		},
		"refused by quota": func(f *podFacts) { f.setNotStarted(reasonRefused, quotaMessage) },
		"refused by pod security": func(f *podFacts) {
			f.setNotStarted(reasonRefused,
				`spillway-cloud: pods "web-0" is forbidden: violates PodSecurity "baseline:latest": host namespaces (hostNetwork=true)`)
		},
		"refused by a webhook": func(f *podFacts) {
			f.setNotStarted(reasonRefused, `spillway-cloud: admission webhook "rules.example.org" denied the request: no latest tags`)
		},
		"name taken": func(f *podFacts) {
			f.setNotStarted(reasonNameTaken, "spillway-cloud: an object of that name exists there and was not created by Spillway")
		},
		"offload limit exceeded": func(f *podFacts) {
			f.setNotStarted(reasonLimitExceeded, "spillway-cloud: offload less, or raise the memory limit of Spillway's controller")
		},
		"delayed by the provider": func(f *podFacts) {
			f.setNotStarted(reasonDelayed, "spillway-cloud: it has not responded for 5s: an admission webhook there may be slow")
		},
		"twin unschedulable": func(f *podFacts) { f.setTwinUnschedulable() },
		"namespace not labelled": func(f *podFacts) {
			f.namespace.Labels = nil
			f.setNotStarted(reasonNotAllowed,
				"namespace shop does not allow offloading: kubectl label namespace shop spillway.dev/offload=enabled, "+
					"or create an OffloadPolicy in it")
		},
		"of a DaemonSet": func(f *podFacts) {
			yes := true
			f.pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: &yes}}
			f.setNotStarted(reasonNotAllowed,
				"pods of DaemonSets run on real nodes only: let DaemonSet agent select nodes without the label type=virtual-kubelet")
		},
		"peer lost": func(f *podFacts) {
			f.losePeer()
			f.clearProviderPresence()
		},
		"peer lost, being deleted": func(f *podFacts) {
			f.losePeer()
			f.clearProviderPresence()
			at := clustertest.Ago(time.Minute)
			f.pod.DeletionTimestamp = &at
		},
		"controller down": func(f *podFacts) { f.controllerDown = "the Lease spillway-system/spillwayd was last renewed 90s ago" },
		"Peering gone": func(f *podFacts) {
			f.peering = nil
			f.providers = nil
			f.twin = twinFacts{inspected: true, context: "cloud",
				errMessage: "no Peering of this cluster identifies the provider."}
			f.clearProviderPresence()
		},
		"Peerings not read": func(f *podFacts) {
			f.twin = twinFacts{}
			f.peering = nil
			f.providers = nil
			f.peeringsListed = false
			f.clearProviderPresence()
		},
		"node gone": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.NodeName = "spillway-old"
			f.nodeGone = true
		},
		"few permissions": func(f *podFacts) {
			f.twin = twinFacts{}
			f.node = nil
			f.peering = nil
			f.providers = nil
			f.namespace = nil
			f.virtualNodes = nil
			f.peeringsListed = false

			for i := range f.dependencies {
				f.dependencies[i].Home = presenceUnknown
			}
			f.clearProviderPresence()
		},
		"Secret missing": func(f *podFacts) {
			f.setWaiting("CreateContainerConfigError", `secret "tls" not found`)
			f.dependencies[2].Home = presenceMissing
			f.dependencies[2].Provider = presenceMissing
		},
		"foreign Secret": func(f *podFacts) {
			f.setWaiting("", "")
			f.dependencies[2].Provider = PresenceForeign
		},
		"image not pulled": func(f *podFacts) { f.setWaiting("ImagePullBackOff", `Back-off pulling image "shop/web:7"`) },
		"provider warns": func(f *podFacts) {
			f.twin.events = append(f.twin.events,
				corev1.Event{Type: corev1.EventTypeWarning, Reason: "Unhealthy", Message: "Readiness probe failed: 503",
					LastTimestamp: clustertest.Ago(20 * time.Minute), Count: 2},
				corev1.Event{Type: corev1.EventTypeWarning, Reason: "BackOff",
					Message:       "Back-off restarting failed container web in pod web-0_shop-1f2e3d4c",
					LastTimestamp: clustertest.Ago(5 * time.Minute), Count: 9})
			f.events = []corev1.Event{f.providerEvent("BackOff", "Back-off restarting failed container web in pod web-0_shop")}
		},
		"provider warned, not inspected": func(f *podFacts) {
			f.twin = twinFacts{suggestedContext: "cloud"}
			f.clearProviderPresence()
			f.events = []corev1.Event{f.providerEvent("FailedMount", "no volume for pod web-0_shop")}
		},
		"token Secret missing": func(f *podFacts) { f.related[1].Provider = presenceMissing },
		"crashing": func(f *podFacts) {
			f.setWaiting("CrashLoopBackOff", "back-off 40s restarting failed container")
			f.pod.Status.Phase = corev1.PodRunning
			f.pod.Status.ContainerStatuses[0].RestartCount = 4
			f.pod.Status.ContainerStatuses[0].LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: 137,
				Reason:     "OOMKilled",
				FinishedAt: clustertest.Ago(20 * time.Second)}
		},
		"no tenant namespace": func(f *podFacts) {
			f.setNotStarted("", "")
			f.twin.namespace = ""
		},
		"no twin": func(f *podFacts) { f.setNotStarted("", "") },
		"foreign twin": func(f *podFacts) {
			f.setNotStarted("", "")
			f.twin.foreign = true
		},
		"Secret not copied yet": func(f *podFacts) {
			f.setNotStarted("", "")
			f.dependencies[2].Provider = presenceMissing
		},
		"slow start": func(f *podFacts) {
			f.setWaiting("ContainerCreating", "")
			f.pod.CreationTimestamp = clustertest.Ago(10 * time.Minute)
			f.twin = twinFacts{}
			f.events = []corev1.Event{{Reason: "FailedMount", Message: "MountVolume.SetUp failed for volume \"tls\"",
				Series: &corev1.EventSeries{Count: 7, LastObservedTime: metav1.NewMicroTime(clustertest.Ago(30 * time.Second).Time)}}}
		},
		"starting": func(f *podFacts) { f.setWaiting("", "") },
		"running, not ready": func(f *podFacts) {
			setPodCondition(f.pod, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "ContainersNotReady",
				Message: "containers with unready status: [web]", LastTransitionTime: clustertest.Ago(time.Minute)})
		},
		"being deleted": func(f *podFacts) {
			at := clustertest.Ago(-20 * time.Second)
			f.pod.DeletionTimestamp = &at
		},
		"deletion is slow": func(f *podFacts) {
			at := clustertest.Ago(10 * time.Minute)
			f.pod.DeletionTimestamp = &at
		},
		"succeeded": func(f *podFacts) { f.pod.Status = corev1.PodStatus{Phase: corev1.PodSucceeded} },
		"deleted by the provider": func(f *podFacts) {
			f.pod.Status = corev1.PodStatus{Phase: corev1.PodFailed}
			setPodCondition(f.pod,
				corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: "DeletionByProvider",
					Message: "the pod was deleted in the cluster that ran it", LastTransitionTime: clustertest.Ago(time.Minute)})
			f.twin.pod = nil
		},
	}
}

// setTwinUnschedulable makes the twin unschedulable in the provider.
func (f *podFacts) setTwinUnschedulable() {
	f.setNotStarted(reasonUnschedulable, "0/3 nodes are available: 3 Insufficient cpu.")
	f.twin.pod = &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPending}}
}

// providerEvent returns the copy at home of a Warning Event of the twin.
func (f *podFacts) providerEvent(reason, message string) corev1.Event {
	return corev1.Event{Type: corev1.EventTypeWarning, Reason: reason, Message: message,
		LastTimestamp: clustertest.Ago(5 * time.Minute), Count: 9,
		ReportingController: "spillway", ReportingInstance: f.pod.Spec.NodeName}
}

// clearProviderPresence resets the presence of all objects in the provider to unknown.
func (f *podFacts) clearProviderPresence() {
	for i := range f.dependencies {
		f.dependencies[i].Provider = presenceUnknown
	}
	for i := range f.related {
		f.related[i].Provider = presenceUnknown
	}
}

func renderPodReport(t *testing.T, f podFacts) string {
	var text strings.Builder
	if err := newPodReport(f).print(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

// linesNotIn returns the lines of text that baseline does not contain.
func linesNotIn(text, baseline string) string {
	var differing strings.Builder
	for line := range strings.Lines(text) {
		if !strings.Contains("\n"+baseline, "\n"+line) {
			differing.WriteString(line)
		}
	}
	return differing.String()
}

// TestPodReport compares the reports with testdata/explain.txtar. Most cases record only the lines that differ from the
// report of a healthy pod.
func TestPodReport(t *testing.T) {
	cases := podCases()
	got := map[string]string{}
	baseline := renderPodReport(t, offloadedPodFacts())
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		f := offloadedPodFacts()
		cases[name](&f)
		text := renderPodReport(t, f)
		if !slices.Contains([]string{"offloaded and running", "local", "pending", "refused by quota", "peer lost",
			"namespace not labelled"}, name) {
			text = linesNotIn(text, baseline)
		}
		got[name] = text
	}
	golden.Compare(t, "explain", got)
}
