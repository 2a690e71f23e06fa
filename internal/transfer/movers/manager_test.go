package movers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	podsecurity "k8s.io/pod-security-admission/api"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	homeIP   = "192.0.2.1"
	remoteIP = "198.51.100.2"
)

// fixture is a Manager with a fake API server and a fake mover at home. Deleted pods stay until terminate is called.
type fixture struct {
	*testing.T
	client       *fake.Clientset
	spec         Spec
	home, remote end
	events       []corev1.Event
	created      int

	status   mover.Status
	callErr  error
	address  string
	keys     mover.Keys
	settings mover.Settings
	nonce    string
}

func newFixture(t *testing.T, spec Spec) *fixture {
	f := &fixture{T: t, spec: spec, client: fake.NewSimpleClientset(
		namespaceWith(podsecurity.LevelBaseline), virtualNodeWith(podsecurity.LevelBaseline),
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "target", UID: "target"}},
	)}
	f.home, f.remote = endsOf(spec.Transfer)
	f.client.PrependReactor("create", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		f.created++
		a.(clienttesting.CreateAction).GetObject().(metav1.Object).SetUID(types.UID(fmt.Sprint(f.created)))
		return false, nil, nil
	})

	f.client.PrependReactor("delete", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		object, err := f.client.Tracker().Get(a.GetResource(), a.GetNamespace(), a.(clienttesting.DeleteAction).GetName())
		if err != nil {
			return true, nil, err
		}
		object.(*corev1.Pod).DeletionTimestamp = new(metav1.Now())
		return true, nil, f.client.Tracker().Update(a.GetResource(), object, a.GetNamespace())
	})

	f.client.PrependReactor("list", "events", func(a clienttesting.Action) (bool, runtime.Object, error) {
		return true, &corev1.EventList{Items: slices.DeleteFunc(slices.Clone(f.events), func(e corev1.Event) bool {
			return !a.(clienttesting.ListAction).GetListRestrictions().Fields.Matches(
				fields.Set{"involvedObject.uid": string(e.InvolvedObject.UID)})
		})}, nil
	})
	return f
}

// manager returns a new Manager each time, so that all tests show that a restart loses nothing.
func (f *fixture) manager() *Manager {
	m := New(Config{Client: f.client, Image: "spillwayd:1"})
	m.connect = func(address string, keys mover.Keys) (controlClient, error) {
		f.address = address
		f.keys = keys
		return f, nil
	}
	return m
}

func (f *fixture) Configure(_ context.Context, settings mover.Settings) (*mover.Status, error) {
	f.settings = settings
	if f.callErr != nil {
		return nil, f.callErr
	}
	return new(f.status), nil
}

func (f *fixture) StartFinalRound(_ context.Context, nonce string) error {
	f.nonce = nonce
	return f.callErr
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (f *fixture) sync() State { return must(f.manager().Sync(f.Context(), f.spec)) }
func (f *fixture) stop() bool  { return must(f.manager().Stop(f.Context(), f.spec.Transfer)) }

// job returns the Job of a mover, or nil.
func (f *fixture) job(e end) *batchv1.Job {
	job, err := f.client.BatchV1().Jobs("shop").Get(f.Context(), e.name(), metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return job
}

// run creates the pod of a mover's Job, in the state Running.
func (f *fixture) run(e end, edits ...func(*corev1.Pod)) *corev1.Pod {
	template := f.job(e).Spec.Template
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec, Status: corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: remoteIP,
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: containerName, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}},
		}},
	}}

	pod.Name = e.name() + "-abcde"
	pod.Spec.NodeName = "spillway-west"
	if e.peer() == "" {
		pod.Spec.NodeName = "home-1"
		pod.Status.PodIP = homeIP
	}

	for _, edit := range edits {
		edit(pod)
	}
	return must(f.client.CoreV1().Pods("shop").Create(f.Context(), pod, metav1.CreateOptions{}))
}

func (f *fixture) terminate(e end) {
	if err := f.client.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("pods"), "shop", e.name()+"-abcde"); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) connect() *fixture {
	f.Helper()
	f.sync()
	f.run(f.home)
	f.run(f.remote)
	f.sync()
	f.status.Connected = true
	if state := f.sync(); state.Status == nil || !state.Status.Connected || state.Waiting+state.Refused != "" {
		f.Fatalf("not connected: %+v", state)
	}
	return f
}

// writes returns the writes that do makes.
func (f *fixture) writes(do func()) (out []string) {
	f.client.ClearActions()
	do()
	for _, a := range f.client.Actions() {
		if a.GetVerb() != "get" && a.GetVerb() != "list" {
			out = append(out, a.GetVerb()+" "+a.GetResource().Resource)
		}
	}
	return out
}

func (f *fixture) addEvent(about types.UID, kind, reason, message string) {
	f.events = append(f.events, corev1.Event{
		InvolvedObject: corev1.ObjectReference{UID: about, Name: string(about)}, Type: kind, Reason: reason, Message: message,
		LastTimestamp: metav1.Unix(int64(len(f.events)+1), 0),
	})
}

func TestSync_Connects(t *testing.T) {
	spec := toPeer()
	spec.Transfer.Spec.BandwidthLimit = new(resource.MustParse("1Ki"))
	f := newFixture(t, spec).connect()
	want := mover.Settings{PeerAddress: remoteIP + ":7450", BandwidthLimit: 1024, FSGroup: new(int64(2000))}
	if !reflect.DeepEqual(f.settings, want) || f.address != homeIP+":7451" {
		t.Errorf("sent %+v to %s", f.settings, f.address)
	}

	policy := must(f.client.NetworkingV1().NetworkPolicies("shop").Get(t.Context(), f.home.name(), metav1.GetOptions{}))
	if got := policy.Spec.Egress[0].To[0].IPBlock.CIDR; got != remoteIP+"/32" {
		t.Errorf("egress to %s", got)
	}

	f.writes(func() { f.sync() })
	if got := len(f.client.Actions()); got != 2 {
		t.Errorf("%d requests while connected", got)
	}

	f.status.Connected = false
	if got := f.writes(func() { f.sync() }); got != nil {
		t.Errorf("wrote %v without a difference", got)
	}
	if err := f.manager().StartFinalRound(t.Context(), spec.Transfer, "nonce"); err != nil || f.nonce != "nonce" {
		t.Errorf("final round %q: %v", f.nonce, err)
	}

	f.terminate(f.home)
	if err := f.manager().StartFinalRound(t.Context(), spec.Transfer, "next"); err == nil {
		t.Error("a final round started without a mover")
	}
}

func TestSync_WaitsForConnect(t *testing.T) {
	f := newFixture(t, toPeer()).connect()
	f.spec.Connect = false
	f.status.Connected = false
	if state := f.sync(); !state.Started || f.settings.PeerAddress != "" {
		t.Errorf("state %+v, settings %+v", state, f.settings)
	}
	f.terminate(f.remote)
	if f.sync().Started {
		t.Error("started with one mover")
	}
}

func TestSync_KeepsKeysApart(t *testing.T) {
	f := newFixture(t, toPeer()).connect()
	seen := [][]byte{f.keys["key"]}
	secrets := must(f.client.CoreV1().Secrets("shop").List(t.Context(), metav1.ListOptions{})).Items
	for _, secret := range secrets {
		for name, value := range secret.Data {
			if slices.ContainsFunc(seen, func(key []byte) bool { return bytes.Equal(key, value) }) {
				t.Errorf("%s of %s is the private key of another party", name, secret.Name)
			}
		}
		seen = append(seen, secret.Data["key"])
		if staysAtHome := secret.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadDisabled; staysAtHome != (secret.Name == f.home.name()) {
			t.Errorf("%s stays at home: %t", secret.Name, staysAtHome)
		}
	}

	if _, err := mover.NewClient(f.address, f.keys); err != nil || len(secrets) != 2 {
		t.Errorf("%d Secrets: %v", len(secrets), err)
	}
}

func TestSync_PolicyInPeerOnlyIfIsolated(t *testing.T) {
	f := newFixture(t, toPeer())
	policies := f.client.NetworkingV1().NetworkPolicies("shop")
	for _, row := range []struct {
		name     string
		selector map[string]string
		want     bool
	}{{"workload", map[string]string{"app": "db"}, false}, {"default-deny", nil, true}} {
		must(policies.Create(t.Context(), &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: row.name},
			Spec: networkingv1.NetworkPolicySpec{PodSelector: metav1.LabelSelector{MatchLabels: row.selector}}}, metav1.CreateOptions{}))
		f.sync()
		if _, err := policies.Get(t.Context(), f.remote.name(), metav1.GetOptions{}); (err == nil) != row.want {
			t.Errorf("with the policy %s: %v", row.name, err)
		}
	}
}

func TestSync_SenderFollowsThePod(t *testing.T) {
	for name, row := range map[string]struct {
		spec     Spec
		edit     func(*Spec)
		replaced bool
	}{
		"another node at home": {toPeer(), func(s *Spec) {
			s.Pod.UID = "pod-2"
			s.Pod.Spec.NodeName = "home-2"
		}, true},
		"a new pod on the same node": {toPeer(), func(s *Spec) { s.Pod.UID = "pod-2" }, false},
		"a new pod in the peer":      {toHome(), func(s *Spec) { s.Pod.UID = "pod-2" }, true},
		"a new twin of the same pod": {toHome(), func(s *Spec) { s.Pod.Status.StartTime = new(metav1.Unix(2000, 0)) }, true},
		"the pod has stopped":        {toHome(), func(s *Spec) { s.Pod = nil }, false},
		"the pod is stopping": {toHome(), func(s *Spec) {
			s.Pod.DeletionTimestamp = new(metav1.Now())
			s.Pod.Status.StartTime = nil
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, row.spec).connect()
			sender := endFor(row.spec.Transfer, true)
			row.edit(&f.spec)
			var state State
			writes := f.writes(func() {
				state = f.sync()
				f.sync()
			})
			if !row.replaced {
				if writes != nil || !state.Status.Connected {
					t.Errorf("wrote %v", writes)
				}
				return
			}

			if state.Status.Connected || f.job(sender) != nil || !slices.Contains(writes, "delete pods") || f.job(sender.other()) == nil {
				t.Fatalf("state %+v after %v", state, writes)
			}

			f.terminate(sender)
			f.sync()
			if got := f.job(sender).Spec.Template.Annotations[v1alpha1.AnnotationMoverHost]; got != hostOf(sender, f.spec.Pod) {
				t.Errorf("the new sender is beside %s", got)
			}
		})
	}
}

// A sender that requires the host of a twin that is gone would never start again.
func TestSync_SenderWithoutPodLosesItsAffinity(t *testing.T) {
	f := newFixture(t, toHome()).connect()
	f.terminate(f.remote)
	f.spec.Pod = nil
	f.status.Connected = false
	f.sync()
	f.sync()
	if spec := f.job(f.remote).Spec.Template.Spec; spec.NodeName != "" || spec.Affinity.PodAffinity != nil {
		t.Errorf("the sender is still bound to %s", spec.NodeName)
	}
}

func TestSync_RestoresKeys(t *testing.T) {
	f := newFixture(t, toPeer()).connect()
	secrets := f.client.CoreV1().Secrets("shop")
	secret := must(secrets.Get(t.Context(), f.home.name(), metav1.GetOptions{}))
	want := secret.Data["key"]
	secret.Data["key"] = []byte("other")
	f.callErr = errors.New("wrong key")
	must(secrets.Update(t.Context(), secret, metav1.UpdateOptions{}))
	f.sync()
	if f.job(f.home) != nil {
		t.Error("the mover keeps running with another key")
	}

	f.terminate(f.home)
	f.sync()
	if got := must(secrets.Get(t.Context(), secret.Name, metav1.GetOptions{})).Data["key"]; !bytes.Equal(got, want) || f.job(f.home) == nil {
		t.Error("the mover was not restored")
	}
}

func TestForeignObjects(t *testing.T) {
	home, _ := endsOf(toPeer().Transfer)
	meta := home.meta()
	meta.OwnerReferences[0].UID = "another"
	for _, object := range []runtime.Object{
		&batchv1.Job{ObjectMeta: meta}, &corev1.Secret{ObjectMeta: meta}, &networkingv1.NetworkPolicy{ObjectMeta: meta},
	} {
		t.Run(fmt.Sprintf("%T", object), func(t *testing.T) {
			f := newFixture(t, toPeer())
			labelled := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "mine", Namespace: "shop", Labels: podLabels(home)}}
			if err := errors.Join(f.client.Tracker().Add(object), f.client.Tracker().Add(labelled)); err != nil {
				t.Fatal(err)
			}
			if state := f.sync(); !strings.Contains(state.Refused, "does not belong to this transfer") {
				t.Errorf("%T: %+v", object, state)
			}

			f.stop()
			if !f.stop() {
				t.Errorf("%T: a user's pod counts as a mover", object)
			}

			kind := strings.ToLower(strings.Split(fmt.Sprintf("%T", object), ".")[1][:3])
			for _, a := range f.client.Actions() {
				if d, ok := a.(clienttesting.DeleteActionImpl); ok &&
					(d.Name == "mine" || (d.Name == meta.Name && strings.HasPrefix(d.Resource.Resource, kind))) {
					t.Errorf("deleted %s %s", d.Resource.Resource, d.Name)
				}
			}
		})
	}
}

func TestStop(t *testing.T) {
	f := newFixture(t, toPeer()).connect()
	for range 2 { // the first call deletes the Jobs
		if f.stop() {
			t.Fatal("gone while both pods terminate")
		}
	}

	f.terminate(f.home)
	if f.stop() {
		t.Fatal("gone while one pod terminates")
	}

	pod := must(f.client.CoreV1().Pods("shop").Get(t.Context(), f.remote.name()+"-abcde", metav1.GetOptions{}))
	pod.DeletionGracePeriodSeconds = new(int64(0))
	must(f.client.CoreV1().Pods("shop").Update(t.Context(), pod, metav1.UpdateOptions{}))
	if f.stop() {
		t.Fatal("gone although a pod that was deleted by force may be running")
	}

	pod.Status.Phase = corev1.PodFailed
	must(f.client.CoreV1().Pods("shop").Update(t.Context(), pod, metav1.UpdateOptions{}))
	if !f.stop() {
		t.Fatal("waits for a finalizer")
	}

	left := len(must(f.client.CoreV1().Secrets("").List(t.Context(), metav1.ListOptions{})).Items) +
		len(must(f.client.NetworkingV1().NetworkPolicies("").List(t.Context(), metav1.ListOptions{})).Items) +
		len(must(f.client.BatchV1().Jobs("").List(t.Context(), metav1.ListOptions{})).Items)
	if left > 0 {
		t.Errorf("%d objects are left", left)
	}
}

func TestStop_PodMayBeOnItsWay(t *testing.T) {
	f := newFixture(t, toPeer())
	f.sync()
	if f.stop() || !f.stop() {
		t.Error("the pods must be gone in the call after the one that deletes the Jobs")
	}
}

func pending(node string, kind corev1.PodConditionType, reason, message string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.NodeName = node
		pod.Status = corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{
			{Type: kind, Status: corev1.ConditionFalse, Reason: reason, Message: message},
		}}
	}
}

func waiting(reason, message string, last *corev1.ContainerStateTerminated) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		status := &pod.Status.ContainerStatuses[0]
		status.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}
		status.LastTerminationState.Terminated = last
	}
}

func TestSync_Explains(t *testing.T) {
	const (
		warning = corev1.EventTypeWarning
		noClass = `storageclass.storage.k8s.io "fast" not found`
	)
	unplaced := pending("spillway-west", v1alpha1.PodConditionOffloaded, v1alpha1.ReasonTwinUnschedulable, "0/3 nodes")
	receiver := func(edits ...func(*corev1.Pod)) func(*fixture) { return func(f *fixture) { f.run(f.remote, edits...) } }
	failedCreate := func(message string) func(*fixture) {
		return func(f *fixture) { f.addEvent(f.job(f.remote).UID, warning, "FailedCreate", message) }
	}

	pvcEvents := func(about types.UID, events ...[3]string) func(*fixture) {
		return func(f *fixture) {
			f.run(f.remote, unplaced)
			for _, e := range events {
				f.addEvent(about, e[0], e[1], e[2])
			}
		}
	}

	missingClass := [3]string{warning, "ProvisioningFailed", noClass}
	for name, row := range map[string]struct {
		arrange          func(*fixture) // the sender is running
		waiting, refused string
	}{
		"a quota at home": {arrange: failedCreate("exceeded quota: pods"),
			waiting: "ResourceQuota; raise it by two pods and the workload's requests: exceeded quota: pods"},
		"Pod Security at home": {arrange: failedCreate(`violates PodSecurity "restricted"`), refused: "violates PodSecurity"},
		"no virtual node fits": {arrange: receiver(pending("", corev1.PodScheduled, "", "0/4 nodes")), waiting: "is unschedulable: 0/4 nodes"},
		"no node in the peer":  {arrange: receiver(unplaced), waiting: "receiver in west is unschedulable there: 0/3 nodes"},
		"a quota in the peer": {waiting: "cannot start there: exceeded quota",
			arrange: receiver(pending("spillway-west", v1alpha1.PodConditionOffloaded, v1alpha1.ReasonTwinRefused, "exceeded quota"))},
		"a missing class":        {arrange: pvcEvents("target", missingClass), refused: noClass},
		"that of an earlier PVC": {arrange: pvcEvents("earlier", missingClass), waiting: "0/3 nodes"},
		"a class that came later": {arrange: pvcEvents("target", missingClass, [3]string{"Normal", "ProvisioningSucceeded"}),
			waiting: "0/3 nodes"},
		"a provisioner that retries": {waiting: "PVC target of the receiver in west is not provisioned: no space",
			arrange: pvcEvents("target", [3]string{warning, "ProvisioningFailed", "no space"}, [3]string{"Normal", "Provisioning"})},
		"an image":         {arrange: receiver(waiting("ImagePullBackOff", "denied", nil)), waiting: "copy them to namespace shop: denied"},
		"an invalid image": {arrange: receiver(waiting("InvalidImageName", "bad", nil)), refused: "is invalid"},
		"an OOM kill": {waiting: "ran out of memory at its limit of 1536Mi",
			arrange: receiver(waiting("CrashLoopBackOff", "back-off", &corev1.ContainerStateTerminated{Reason: "OOMKilled"}))},
		"a volume that does not attach": {waiting: "cannot start: Multi-Attach error", arrange: func(f *fixture) {
			f.addEvent(f.run(f.remote, waiting("ContainerCreating", "", nil)).UID, warning, "FailedAttachVolume", "Multi-Attach error")
		}},
		"no tunnel": {arrange: receiver(func(p *corev1.Pod) { p.Status.PodIP = "" }), waiting: "home has no route to pod"},
		"a broken tunnel": {waiting: "run spillway doctor west: i/o timeout",
			arrange: func(f *fixture) {
				f.run(f.remote)
				f.status.Error = "i/o timeout"
			}},
		"no control connection": {waiting: "sender at home does not respond; if this lasts, allow the controller to reach pods on TCP port 7451",
			arrange: func(f *fixture) {
				f.run(f.remote)
				f.callErr = errors.New("timeout")
			}},
		"a very long message": {arrange: failedCreate(strings.Repeat("ä", 5000)), waiting: "cannot be created: ää"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, toPeer())
			f.sync()
			f.run(f.home)
			row.arrange(f)
			got := f.sync()
			if !strings.Contains(got.Waiting, row.waiting) || !strings.Contains(got.Refused, row.refused) ||
				(got.Waiting != "" && got.Refused != "") || len(got.Waiting) > maxMessageBytes {
				t.Errorf("waiting %q, refused %q", got.Waiting, got.Refused)
			}
		})
	}
}

func TestSync_ReportsTheMoverWithAProblem(t *testing.T) {
	f := newFixture(t, toPeer())
	f.sync()
	f.run(f.home, pending("", corev1.PodScheduled, "", "Insufficient cpu"))
	if got := f.sync(); !strings.Contains(got.Waiting, "sender at home is unschedulable: Insufficient cpu") || got.Status != nil {
		t.Errorf("got %+v", got)
	}
}

func TestSync_Errors(t *testing.T) {
	f := newFixture(t, toPeer())
	var failure error = apierrors.NewForbidden(batchv1.Resource("jobs"), "x", errors.New("exceeded quota"))
	f.client.PrependReactor("create", "jobs", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, failure })
	if got := f.sync(); !strings.Contains(got.Waiting, "exceeded quota") {
		t.Errorf("a rejected Job: %+v", got)
	}
	failure = apierrors.NewServiceUnavailable("down")
	if _, err := f.manager().Sync(t.Context(), f.spec); !apierrors.IsServiceUnavailable(err) {
		t.Errorf("an API error: %v", err)
	}
}
