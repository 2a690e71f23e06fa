package policy

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ownedBy returns the metadata of a pod with the given controller.
func ownedBy(apiVersion, kind, name string, labels map[string]string) metav1.ObjectMeta {
	yes := true
	return metav1.ObjectMeta{Name: name + "-x", Namespace: "shop", Labels: labels,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, Controller: &yes}}}
}

// webPod returns the metadata of a pod of Deployment web.
func webPod() metav1.ObjectMeta {
	return ownedBy("apps/v1", "ReplicaSet", "web-5d4f", map[string]string{"app": "web", "pod-template-hash": "5d4f"})
}

// releasedPod returns the metadata of a pod that was released from the ReplicaSet of web.
func releasedPod() metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: "web-5d4f-x", Labels: map[string]string{"pod-template-hash": "5d4f-moving", v1alpha1.LabelMoving: "uid"},
		Annotations: map[string]string{v1alpha1.AnnotationMoving: `{"controller":"web-5d4f","hash":"5d4f","to":"west","why":"","at":"2026-01-02T15:04:05Z"}`}}
}

func TestWorkloadOf(t *testing.T) {
	stillOwned := releasedPod()
	stillOwned.OwnerReferences = webPod().OwnerReferences
	for name, row := range map[string]struct {
		pod  metav1.ObjectMeta
		want v1alpha1.WorkloadName
	}{
		"of a Deployment":      {webPod(), v1alpha1.WorkloadName{Kind: "Deployment", Name: "web"}},
		"of a bare ReplicaSet": {ownedBy("apps/v1", "ReplicaSet", "web-5d4f", nil), v1alpha1.WorkloadName{}},
		"of a ReplicaSet of another name": {ownedBy("apps/v1", "ReplicaSet", "web",
			map[string]string{"pod-template-hash": "5d4f"}), v1alpha1.WorkloadName{}},
		"of a StatefulSet": {ownedBy("apps/v1", "StatefulSet", "db", nil),
			v1alpha1.WorkloadName{Kind: "StatefulSet", Name: "db"}},
		"of a third-party StatefulSet": {ownedBy("apps.example.com/v1", "StatefulSet", "db", nil), v1alpha1.WorkloadName{}},
		"of a CronJob": {ownedBy("batch/v1", "Job", "nightly-mail-29384710", nil),
			v1alpha1.WorkloadName{Kind: "CronJob", Name: "nightly-mail"}},
		"of a standalone Job":          {ownedBy("batch/v1", "Job", "import", nil), v1alpha1.WorkloadName{}},
		"of a Job that ends in a word": {ownedBy("batch/v1", "Job", "import-29a", nil), v1alpha1.WorkloadName{}},
		"of a Job that ends in a dash": {ownedBy("batch/v1", "Job", "import-", nil), v1alpha1.WorkloadName{}},
		"of a DaemonSet":               {ownedBy("apps/v1", "DaemonSet", "agent", nil), v1alpha1.WorkloadName{}},
		"without an owner":             {metav1.ObjectMeta{Name: "web-5d4f-x"}, v1alpha1.WorkloadName{}},
		"released":                     {releasedPod(), v1alpha1.WorkloadName{Kind: "Deployment", Name: "web"}},
		"released, but still owned":    {stillOwned, v1alpha1.WorkloadName{Kind: "Deployment", Name: "web"}},
		"released, without the annotation": {metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelMoving: "uid"}},
			v1alpha1.WorkloadName{}},
		"with the annotation but not the label": {metav1.ObjectMeta{Annotations: releasedPod().Annotations}, v1alpha1.WorkloadName{}},
	} {
		t.Run(name, func(t *testing.T) {
			if got, ok := WorkloadOf(&row.pod); got != row.want || ok != (row.want.Name != "") {
				t.Errorf("%v %v, want %v", got, ok, row.want)
			}
		})
	}
}

// migration returns a Migration of Deployment web and CronJob nightly. An empty from or to means home.
func migration(name, from, to string, phase v1alpha1.MigrationPhase, share int32) *v1alpha1.Migration {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", CreationTimestamp: metav1.Unix(1000, 0)}}
	m.Spec.To = v1alpha1.Destination{Peer: to, Home: to == ""}
	m.Status.Phase = phase
	m.Status.Share = share
	for _, w := range []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"},
		{Kind: v1alpha1.WorkloadCronJob, Name: "nightly"}} {
		m.Status.Workloads = append(m.Status.Workloads, v1alpha1.MigratedWorkload{WorkloadName: w, From: from})
	}
	return m
}

// withUnpeered marks peers of a Migration as unpeered.
func withUnpeered(m *v1alpha1.Migration, peers ...string) *v1alpha1.Migration {
	m.Status.Unpeered = peers
	return m
}

func withMigrations(migrations ...*v1alpha1.Migration) Set { return NewSet(nil, migrations) }

func TestMigration_NewestGoverns(t *testing.T) {
	createdAt := func(seconds int64, m *v1alpha1.Migration) *v1alpha1.Migration {
		m.CreationTimestamp = metav1.Unix(seconds, 0)
		return m
	}
	deleted := migration("deleted", "", "west", v1alpha1.MigrationMoving, 50)
	deleted.DeletionTimestamp = &metav1.Time{Time: time.Unix(2000, 0)}

	noWorkloads := migration("blind", "", "west", v1alpha1.MigrationPending, 0)
	noWorkloads.Status.Workloads = nil
	other := migration("other", "", "west", v1alpha1.MigrationMoving, 50)
	other.Status.Workloads[0].Name = "shop"

	for name, row := range map[string]struct {
		all  []*v1alpha1.Migration
		want string
	}{
		"none": {nil, ""},
		"the newer": {[]*v1alpha1.Migration{createdAt(1, migration("a", "", "west", v1alpha1.MigrationMoving, 50)),
			createdAt(2, migration("b", "", "east", v1alpha1.MigrationMoving, 50))}, "b"},
		"same timestamp: the first by name": {[]*v1alpha1.Migration{migration("b", "", "west", v1alpha1.MigrationMoving, 50),
			migration("a", "", "west", v1alpha1.MigrationMoving, 50)}, "a"},
		"not the refused one": {[]*v1alpha1.Migration{createdAt(1, migration("a", "", "west", v1alpha1.MigrationCompleted, 100)),
			createdAt(2, migration("b", "", "east", v1alpha1.MigrationRefused, 0))}, "a"},
		"not an unreconciled one":     {[]*v1alpha1.Migration{migration("a", "", "west", "", 0)}, ""},
		"not one without workloads":   {[]*v1alpha1.Migration{noWorkloads}, ""},
		"not one that is deleted":     {[]*v1alpha1.Migration{deleted}, ""},
		"not one of another workload": {[]*v1alpha1.Migration{other}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			web := webPod()
			got := ""
			if m := withMigrations(row.all...).Migration(&web); m != nil {
				got = m.Name
			}
			if empty := len(withMigrations(row.all...).Migrations()) == 0; empty != withMigrations(row.all...).Empty() ||
				(empty && got != "") {
				t.Errorf("%q governs, but the set has no Migration", got)
			}
			if got != row.want {
				t.Errorf("%q governs, want %q", got, row.want)
			}
		})
	}
}

// TestMigration_Steers checks on which nodes the scheduler may place new pods of a workload.
func TestMigration_Steers(t *testing.T) {
	moving := v1alpha1.MigrationMoving
	paused := v1alpha1.MigrationPaused
	completed := v1alpha1.MigrationCompleted
	rollingBack := v1alpha1.MigrationRollingBack
	rolledBack := v1alpha1.MigrationRolledBack
	home := []string{"worker"}
	west := []string{"west"}
	east := []string{"east"}
	nightly := ownedBy("batch/v1", "Job", "nightly-29384710", nil)
	anywhere := corev1.PodSpec{Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}}}
	for name, row := range map[string]struct {
		migration *v1alpha1.Migration
		policy    *v1alpha1.OffloadPolicySpec
		pod       metav1.ObjectMeta
		spec      corev1.PodSpec
		want      []string // nil if the pod is gated
		message   string
	}{
		"nothing has moved": {migration: migration("web", "", "west", moving, 0), want: home,
			message: "Migration web leaves it at home"},
		"all": {migration: migration("web", "", "west", moving, 100), want: west,
			message: "Migration web sends it to west"},
		"some": {migration: migration("web", "", "west", moving, 50),
			message: "Migration web sends 50% of deployment web to west: this pod is waiting for placement"},
		"some, and paused": {migration: migration("web", "", "west", paused, 50),
			message: "Migration web sends 50% of deployment web to west: this pod is waiting for placement"},
		"completed": {migration: migration("web", "", "west", completed, 0), want: west,
			message: "Migration web sends it to west"},
		"rolling back": {migration: migration("web", "", "west", rollingBack, 50), want: home,
			message: "Migration web leaves it at home"},
		"rolled back to a peer": {migration: migration("web", "east", "west", rolledBack, 50), want: east,
			message: "Migration web leaves it in east"},
		"home": {migration: migration("web", "west", "", moving, 100), want: home,
			message: "Migration web sends it home"},
		"some home": {migration: migration("web", "west", "", moving, 10),
			message: "Migration web brings 10% of deployment web home: this pod is waiting for placement"},
		"some, to an unpeered peer": {migration: withUnpeered(migration("web", "", "west", moving, 50), "west"),
			want: home, message: "Migration web leaves it at home"},
		"some home, from an unpeered peer": {migration: withUnpeered(migration("web", "west", "", moving, 10), "west"),
			want: home, message: "Migration web sends it home"},
		"home, not yet": {migration: migration("web", "west", "", moving, 0), want: west,
			message: "Migration web leaves it in west"},
		"already at the destination": {migration: migration("web", "west", "west", moving, 50), want: west,
			message: "Migration web sends it to west"},
		"a CronJob, some": {migration: migration("web", "", "west", moving, 50), pod: nightly,
			want: home, message: "Migration web leaves it at home"},
		"a CronJob, all": {migration: migration("web", "", "west", moving, 100), pod: nightly,
			want: west, message: "Migration web sends it to west"},
		"a pod that tolerates all taints": {migration: migration("web", "", "west", moving, 100), spec: anywhere, want: west,
			message: "Migration web sends it to west"},
		"a pod that tolerates all taints stays at home": {migration: migration("web", "", "west", moving, 0), spec: anywhere, want: home,
			message: "Migration web leaves it at home"},
		"overrides a policy for another peer": {migration: migration("web", "", "west", moving, 100), want: west,
			policy:  &v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "east"}}},
			message: "Migration web sends it to west"},
		"a Never policy overrides it": {migration: migration("web", "", "west", moving, 100), want: home, spec: anywhere,
			policy: &v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadNever}},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: row.pod, Spec: row.spec}
			if pod.Name == "" {
				pod.ObjectMeta = webPod()
			}

			var policies []*v1alpha1.OffloadPolicy
			if row.policy != nil {
				policies = append(policies, policyOf("p", *row.policy))
			}

			s, ok := NewSet(policies, []*v1alpha1.Migration{row.migration}).Steer(pod)
			if !ok || s.Annotations[v1alpha1.AnnotationPlacement] != row.message || (s.Policy == "") != (row.message != "") {
				t.Errorf("steered: %v by %q, message %q, want %q", ok, s.Policy, s.Annotations[v1alpha1.AnnotationPlacement], row.message)
			}

			if row.want == nil {
				want := []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
				if diff := cmp.Diff(want, s.Gates); diff != "" || s.Affinity != nil || len(s.Tolerations) > 0 {
					t.Errorf("want only a gate: %s %v %v", diff, s.Affinity, s.Tolerations)
				}
				return
			}

			pod.Spec.Tolerations = s.Tolerations
			pod.Spec.Affinity = s.Affinity
			if diff := cmp.Diff(row.want, schedulable(pod), cmp.Transformer("sort", toSet)); diff != "" || s.Gates != nil {
				t.Errorf("%s; gates %v", diff, s.Gates)
			}
		})
	}
}

// TestMigration_YieldsToPolicy checks that a finished Migration stops steering if the pods are at home, but keeps
// steering them to a peer.
func TestMigration_YieldsToPolicy(t *testing.T) {
	policies := []*v1alpha1.OffloadPolicy{policyOf("p", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAllowed})}
	for name, row := range map[string]struct {
		migration *v1alpha1.Migration
		want      string // the policy or Migration that steers a new pod
	}{
		"came home":                     {migration("m", "west", "", v1alpha1.MigrationCompleted, 100), "p"},
		"went back home":                {migration("m", "", "west", v1alpha1.MigrationRolledBack, 0), "p"},
		"comes home":                    {migration("m", "west", "", v1alpha1.MigrationMoving, 100), "m"},
		"went to a peer":                {migration("m", "", "west", v1alpha1.MigrationCompleted, 100), "m"},
		"went to an unpeered peer":      {withUnpeered(migration("m", "", "west", v1alpha1.MigrationCompleted, 100), "west"), "p"},
		"went back to an unpeered peer": {withUnpeered(migration("m", "west", "", v1alpha1.MigrationRolledBack, 0), "west"), "p"},
		"went back to a peer":           {migration("m", "west", "", v1alpha1.MigrationRolledBack, 0), "m"},
	} {
		t.Run(name, func(t *testing.T) {
			s, ok := NewSet(policies, []*v1alpha1.Migration{row.migration}).Steer(&corev1.Pod{ObjectMeta: webPod()})
			got := s.Policy
			if strings.HasPrefix(s.Annotations[v1alpha1.AnnotationPlacement], "Migration m") {
				got = "m"
			}
			if !ok || got != row.want {
				t.Errorf("%q steers it, want %q", got, row.want)
			}
		})
	}
}

// TestHomeAffinity checks that only a pod that tolerates virtual nodes gets the affinity, which cannot be removed
// later. The pod's own terms must all be kept, because the API forbids removing terms from a gated pod.
func TestHomeAffinity(t *testing.T) {
	disk := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "disk",
		Operator: corev1.NodeSelectorOpExists}}}
	pod := &corev1.Pod{Spec: corev1.PodSpec{Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{}, disk}}}}}}
	if diff := cmp.Diff(pod.Spec.Affinity, HomeAffinity(pod)); diff != "" {
		t.Errorf("the pod could not be offloaded later: %s", diff)
	}

	pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	terms := HomeAffinity(pod).NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	home := corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist}
	want := []corev1.NodeSelectorTerm{{}, {MatchExpressions: []corev1.NodeSelectorRequirement{disk.MatchExpressions[0], home}}}
	if diff := cmp.Diff(want, terms); diff != "" {
		t.Error(diff)
	}
}

// TestMigration_ExtendsTolerations checks that a pod sent to a peer tolerates outages indefinitely, and a pod at home
// keeps the default.
func TestMigration_ExtendsTolerations(t *testing.T) {
	given := int64(defaultTolerationSeconds)
	for place, want := range map[string]int64{"": given, "west": v1alpha1.HeldSeconds} {
		t.Run(place, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: webPod(), Spec: corev1.PodSpec{Tolerations: []corev1.Toleration{
				{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute,
					TolerationSeconds: &given}}}}
			s, _ := withMigrations(migration("web", "", place, v1alpha1.MigrationMoving, 100)).Steer(pod)
			if got := *s.Tolerations[0].TolerationSeconds; got != want {
				t.Errorf("to %q: tolerates for %d s, want %d", place, got, want)
			}
			if given != defaultTolerationSeconds {
				t.Fatal("the pod itself was changed")
			}
		})
	}
}

func TestMigration_Verdicts(t *testing.T) {
	gpu := "nvidia"
	patch := &v1alpha1.TwinPatch{RuntimeClassName: &gpu}
	eastOnly := func(when v1alpha1.OffloadWhen) []*v1alpha1.OffloadPolicy {
		return []*v1alpha1.OffloadPolicy{policyOf("p",
			v1alpha1.OffloadPolicySpec{When: when, Peers: []v1alpha1.PeerChoice{{Name: "east", Patch: patch}}})}
	}
	toWest := []*v1alpha1.Migration{migration("m", "", "west", v1alpha1.MigrationMoving, 50)}

	westHome := []*v1alpha1.Migration{migration("m", "west", "", v1alpha1.MigrationCompleted, 100)}
	closed := "namespace shop does not allow offloading: kubectl label namespace shop spillway.dev/offload=enabled, or create an OffloadPolicy in it"
	db := ownedBy("apps/v1", "StatefulSet", "db", nil)
	for name, row := range map[string]struct {
		set   Set
		label string
		pod   metav1.ObjectMeta
		peer  string
		want  Verdict
		open  bool
	}{
		"at the destination":              {NewSet(nil, toWest), "", webPod(), "west", Verdict{Migration: "m"}, true},
		"released, at the destination":    {NewSet(nil, toWest), "", releasedPod(), "west", Verdict{Migration: "m"}, true},
		"where it came from":              {NewSet(nil, westHome), "", webPod(), "west", Verdict{Migration: "m"}, true},
		"elsewhere":                       {NewSet(nil, toWest), "", webPod(), "east", Verdict{Refusal: closed}, true},
		"unknown peer":                    {NewSet(nil, toWest), "", webPod(), "", Verdict{Refusal: closed}, true},
		"another workload":                {NewSet(nil, toWest), "", db, "west", Verdict{Refusal: closed}, true},
		"another workload, open by label": {NewSet(nil, toWest), "enabled", db, "west", Verdict{}, true},
		"regardless of the policy's peers": {NewSet(eastOnly(v1alpha1.OffloadAlways), toWest), "", webPod(), "west",
			Verdict{Policy: "p", Migration: "m"}, true},
		"where the policy allows it": {NewSet(eastOnly(v1alpha1.OffloadAlways), toWest), "", webPod(), "east",
			Verdict{Policy: "p", Patch: patch}, true},
		"with the policy's patch": {NewSet(eastOnly(v1alpha1.OffloadAlways),
			[]*v1alpha1.Migration{migration("m", "", "east", v1alpha1.MigrationMoving, 50)}),
			"", webPod(), "east", Verdict{Policy: "p", Migration: "m", Patch: patch}, true},
		"a policy that keeps it at home": {NewSet(eastOnly(v1alpha1.OffloadNever), toWest), "enabled", webPod(), "west",
			Verdict{Policy: "p", Refusal: "OffloadPolicy p keeps this pod at home"}, true},
		"a closed namespace": {NewSet(nil, toWest), "disabled", webPod(), "west",
			Verdict{Refusal: "namespace shop is closed for offloading by its label spillway.dev/offload=disabled"}, false},
		"refused": {NewSet(nil, []*v1alpha1.Migration{migration("m", "", "west", v1alpha1.MigrationRefused, 0)}), "", webPod(), "west",
			Verdict{Refusal: closed}, false},
		"home, from home": {NewSet(nil, []*v1alpha1.Migration{migration("m", "", "", v1alpha1.MigrationCompleted, 100)}),
			"", webPod(), "west",
			Verdict{Refusal: closed}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want,
				row.set.Evaluate(namespace(row.label), &row.pod, VirtualNode{row.peer, nodes()[row.peer]})); diff != "" {
				t.Error(diff)
			}
			if message := row.set.ClosedReason(namespace(row.label)); (message == "") != row.open {
				t.Errorf("open: %v (%s)", !row.open, message)
			}
		})
	}
}

func TestSameMigrationPlacement(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*v1alpha1.Migration)
		want   bool
	}{
		"the same": {func(*v1alpha1.Migration) {}, true},
		"progress": {func(m *v1alpha1.Migration) {
			m.Status.Moved = "1/2"
			m.Status.Workloads[0].Moved = 1
		}, true},
		"another phase with the same placement": {func(m *v1alpha1.Migration) { m.Status.Phase = v1alpha1.MigrationGating }, true},
		"another share":                         {func(m *v1alpha1.Migration) { m.Status.Share = 60 }, false},
		"rolling back":                          {func(m *v1alpha1.Migration) { m.Status.Phase = v1alpha1.MigrationRollingBack }, false},
		"completed": {func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationCompleted
			m.Status.Share = 50
		}, false},
		"refused":         {func(m *v1alpha1.Migration) { m.Status.Phase = v1alpha1.MigrationRefused }, false},
		"fewer workloads": {func(m *v1alpha1.Migration) { m.Status.Workloads = m.Status.Workloads[:1] }, false},
		"from elsewhere":  {func(m *v1alpha1.Migration) { m.Status.Workloads[0].From = "east" }, false},
		"refused at once": {func(m *v1alpha1.Migration) { m.Status = v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationRefused} }, false},
		"deleted":         {func(m *v1alpha1.Migration) { m.DeletionTimestamp = &metav1.Time{} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			before := migration("m", "", "west", v1alpha1.MigrationMoving, 50)
			now := before.DeepCopy()
			row.change(now)
			if SameMigrationPlacement(before, now) != row.want || SameMigrationPlacement(now, before) != row.want {
				t.Errorf("same placement: %v", !row.want)
			}
		})
	}
}

// TestSameMigrationPlacement_Unreconciled checks that an unreconciled Migration places no pods, and that its first
// phase counts as a change.
func TestSameMigrationPlacement_Unreconciled(t *testing.T) {
	fresh := &v1alpha1.Migration{}
	for _, phase := range []v1alpha1.MigrationPhase{v1alpha1.MigrationPending, v1alpha1.MigrationRefused} {
		now := fresh.DeepCopy()
		now.Status.Phase = phase
		if SameMigrationPlacement(fresh, now) {
			t.Errorf("phase %s does not count as a change", phase)
		}
	}

	if s := withMigrations(fresh); s.Empty() || s.ClosedReason(namespace("")) == "" {
		t.Error("an unreconciled Migration must be in the set without opening the namespace")
	}
}
