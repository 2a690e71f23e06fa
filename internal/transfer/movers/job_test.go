package movers

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	podsecurity "k8s.io/pod-security-admission/api"
	securitypolicy "k8s.io/pod-security-admission/policy"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// toPeer returns a transfer of the running pod db-0 from home to the peer west.
func toPeer() Spec {
	template := &corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "db"}},
		Spec: corev1.PodSpec{
			SecurityContext: &corev1.PodSecurityContext{RunAsUser: new(int64(70)), FSGroup: new(int64(2000))},
			Containers: []corev1.Container{
				{Name: "metrics", SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(65534))}},
				{Name: "db", VolumeMounts: []corev1.VolumeMount{{Name: "data"}}},
			},
		},
	}

	pod := &corev1.Pod{ObjectMeta: *template.ObjectMeta.DeepCopy(), Spec: *template.Spec.DeepCopy()}
	pod.Name = "db-0"
	pod.UID = "pod-1"
	pod.Labels[appsv1.StatefulSetPodNameLabel] = "db-0"
	pod.Spec.NodeName = "home-1"

	return Spec{
		Transfer: &v1alpha1.VolumeTransfer{
			ObjectMeta: metav1.ObjectMeta{Name: "db-0-to-west", UID: "transfer-1"},
			Spec: v1alpha1.VolumeTransferSpec{
				Namespace: "shop", To: "west", PVCs: []v1alpha1.TransferPVC{{Name: "data-db-0"}},
				Workload: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"},
			},
		},
		SourcePVCs: []string{"source"}, TargetPVCs: []string{"target"}, Template: template, Pod: pod, Connect: true,
	}
}

func toHome() Spec {
	spec := toPeer()
	spec.Transfer.Name = "db-0-to-home"
	spec.Transfer.Spec.From = "west"
	spec.Transfer.Spec.To = ""
	spec.Pod.Spec.NodeName = "spillway-west"
	spec.Pod.Status.StartTime = new(metav1.Unix(1000, 0))
	return spec
}

func namespaceWith(level podsecurity.Level) *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: "shop", Labels: map[string]string{podsecurity.EnforceLevelLabel: string(level)},
	}}
}

func virtualNodeWith(level podsecurity.Level) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Name: "spillway-west", Labels: map[string]string{v1alpha1.LabelPeer: "west"},
		Annotations: map[string]string{v1alpha1.AnnotationPodSecurity: string(level)},
	}}
}

func endFor(transfer *v1alpha1.VolumeTransfer, sends bool) end {
	if sends {
		return end{transfer, mover.Sender}
	}
	return end{transfer, mover.Receiver}
}

func jobFor(t *testing.T, spec Spec, sends bool, level podsecurity.Level) *batchv1.Job {
	t.Helper()
	id, err := identityFor(spec, namespaceWith(level), nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Image: "spillwayd:1", ImagePullSecrets: []string{"chart"}}
	return newJob(cfg, endFor(spec.Transfer, sends), spec, &setup{Identity: id, Resources: resourcesFor(nil, nil, nil)})
}

func toYAML(t *testing.T, value any) string {
	t.Helper()
	data, err := yaml.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestJob(t *testing.T) {
	spec := toPeer()
	spec.Template.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "workload"}}
	spec.Pod.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "workload"}, {Name: "account"}}
	golden.Compare(t, "jobs", map[string]string{
		"sender at home, baseline":     toYAML(t, jobFor(t, spec, true, podsecurity.LevelBaseline)),
		"receiver in a peer, baseline": toYAML(t, jobFor(t, spec, false, podsecurity.LevelBaseline)),
		"sender in a peer, restricted": toYAML(t, jobFor(t, toHome(), true, podsecurity.LevelRestricted)),
		"receiver at home, restricted": toYAML(t, jobFor(t, toHome(), false, podsecurity.LevelRestricted)),
	})
}

func TestJob_PodSecurity(t *testing.T) {
	evaluator, err := securitypolicy.NewEvaluator(securitypolicy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, level := range []podsecurity.Level{podsecurity.LevelBaseline, podsecurity.LevelRestricted} {
		for _, spec := range []Spec{toPeer(), toHome()} {
			for _, sends := range []bool{true, false} {
				template := jobFor(t, spec, sends, level).Spec.Template
				pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
				for _, pod := range []*corev1.Pod{pod, translate.Twin(pod, translate.Env{})} {
					result := securitypolicy.AggregateCheckResults(evaluator.EvaluatePod(
						podsecurity.LevelVersion{Level: level, Version: podsecurity.LatestVersion()}, &pod.ObjectMeta, &pod.Spec))
					if !result.Allowed {
						t.Errorf("%s violates %s: %s", endFor(spec.Transfer, sends), level, result.ForbiddenDetail())
					}
					if sends && pod.Spec.SecurityContext.FSGroup != nil {
						t.Errorf("the sender has an fsGroup under %s", level)
					}
				}
			}
		}
	}
}

// constrained adds each kind of scheduling constraint to a workload.
func constrained(spec Spec) Spec {
	siblings := func() *metav1.LabelSelector {
		return &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}}
	}
	s := &spec.Template.Spec
	s.NodeSelector = map[string]string{"disk": "ssd"}
	s.PriorityClassName = "high"
	s.Tolerations = []corev1.Toleration{{Key: "dedicated", Value: "db"}}
	s.Containers[1].Resources.Limits = corev1.ResourceList{"example.com/gpu": resource.MustParse("2")}

	s.Affinity = &corev1.Affinity{
		NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{
				{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "a", Operator: corev1.NodeSelectorOpExists}}},
				{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "b", Operator: corev1.NodeSelectorOpExists}}},
			},
		}},
		PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelTopologyZone, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "cache"}},
		}}},
		PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{}, MatchLabelKeys: []string{"app"},
		}}},
	}

	s.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{
		TopologyKey: corev1.LabelTopologyZone, MaxSkew: 1, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: siblings(),
	}}
	return spec
}

func withoutPod(spec Spec) Spec {
	spec.Pod = nil
	return spec
}

func TestSchedule(t *testing.T) {
	render := func(spec Spec, sends bool) string {
		before := spec.Template.DeepCopy()
		var out corev1.PodSpec
		schedule(&out, endFor(spec.Transfer, sends), spec)
		if diff := cmp.Diff(before, spec.Template); diff != "" {
			t.Errorf("the template was modified: %s", diff)
		}
		return toYAML(t, out)
	}

	golden.Compare(t, "scheduling", map[string]string{
		"receiver at home":              render(constrained(toHome()), false),
		"receiver at home, without pod": render(withoutPod(constrained(toHome())), false),
		"receiver in a peer":            render(constrained(toPeer()), false),
		"sender at home":                render(constrained(toPeer()), true),
		"sender in a peer, without pod": render(withoutPod(constrained(toHome())), true),
	})
}

func TestSchedule_SenderDoesNotWaitForAnUnscheduledTwin(t *testing.T) {
	spec := toHome()
	spec.Pod.Status.StartTime = nil
	if got := jobFor(t, spec, true, podsecurity.LevelBaseline).Spec.Template.Spec.Affinity.PodAffinity; got != nil {
		t.Errorf("the sender requires %v", got)
	}
}

// The sender's twin must require the host of the workload's twin, by labels that this twin has and keeps.
func TestSchedule_TwinsShareAHost(t *testing.T) {
	deployment := toHome()
	deployment.Template.Labels[v1alpha1.KeyEvents] = "All"
	deployment.Pod.Labels = map[string]string{
		"app": "db", appsv1.DefaultDeploymentUniqueLabelKey: "abc", "role": "leader", v1alpha1.KeyEvents: "All",
	}

	for name, row := range map[string]struct {
		spec Spec
		want map[string]string
	}{
		"a StatefulSet": {toHome(), map[string]string{appsv1.StatefulSetPodNameLabel: "db-0"}},
		"a Deployment":  {deployment, map[string]string{"app": "db", appsv1.DefaultDeploymentUniqueLabelKey: "abc"}},
	} {
		t.Run(name, func(t *testing.T) {
			template := jobFor(t, row.spec, true, podsecurity.LevelBaseline).Spec.Template
			twin := translate.Twin(&corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}, translate.Env{})
			terms := twin.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
			if len(terms) != 1 || terms[0].TopologyKey != corev1.LabelHostname || !maps.Equal(terms[0].LabelSelector.MatchLabels, row.want) {
				t.Errorf("%s: the twin requires %v", name, terms)
			}
		})
	}
}

func TestIdentity(t *testing.T) {
	const (
		baseline   = podsecurity.LevelBaseline
		restricted = podsecurity.LevelRestricted
	)
	noUser := func(spec *Spec) {
		spec.Template.Spec.SecurityContext = nil
		spec.Pod.Spec.SecurityContext = nil
	}
	for name, row := range map[string]struct {
		home, peer podsecurity.Level
		scc        string
		edit       func(*Spec)
		want       string
	}{
		"both allow root":        {home: baseline, peer: baseline, want: `{"uid":0,"gid":0}`},
		"home is restricted":     {home: restricted, peer: baseline, want: `{"uid":70,"groups":[2000],"fsGroup":2000}`},
		"the peer is restricted": {peer: restricted, want: `{"uid":70,"groups":[2000],"fsGroup":2000}`},
		"without a pod":          {peer: restricted, edit: func(s *Spec) { s.Pod = nil }, want: `{"uid":70,"groups":[2000],"fsGroup":2000}`},
		"the user of the image": {home: restricted, want: `{"uid":999,"gid":998,"groups":[5,998]}`, edit: func(s *Spec) {
			noUser(s)
			s.Pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "db", User: &corev1.ContainerUser{
				Linux: &corev1.LinuxContainerUser{UID: 999, GID: 998, SupplementalGroups: []int64{998, 5}},
			}}}
		}},
		"OpenShift's default user": {scc: "1000650000/10000", edit: noUser, want: `{"uid":1000650000}`},
		"the SELinux level also for root": {want: `{"uid":0,"gid":0,"seLinux":{"level":"s0:c1"}}`, edit: func(s *Spec) {
			s.Pod.Spec.SecurityContext.SELinuxOptions = &corev1.SELinuxOptions{Level: "s0:c1"}
		}},
		"an unknown user": {peer: restricted, edit: noUser, want: "peer west enforces the Pod Security Standard restricted, so"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := toPeer()
			namespace := namespaceWith(row.home)
			namespace.Annotations = map[string]string{translate.AnnotationSCCUsers: row.scc}
			if row.edit != nil {
				row.edit(&spec)
			}

			id, err := identityFor(spec, namespace, []corev1.Node{*virtualNodeWith(row.peer)})
			got, _ := json.Marshal(id)
			if err != nil {
				got = []byte(err.Error())
			}
			if !strings.HasPrefix(string(got), row.want) {
				t.Errorf("%s: got %s, want %s", name, got, row.want)
			}
		})
	}
}

func resourceList(text string) corev1.ResourceList {
	list := corev1.ResourceList{}
	for entry := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(entry, "=")
		list[corev1.ResourceName(name)] = resource.MustParse(value)
	}
	return list
}

func TestResources(t *testing.T) {
	for name, row := range map[string]struct {
		capacity, least, most, ratio, hard, used string
		want                                     string
	}{
		"no constraints": {want: "100m-2 128Mi-1536Mi"},
		"a large volume": {capacity: "1Ti", want: "100m-2 128Mi-2560Mi"},
		"a minimum":      {least: "cpu=3 memory=200Mi", want: "3-3 200Mi-1536Mi"},
		"a maximum":      {most: "cpu=50m memory=300Mi", want: "50m-50m 128Mi-300Mi"},
		"a ratio":        {ratio: "cpu=4 memory=1", want: "100m-400m 256Mi-256Mi"},
		"a quota on limits": {hard: "limits.cpu=4 limits.memory=4Gi", used: "limits.cpu=3 limits.memory=3Gi",
			want: "100m-500m 128Mi-512Mi"},
		"a quota on requests":         {hard: "cpu=1 requests.memory=1Gi", used: "cpu=900m requests.memory=896Mi", want: "50m-2 64Mi-1536Mi"},
		"a full quota":                {hard: "cpu=1 limits.memory=1Gi", used: "cpu=1 limits.memory=1Gi", want: "10m-2 128Mi-256Mi"},
		"a minimum overrides a quota": {least: "cpu=80m", hard: "cpu=100m", want: "80m-2 128Mi-1536Mi"},
	} {
		t.Run(name, func(t *testing.T) {
			volumes := []v1alpha1.TransferVolume{{}}
			if row.capacity != "" {
				volumes[0].Capacity = resource.MustParse(row.capacity)
			}

			r := resourcesFor(volumes,
				[]corev1.LimitRange{{Spec: corev1.LimitRangeSpec{Limits: []corev1.LimitRangeItem{{
					Min: resourceList(row.least), Max: resourceList(row.most), MaxLimitRequestRatio: resourceList(row.ratio),
				}}}}},
				[]corev1.ResourceQuota{{Status: corev1.ResourceQuotaStatus{Hard: resourceList(row.hard), Used: resourceList(row.used)}}})

			if got := fmt.Sprintf("%s-%s %s-%s", r.Requests.Cpu(), r.Limits.Cpu(), r.Requests.Memory(), r.Limits.Memory()); got != row.want {
				t.Errorf("%s: got %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestIsOutdated(t *testing.T) {
	now := time.Unix(1000, 0)
	otherTemplate := func(job *batchv1.Job) { job.Annotations[v1alpha1.AnnotationMoverHash] = "other" }
	for name, row := range map[string]struct {
		edit  func(*batchv1.Job)
		phase corev1.PodPhase // of its pod, if any
		want  bool
	}{
		"no pod yet":                {},
		"a pending pod":             {phase: corev1.PodPending},
		"another template, pending": {edit: otherTemplate, phase: corev1.PodPending, want: true},
		"another template, running": {edit: otherTemplate, phase: corev1.PodRunning},
		"a failed pod":              {phase: corev1.PodFailed, want: true},
		"a failed pod of a new Job": {edit: func(j *batchv1.Job) { j.CreationTimestamp.Time = now }, phase: corev1.PodFailed},
		"a pod that was deleted":    {edit: func(j *batchv1.Job) { j.Status.Succeeded = 1 }, want: true},
		"a pod that was replaced":   {edit: func(j *batchv1.Job) { j.Status.Failed = 1 }, phase: corev1.PodPending},
		"two pods at once":          {edit: func(j *batchv1.Job) { j.Spec.Parallelism = new(int32(2)) }, phase: corev1.PodRunning, want: true},
		"suspended by someone else": {edit: func(j *batchv1.Job) {
			j.Spec.Suspend = new(true)
			j.Status.Failed = 1
		}},
	} {
		t.Run(name, func(t *testing.T) {
			want := jobFor(t, toPeer(), false, podsecurity.LevelBaseline)
			have := want.DeepCopy()
			if row.edit != nil {
				row.edit(have)
			}

			var pods []*corev1.Pod
			if row.phase != "" {
				pods = append(pods, &corev1.Pod{Status: corev1.PodStatus{Phase: row.phase}})
			}
			if got := isOutdated(have, want, pods, now); got != row.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}

// The policy of the mover in the peer must survive translation: a selector on one of Spillway's labels would allow
// nothing there.
func TestPolicies(t *testing.T) {
	home, remote := endsOf(toPeer().Transfer)
	twin := translate.NetworkPolicy(remotePolicy(remote), translate.Env{
		HomePods: func(_ string, selector labels.Selector) []netip.Addr {
			if selector.Matches(labels.Set(podLabels(home))) {
				return []netip.Addr{netip.MustParseAddr("192.0.2.1")}
			}
			return nil
		},
	})

	golden.Compare(t, "policies", map[string]string{
		"home":                        toYAML(t, homePolicy(Config{}, home, netip.MustParseAddr("2001:db8::2")).Spec),
		"home, host network, no twin": toYAML(t, homePolicy(Config{HostNetwork: true}, home, netip.Addr{}).Spec),
		"in the peer":                 toYAML(t, twin.Spec),
	})
}
