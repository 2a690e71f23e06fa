package handover

import (
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	add := func(side Side, o Object) func(*world) { return func(w *world) { w.put(side, o) } }
	web := func(change func(*appsv1.Deployment)) func(*world) {
		return func(w *world) { edit(w, Home, Get[appsv1.Deployment](w.home, shop, "web"), change) }
	}
	peering := func(change func(*v1alpha1.Peering)) func(*world) {
		return func(w *world) { edit(w, Home, w.facts(shop).Home.Peering, change) }
	}
	with := func(name, key, value string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: shop, Name: name, Labels: map[string]string{key: value}}
	}

	policy := func(from ...networkingv1.NetworkPolicyPeer) func(*world) {
		return add(Home, &networkingv1.NetworkPolicy{ObjectMeta: named(shop, "in"), Spec: networkingv1.NetworkPolicySpec{
			Ingress: []networkingv1.NetworkPolicyIngressRule{{From: append(from, networkingv1.NetworkPolicyPeer{PodSelector: &metav1.LabelSelector{}})}}}})
	}
	daemonSet := add(Home, &appsv1.DaemonSet{ObjectMeta: named(shop, "logs")})
	flux := web(func(d *appsv1.Deployment) { set(&d.Labels, "kustomize.toolkit.fluxcd.io/name", "shop") })
	disabled := add(Home, &corev1.Secret{ObjectMeta: with("key", v1alpha1.LabelOffload, "disabeld")})
	for name, tc := range map[string]struct {
		arrange func(*world)
		options Options
		want    string // in the only refusal; empty if there is none
	}{
		"no tunnel":       {arrange: peering(func(p *v1alpha1.Peering) { p.Spec.Tunnel = nil }), want: "does not borrow through a tunnel"},
		"same namespaces": {arrange: peering(func(p *v1alpha1.Peering) { p.Status.Tenant.Namespaces[0].RemoteName = shop }), want: "--same-namespaces"},
		"image mirror": {arrange: peering(func(p *v1alpha1.Peering) {
			p.Spec.Borrow.ImageMirrors = []v1alpha1.ImageMirror{{Prefix: "docker.io/library/web", Replacement: "m/web"}}
		}), want: "pull m/web"},
		"running Migration": {arrange: add(Home, &v1alpha1.Migration{ObjectMeta: named(shop, "m")}), want: "the Migration m is running"},
		"rollout":           {arrange: web(func(d *appsv1.Deployment) { d.Status.UpdatedReplicas = 1 }), want: "deployment/web is in a rollout"},
		"IP pool": {arrange: web(func(d *appsv1.Deployment) {
			set(&d.Spec.Template.Annotations, "cni.projectcalico.org/ipv4pools", `["home"]`)
		}), want: "network plugin: cni.projectcalico.org/ipv4pools"},
		"operator": {arrange: web(func(d *appsv1.Deployment) {
			d.OwnerReferences = []metav1.OwnerReference{{Kind: "Shop", Controller: new(true)}}
		}), want: "controlled by Shop"},
		"virtual node":         {arrange: web(func(d *appsv1.Deployment) { set(&d.Spec.Template.Spec.NodeSelector, v1alpha1.LabelPeer, "cloud") }), want: "labels of a virtual node"},
		"DaemonSet":            {arrange: daemonSet, want: "daemonset/logs runs on the nodes at home"},
		"DaemonSet that stays": {arrange: daemonSet, options: Options{Leave: []string{"daemonset/logs"}}},
		"typo in --leave":      {arrange: func(*world) {}, options: Options{Leave: []string{"deployment/wbe"}}, want: "has no deployment/wbe"},
		"PVC without its pod":  {arrange: func(*world) {}, options: Options{Leave: []string{"persistentvolumeclaim/data-db-0"}}, want: "its workload does not"},
		"pod with its PVCs":    {arrange: func(*world) {}, options: Options{Leave: []string{"statefulset/db"}}},
		"bare pod":             {arrange: add(Home, &corev1.Pod{ObjectMeta: named(shop, "debug")}), want: "pod/debug has no controller"},
		"Flux":                 {arrange: flux, want: "Flux manages deployment/web"},
		"paused Flux":          {arrange: flux, options: Options{GitOpsPaused: true}},
		"disabled Secret":      {arrange: disabled, want: "secret/key has the label"},
		"Secret that stays":    {arrange: disabled, options: Options{Leave: []string{"secret/key"}}},
		"policy by label":      {arrange: policy(), want: "rules: - ipBlock: {cidr: 10.2.0.0/16} and - ipBlock: {cidr: 10.3.0.0/24} and - ipBlock: {cidr: 100.64.0.0/16}"},
		"policy with a block":  {arrange: policy(networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: "0.0.0.0/1"}})},
		"data at home": {want: "the data of persistentvolumeclaim/files is not in cloud",
			arrange: add(Home, &corev1.PersistentVolume{ObjectMeta: named("", "proxy-files"),
				Spec: corev1.PersistentVolumeSpec{ClaimRef: parkingRef()}})},
		"shared PVC":        {want: "persistentvolumeclaim/files is shared", arrange: web(func(d *appsv1.Deployment) { d.Spec.Template = template("web", "files") })},
		"PVC of a transfer": {arrange: add(Home, &corev1.PersistentVolumeClaim{ObjectMeta: with("transfer-source", v1alpha1.LabelVolumeTransfer, "t")})},
		"retained disk": {want: "spillway migrate release", arrange: add(Home, &v1alpha1.VolumeTransfer{ObjectMeta: named("", "t"),
			Spec: v1alpha1.VolumeTransferSpec{Namespace: shop}})},
		"residency rule": {want: "may not use peer cloud", arrange: add(Home, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: shop,
			Annotations: map[string]string{v1alpha1.AnnotationPeerSelector: "region=eu"}}})},
		"workload in the cloud": {want: "already has deployment/other", arrange: func(w *world) {
			w.put(Cloud, &corev1.Namespace{ObjectMeta: named("", shop)}, deployment(shop, "other", 1))
		}},
		"pod in the cloud": {want: "pods run in the cloud's namespace shop", arrange: func(w *world) {
			w.put(Cloud, &corev1.Namespace{ObjectMeta: named("", shop)}, &corev1.Pod{ObjectMeta: named(shop, "agent")})
		}},
		"HPA of a StatefulSet": {want: "an HPA would scale statefulset/db", arrange: add(Home, &autoscalingv2.HorizontalPodAutoscaler{ObjectMeta: named(shop, "db"),
			Spec: autoscalingv2.HorizontalPodAutoscalerSpec{ScaleTargetRef: autoscalingv2.CrossVersionObjectReference{Kind: "StatefulSet", Name: "db"}}})},
		"RoleBinding": {want: "two API servers", arrange: add(Home, &rbacv1.RoleBinding{ObjectMeta: named(shop, "b"),
			Subjects: []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Name: "default"}}})},
		"no capacity": {want: "capacity for 1 of the 2 pods", arrange: func(w *world) {
			w.put(Cloud, &corev1.Pod{ObjectMeta: with("twin", v1alpha1.LabelOrigin, "home"), Spec: corev1.PodSpec{Priority: new(int32(-10))}})
			web(func(d *appsv1.Deployment) {
				d.Spec.Template.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("3")}
			})(w)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			tc.arrange(w)
			before := w.dump()
			got := Check(w.facts(shop), tc.options).Refusals
			if (tc.want == "" && len(got) > 0) || (tc.want != "" && (len(got) != 1 || !strings.Contains(got[0].Message+got[0].Remedy, tc.want))) {
				t.Errorf("got %+v, want %q", got, tc.want)
			}
			if !slices.Equal(before, w.dump()) {
				t.Error("Check has modified its input")
			}
		})
	}
}

func TestCheck_NamesExportedNamespaces(t *testing.T) {
	const want = "until unpeer: billing, legacy"
	got := Check(newWorld(t, 1).facts(shop), Options{}).Warnings
	if !slices.ContainsFunc(got, func(warning string) bool { return strings.HasSuffix(warning, want) }) {
		t.Errorf("got %q, want a warning that ends in %q", got, want)
	}
}

func TestCopies(t *testing.T) {
	w := newWorld(t, 1)
	helm := map[string]string{"meta.helm.sh/release-name": "shop"}
	edit(w, Home, Get[appsv1.Deployment](w.home, shop, "web"), func(o *appsv1.Deployment) { o.Annotations = helm })
	edit(w, Home, Get[corev1.Service](w.home, shop, "web"), func(o *corev1.Service) {
		o.Spec.Type = corev1.ServiceTypeLoadBalancer
		o.Spec.Ports[0].NodePort = 30000
	})
	w.put(Home, &corev1.Secret{ObjectMeta: named(shop, "token"), Type: corev1.SecretTypeServiceAccountToken},
		&corev1.ServiceAccount{ObjectMeta: named(shop, "default"), ImagePullSecrets: []corev1.LocalObjectReference{{Name: "registry"}}})
	w.put(Cloud, &corev1.ServiceAccount{ObjectMeta: named(shop, "default")})
	manifest := deployment(shop, "web", 9)
	manifest.Spec.Template.Spec.Containers[0].Image = "cloud/web"
	w.manifests = &Objects{}
	w.manifests.Add(manifest, &corev1.ConfigMap{ObjectMeta: named(shop, "new")})
	w.complete(shop, Start)

	if d := Get[appsv1.Deployment](w.cloud, shop, "web"); TemplateOf(d).Spec.Containers[0].Image != "cloud/web" || replicasOf(d) != 2 ||
		d.Annotations["meta.helm.sh/release-name"] != "shop" {
		t.Errorf("the Deployment is %+v, want the manifest with the live replicas and Helm's annotation", d)
	}
	if s := Get[corev1.Service](w.cloud, shop, "web").Spec; s.Type != corev1.ServiceTypeClusterIP || s.ClusterIP != "" || s.Ports[0].NodePort != 0 {
		t.Errorf("the Service is %+v", s)
	}
	if class := Get[appsv1.StatefulSet](w.cloud, shop, "db").Spec.VolumeClaimTemplates[0].Spec.StorageClassName; *class != "fast" {
		t.Errorf("the volumeClaimTemplate has the class %s, which the cloud lacks", *class)
	}
	if Get[corev1.Secret](w.cloud, shop, "token") != nil || Get[corev1.ConfigMap](w.cloud, shop, "new") == nil ||
		len(Get[corev1.ServiceAccount](w.cloud, shop, "default").ImagePullSecrets) != 1 {
		t.Error("a token was copied, or the new ConfigMap or the pull secret was not")
	}
}
