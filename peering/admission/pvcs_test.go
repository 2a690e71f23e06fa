package admission

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migratedSet returns a set in which StatefulSet db has moved to west with its volumes.
func migratedSet(change func(*v1alpha1.Migration)) policy.Set {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "m"}}
	m.Spec.To.Peer = "west"
	m.Spec.Volumes = &v1alpha1.MigrationVolumes{StorageClasses: map[string]string{"ssd": "gp3"}}
	m.Status.Phase = v1alpha1.MigrationCompleted
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}}
	change(m)
	return policy.NewSet(nil, []*v1alpha1.Migration{m}).WithVolumes(&volumes.Snapshot{Classes: []*storagev1.StorageClass{
		{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.VolumeClass}, Provisioner: v1alpha1.VolumeProvisioner},
		{ObjectMeta: metav1.ObjectMeta{Name: "anywhere"}, Provisioner: v1alpha1.VolumeProvisioner},
	}})
}

// admitPVC returns a PVC of the namespace shop as the webhook changes it.
func admitPVC(t *testing.T, s *Server, pvc *corev1.PersistentVolumeClaim) (admitted corev1.PersistentVolumeClaim) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	raw, err := json.Marshal(pvc)
	must(err)
	response, err := s.respond(t.Context(), &admissionv1.AdmissionRequest{Namespace: "shop", Operation: admissionv1.Create,
		Resource: metav1.GroupVersionResource{Version: "v1", Resource: "persistentvolumeclaims"}, Object: runtime.RawExtension{Raw: raw}})
	must(err)
	if response.Patch != nil {
		patch, err := jsonpatch.DecodePatch(response.Patch)
		must(err)
		raw, err = patch.Apply(raw)
		must(err)
	}

	must(json.Unmarshal(raw, &admitted))
	return admitted
}

func TestReview_PVCOfNewOrdinal(t *testing.T) {
	type pvc = corev1.PersistentVolumeClaim
	labels := map[string]string{"app": "db"}
	s := newTestServer(staticPolicies{"shop": migratedSet(func(*v1alpha1.Migration) {})})
	s.cfg.Client = informertest.NewClientset(&appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db"},
		Spec: appsv1.StatefulSetSpec{Selector: &metav1.LabelSelector{MatchLabels: labels},
			VolumeClaimTemplates: []pvc{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}}}})

	for name, row := range map[string]struct {
		change      func(*pvc)
		annotations map[string]string // nil if the PVC stays as it is
	}{
		"a mapped class": {func(*pvc) {}, map[string]string{v1alpha1.AnnotationOriginalClass: "ssd", v1alpha1.KeyRemoteClass: "gp3"}},
		"another class": {func(p *pvc) {
			p.Spec.StorageClassName = new("hdd")
			p.Annotations = map[string]string{"a": "b"}
		},
			map[string]string{v1alpha1.AnnotationOriginalClass: "hdd", "a": "b"}},
		"no class":                       {func(p *pvc) { p.Spec.StorageClassName = nil }, map[string]string{v1alpha1.AnnotationOriginalClass: ""}},
		"a class of ours":                {func(p *pvc) { p.Spec.StorageClassName = new("anywhere") }, nil},
		"for a static volume":            {func(p *pvc) { p.Spec.StorageClassName = new("") }, nil},
		"for a named volume":             {func(p *pvc) { p.Spec.VolumeName = "pv" }, nil},
		"restored from a snapshot":       {func(p *pvc) { p.Spec.DataSource = &corev1.TypedLocalObjectReference{Name: "daily"} }, nil},
		"of StatefulSet my-db":           {func(p *pvc) { p.Name = "data-my-db-3" }, nil},
		"without an ordinal":             {func(p *pvc) { p.Name = "data-db-" }, nil},
		"not from the StatefulSet's own": {func(p *pvc) { p.Labels = nil }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			in := &pvc{ObjectMeta: metav1.ObjectMeta{Name: "data-db-3", Labels: labels}}
			in.Spec.StorageClassName = new("ssd")
			row.change(in)
			want := *in.DeepCopy()
			if row.annotations != nil {
				want.Annotations = row.annotations
				want.Spec.StorageClassName = new(v1alpha1.VolumeClass)
			}
			if diff := cmp.Diff(want, admitPVC(t, s, in)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestRegister_PVCsOnlyWhereNeeded(t *testing.T) {
	client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	server, err := New(Config{Client: client, Address: "127.0.0.1:0", Log: zaptest.NewLogger(t), Policies: staticPolicies{
		"shop": migratedSet(func(*v1alpha1.Migration) {}),
		"moving": migratedSet(func(m *v1alpha1.Migration) {
			m.Status.Phase = v1alpha1.MigrationMoving
			m.Status.Share = 100
		}),
		"returning": migratedSet(func(m *v1alpha1.Migration) { m.Spec.Rollback = true }),
		"home":      migratedSet(func(m *v1alpha1.Migration) { m.Spec.To = v1alpha1.Destination{Home: true} }),
		"unpeered":  migratedSet(func(m *v1alpha1.Migration) { m.Status.Unpeered = []string{"west"} }),
		"stateless": migratedSet(func(m *v1alpha1.Migration) { m.Spec.Volumes = nil }),
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer server.listener.Close()

	server.cert.current.Store(&keyPair{ca: []byte("ca")})
	if _, err := server.applyConfig(t.Context(), appliedConfig{}); err != nil {
		t.Fatal(err)
	}

	got, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(t.Context(), v1alpha1.WebhookName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	w := got.Webhooks[len(got.Webhooks)-1]
	if w.Rules[0].Resources[0] != "persistentvolumeclaims" || *w.FailurePolicy != admissionregistrationv1.Ignore ||
		!slices.Equal(w.NamespaceSelector.MatchExpressions[0].Values, []string{"shop"}) {
		t.Errorf("the last webhook: %+v", w)
	}
}
