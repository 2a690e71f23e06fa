package handover

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	shop    = "shop"
	tenant  = "shop-1234"
	billing = "billing"
)

// world is two simulated clusters, with the namespaces shop and billing as twins, and legacy at home.
type world struct {
	*testing.T
	rand        *rand.Rand
	home, cloud *Objects
	now         time.Time
	version     int

	// The input of the commands.
	manifests      *Objects
	options        Options
	skip           []Precondition
	controllerDown string
	beforeWrite    func() // called between a read and its write; may be nil

	data     map[string]bool   // by PersistentVolume of the cloud: whether it has the application's data
	givenUp  map[string]bool   // by PersistentVolume: whether the user has deleted its PVC while it was not retained
	mounts   map[string]string // the pod, by PersistentVolume
	runs     map[string]int    // by Job name
	cronJobs map[Side]cachedCronJob
	statuses map[types.UID][3]int32 // what the status of each workload was last computed from

	tunnelDown, nativeNeverReady, twinsNeverStop bool
	twinReadiness                                *corev1.PodCondition // replaces the Ready condition of new twins; may be nil
	// disturbed is true once a user has started pods that the handover had stopped, or removed some.
	disturbed bool
	// userDeploys is true if a user may deploy the application in the cloud, on empty disks, while there is no fence.
	userDeploys bool
}

func labelled(namespace, name, app string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{"app": app}}
}

func template(app string, pvcs ...string) corev1.PodTemplateSpec {
	t := corev1.PodTemplateSpec{ObjectMeta: labelled("", "", app), Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: app, Image: app}}}}
	for _, name := range pvcs {
		t.Spec.Volumes = append(t.Spec.Volumes, corev1.Volume{Name: name,
			VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}})
	}
	return t
}

func service(namespace, name string) *corev1.Service {
	return &corev1.Service{ObjectMeta: named(namespace, name), Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: "10.0.0.1",
		Selector: map[string]string{"app": name}, Ports: []corev1.ServicePort{{Port: 80}}}}
}

func deployment(namespace, name string, replicas int32, pvcs ...string) *appsv1.Deployment {
	return &appsv1.Deployment{ObjectMeta: named(namespace, name), Spec: appsv1.DeploymentSpec{Replicas: &replicas, Template: template(name, pvcs...)}}
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{T: t, rand: rand.New(rand.NewPCG(seed, 0)), home: &Objects{}, cloud: &Objects{}, data: map[string]bool{}, mounts: map[string]string{},
		runs: map[string]int{}, cronJobs: map[Side]cachedCronJob{}, statuses: map[types.UID][3]int32{},
		givenUp: map[string]bool{}, now: time.Unix(1_800_000_000+int64(seed%60), 0)}
	tenants := &v1alpha1.Tenant{Namespaces: []v1alpha1.TenantNamespace{{Name: shop, RemoteName: tenant}, {Name: "billing", RemoteName: "billing-1234"}}}
	tunnel := &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Aliases: []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.64.0.0/16"}},
		Remote: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}}}}
	w.put(Home, &v1alpha1.Peering{ObjectMeta: named("", "cloud"), Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}, Tunnel: tunnel},
		Status: v1alpha1.PeeringStatus{Tenant: tenants, Tunnel: &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{
			SampleNodes: []string{"10.3.0.1"}, Ranges: []v1alpha1.NetworkRange{{CIDR: "10.2.0.0/16", Kind: v1alpha1.RangePods},
				{CIDR: "10.3.0.0/24", Kind: v1alpha1.RangeNodes}, {CIDR: "10.0.0.9/32", Kind: v1alpha1.RangeNodes}}}}}})

	ready := []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	w.put(Home, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud", Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}},
		Status: corev1.NodeStatus{Conditions: ready}})
	w.put(Cloud, &v1alpha1.Peering{ObjectMeta: named("", "home"), Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}}, Status: v1alpha1.PeeringStatus{Tenant: tenants}},
		&corev1.Node{ObjectMeta: named("", "node"), Status: corev1.NodeStatus{Conditions: ready, Allocatable: corev1.ResourceList{
			corev1.ResourcePods: resource.MustParse("110"), corev1.ResourceCPU: resource.MustParse("4")}}})

	const deletePVC = appsv1.DeletePersistentVolumeClaimRetentionPolicyType
	w.put(Home,
		&corev1.Namespace{ObjectMeta: named("", shop)}, &corev1.Namespace{ObjectMeta: named("", "billing")}, &corev1.Namespace{ObjectMeta: named("", "legacy")},
		service(shop, "web"), service(shop, "db"), service("billing", "api"), service("legacy", "erp"), service("private", "vault"),
		deployment(shop, "web", 2), deployment(shop, "files", 1, "files"), deployment("billing", "api", 1),
		&corev1.Secret{ObjectMeta: named(shop, "password"), Data: map[string][]byte{"key": []byte("old")}},
		&v1alpha1.Migration{ObjectMeta: named(shop, "all"), Status: v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationCompleted, ObservedGeneration: 1}},
		&batchv1.CronJob{ObjectMeta: named(shop, "report"), Spec: batchv1.CronJobSpec{Suspend: new(false),
			JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: template("report")}}}},
		&appsv1.StatefulSet{ObjectMeta: named(shop, "db"), Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2)), Template: template("db"),
			PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenDeleted: deletePVC, WhenScaled: deletePVC},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{ObjectMeta: named("", "data"),
				Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("local")}}}}})

	for _, name := range []string{"data-db-0", "data-db-1", "data-db-2", "files"} { // db-2 is scaled down
		w.addDisk(name)
	}

	w.settle()
	return w
}

// addDisk adds a PVC whose data was transferred to the cloud.
func (w *world) addDisk(name string) {
	claim := func(namespace, name, volume string) *corev1.PersistentVolumeClaim {
		return &corev1.PersistentVolumeClaim{ObjectMeta: named(namespace, name), Spec: corev1.PersistentVolumeClaimSpec{VolumeName: volume}}
	}
	proxy := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "proxy-" + name, Labels: map[string]string{v1alpha1.LabelPeer: "cloud"},
		Annotations: map[string]string{v1alpha1.AnnotationTwinName: "transfer-" + name}}}
	proxy.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	proxy.Spec.ClaimRef = &corev1.ObjectReference{Namespace: shop, Name: name}

	twin := claim(tenant, "transfer-"+name, "disk-"+name)
	w.put(Home, claim(shop, name, proxy.Name), proxy)
	w.put(Cloud, twin)
	w.provision(twin)
	w.data[twin.Spec.VolumeName] = true
}

// createEmptyPVC creates a PVC with a new disk, unless admission refuses it.
func (w *world) createEmptyPVC(side Side, pvc *corev1.PersistentVolumeClaim) bool {
	hasQuota := Get[corev1.ResourceQuota](w.objects(side), pvc.Namespace, "spillway-handover") != nil
	if hasQuota || !w.create(side, pvc) {
		return false
	}

	pvc.Spec.VolumeName = "empty-" + pvc.Name
	if side == Cloud {
		w.provision(pvc)
	}
	return true
}

func (w *world) provision(pvc *corev1.PersistentVolumeClaim) {
	w.put(Cloud, &corev1.PersistentVolume{ObjectMeta: named("", pvc.Spec.VolumeName), Spec: corev1.PersistentVolumeSpec{
		StorageClassName: "fast", PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
		ClaimRef: &corev1.ObjectReference{Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID}}})
}

func (w *world) objects(side Side) *Objects {
	if side == Home {
		return w.home
	}
	return w.cloud
}

// put stores objects as the API server would.
func (w *world) put(side Side, objects ...Object) {
	for _, o := range objects {
		if s, ok := o.(*corev1.Service); ok {
			w.defaultService(s)
		}

		w.version++
		o.SetResourceVersion(strconv.Itoa(w.version))
		if old := w.objects(side).Find(o); old == nil {
			o.SetUID(types.UID("uid-" + o.GetResourceVersion()))
			o.SetCreationTimestamp(metav1.NewTime(w.now))
			o.SetGeneration(1)
		} else {
			oldStart, oldEnd := ordinalsOf(old)
			if TemplateOf(o) != nil {
				if start, end := ordinalsOf(o); start != oldStart || end != oldEnd {
					o.SetGeneration(old.GetGeneration() + 1)
				}
			}
		}
		w.objects(side).Add(o)
	}
}

// edit changes an object, unless it is nil or stays the same.
func edit[O interface {
	comparable
	Object
}](w *world, side Side, o O, change func(O)) {
	if s := patch(side, o, change); s != nil {
		w.put(side, s.Object)
	}
}

func (w *world) facts(namespace string) Facts {
	return Facts{Namespace: namespace, Manifests: w.manifests, Hidden: func(_, namespace string) bool { return namespace == "private" },
		Skip: w.skip, ControllerDown: w.controllerDown,
		CheckHomeNode: func(_ *corev1.Pod, node *corev1.Node) fit.Obstacle { return fit.CheckAvailable(node) },
		Home:          Cluster{Objects: w.home, Now: w.now, Peering: Get[v1alpha1.Peering](w.home, "", "cloud")},
		Cloud:         Cluster{Objects: w.cloud, Now: w.now, Peering: Get[v1alpha1.Peering](w.cloud, "", "home")}}
}

func (w *world) record(namespace string) *Record {
	r, err := RecordOf(w.home, namespace)
	if err != nil {
		w.Fatal(err)
	}
	return r
}

const (
	unlimited = 1000 // writes
	timeout   = 90   // seconds
)

// run imitates the CLI: it applies steps towards a goal, up to the given number of writes, and returns the last step.
// The simulated controllers act between each read and its write.
func (w *world) run(namespace string, goal Goal, writes int) (step Step) {
	w.Helper()
	for waited := 0; writes > 0 && waited < timeout; {
		step = w.nextStep(namespace, goal)
		if step.Action == Done || step.Action == Stop {
			break
		}
		if step.Action == Wait || w.rand.IntN(3) == 0 {
			w.tick()
		}
		if w.beforeWrite != nil {
			w.beforeWrite()
		}

		waited++
		if step.Action != Wait && w.apply(step) {
			writes = writes - 1
			waited = 0
		}
	}

	return step
}

// nextStep is Plan, after Check for a new handover. It returns a refusal as a Stop.
func (w *world) nextStep(namespace string, goal Goal) Step {
	r := w.record(namespace)
	if r == nil && goal == Start {
		verdict := Check(w.facts(namespace), w.options)
		if len(verdict.Refusals) > 0 {
			return *stop(verdict.Refusals[0].Remedy, "%s", verdict.Refusals[0].Message)
		}
		r = verdict.Record
	}
	return Plan(w.facts(namespace), r, goal)
}

func (w *world) complete(namespace string, goal Goal) {
	w.Helper()
	if step := w.run(namespace, goal, unlimited); step.Action != Done {
		w.Fatalf("%s ends with: %s %s %v", goal, step.Action, step.Message, step.Object)
	}
}

func (w *world) apply(s Step) (ok bool) {
	have := w.objects(s.Side).Find(s.Object)
	switch {
	case s.Action == Create && have == nil:
		return w.create(s.Side, s.Object)
	case s.Action == Patch && have != nil && have.GetResourceVersion() == s.Old.GetResourceVersion():
		w.put(s.Side, s.Object)
	case s.Action == Delete && have != nil && have.GetUID() == s.Object.GetUID():
		w.delete(s.Side, have)
	default:
		return false
	}

	return true
}

func (w *world) delete(side Side, o Object) {
	switch o := o.(type) {
	case *corev1.Pod:
		if o.DeletionTimestamp == nil {
			edit(w, side, o, func(o *corev1.Pod) { o.DeletionTimestamp = &metav1.Time{Time: w.now} })
		}
		return
	case *corev1.PersistentVolumeClaim:
		if slices.ContainsFunc(podsMounting(w.objects(side), o.Namespace, o.Name), func(pod *corev1.Pod) bool { return pod.Spec.NodeName != "" }) {
			if o.DeletionTimestamp == nil {
				edit(w, side, o, func(o *corev1.PersistentVolumeClaim) { o.DeletionTimestamp = &metav1.Time{Time: w.now} })
			}
			return
		}
	case *appsv1.StatefulSet:
		if deletesPVCs(o) {
			w.Errorf("%s is deleted with its PVCs %s", NameOf(o), locative(side))
		}
	}
	w.objects(side).Remove(o)
}

func (w *world) settle() {
	for range 30 {
		w.tick()
	}
}

// dump returns the objects that a handover may write, without what controllers and the API server set.
func (w *world) dump() (out []string) {
	for _, side := range []Side{Home, Cloud} {
		for _, o := range w.objects(side).list("", append(slices.Concat(CopiedKinds(), fenceKinds()), &corev1.PersistentVolume{}, &v1alpha1.Peering{}, exportKind())...) {
			line := fmt.Sprint(side, " ", o.GetNamespace(), " ", NameOf(o), o.GetLabels(), " ", replicasOf(o))
			switch o := o.(type) {
			case *corev1.PersistentVolume:
				line += fmt.Sprint(o.Spec.PersistentVolumeReclaimPolicy, o.Spec.ClaimRef.Name, o.Spec.ClaimRef.UID)
			case *appsv1.StatefulSet:
				line += fmt.Sprint(o.Annotations, o.Spec.PersistentVolumeClaimRetentionPolicy, o.Spec.Ordinals)
			case *v1alpha1.Peering:
				line += fmt.Sprint(o.Annotations, o.Spec.Services)
			case *corev1.PersistentVolumeClaim:
			default:
				line += fmt.Sprint(o.GetAnnotations())
			}
			out = append(out, line)
		}
	}

	return out
}

// expectRunning checks that the pods of shop are Ready on one side, and that the other has none.
func (w *world) expectRunning(side Side) {
	w.Helper()
	w.settle()
	for _, s := range []Side{Home, Cloud} {
		var apps, want []string
		for _, pod := range List[corev1.Pod](w.objects(s), shop) {
			apps = append(apps, fmt.Sprint(pod.Labels["app"], " ", isReady(pod)))
		}

		if s == side {
			want = []string{"db true", "db true", "files true", "web true", "web true"}
		}
		if !slices.Equal(apps, want) {
			w.Fatalf("the pods %s are %q, want %q", locative(s), apps, want)
		}
		if running := replicasOf(w.objects(s).get(&batchv1.CronJob{}, shop, "report")) == 1; running != (s == side) {
			w.Fatalf("the CronJob is scheduled %s: %t", locative(s), running)
		}
	}
}

// Remove removes the object with the type, namespace and name of o.
func (s *Objects) Remove(o Object) {
	byNamespace := s.byType[reflect.TypeOf(o)]
	if i, found := search(byNamespace[o.GetNamespace()], o.GetName()); found {
		byNamespace[o.GetNamespace()] = slices.Delete(byNamespace[o.GetNamespace()], i, i+1)
	}
}
