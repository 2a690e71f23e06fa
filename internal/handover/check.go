package handover

import (
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Cause groups refusals.
type Cause string

// Values of Cause.
const (
	CausePeering       Cause = "peering"
	CauseConflict      Cause = "name in use in the cloud"
	CauseNotMigrated   Cause = "volumes not migrated" // a Migration and its release resolve it
	CauseVolume        Cause = "shared or unbound PVC"
	CauseNotReady      Cause = "rollout or unready pods"
	CauseUnsupported   Cause = "other controller"
	CauseCoordination  Cause = "StatefulSet needs one API server"
	CauseGitOps        Cause = "GitOps"
	CauseResidency     Cause = "data residency"
	CauseTemplate      Cause = "template needs changes"
	CauseRejected      Cause = "rejected by the cloud"
	CauseCapacity      Cause = "capacity"
	CauseNetworkPolicy Cause = "NetworkPolicy"
	CauseOptions       Cause = "options"
)

// Refusal is a reason not to start a handover.
type Refusal struct {
	Cause   Cause  `json:"cause"`
	Subject string `json:"subject,omitempty"` // KIND/NAME; empty for the whole namespace
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// Options are the user's choices for a new handover.
type Options struct {
	Leave          []string // KIND/NAME as NameOf returns it
	ReplaceSecrets []string // the Secrets that get the data of their manifests
	GitOpsPaused   bool
}

// Verdict is the result of Check.
type Verdict struct {
	Record   *Record // complete only without refusals
	Refusals []Refusal
	Warnings []string
}

type checker struct {
	*planner
	options Options
	verdict Verdict
	seen    map[string]bool // the names that are valid in Options.Leave
	// clusterRoleBindings are those that name a ServiceAccount of the namespace.
	clusterRoleBindings []*rbacv1.ClusterRoleBinding
}

// Check decides whether a namespace can be handed over. Without f.Cloud.Objects, it checks only what home knows. It
// needs all pods of the cloud, which Plan does not.
func Check(f Facts, options Options) Verdict {
	r := &Record{ID: f.Home.Now.Unix(), Namespace: f.Namespace, Peering: f.Home.Peering.Name, Phase: Starting, Leave: options.Leave,
		Manifests: f.Manifests != nil, ReplaceSecrets: options.ReplaceSecrets}
	c := &checker{planner: newPlanner(f, r, Start), options: options, verdict: Verdict{Record: r}, seen: map[string]bool{}}
	ns := Get[corev1.Namespace](f.Home.Objects, "", f.Namespace)
	if ns == nil || ns.DeletionTimestamp != nil || IsSystem(ns.Name) || ns.Labels[v1alpha1.LabelTenant] != "" {
		c.refuse(CauseOptions, "", "Name the namespace of an application.", "home has no namespace %s that can be handed over", f.Namespace)
		return c.verdict
	}

	for _, b := range List[rbacv1.ClusterRoleBinding](f.Home.Objects, "") {
		if slices.ContainsFunc(b.Subjects, func(s rbacv1.Subject) bool { return s.Namespace == f.Namespace }) {
			c.clusterRoleBindings = append(c.clusterRoleBindings, b)
			c.warn("%s is not copied: create it in the cloud if the pods need it", NameOf(b))
		}
	}

	c.checkPeering(ns)
	c.checkWorkloads()
	c.checkOtherPods()
	c.checkConfiguration()
	c.checkReplaceSecrets()
	c.checkPVCs()
	c.checkMoves()
	c.checkServices()
	c.checkNetworkPolicies()
	if f.Cloud.Objects != nil {
		c.checkConflicts()
		c.checkNativePods()
	}

	for _, o := range f.Home.list(f.Namespace, CopiedKinds()...) {
		c.seen[NameOf(o)] = true
	}

	for _, name := range options.Leave {
		if !c.seen[name] {
			c.refuse(CauseOptions, name, "Correct --leave.", "namespace %s has no %s", f.Namespace, name)
		}
	}
	return c.verdict
}

func (c *checker) refuse(cause Cause, subject, remedy, format string, args ...any) {
	r := Refusal{Cause: cause, Subject: subject, Message: fmt.Sprintf(format, args...), Remedy: remedy}
	if !slices.Contains(c.verdict.Refusals, r) {
		c.verdict.Refusals = append(c.verdict.Refusals, r)
	}
}

func (c *checker) warn(format string, args ...any) {
	c.verdict.Warnings = append(c.verdict.Warnings, fmt.Sprintf(format, args...))
}

const remedyLeave = "Keep it at home with --leave KIND/NAME; it stays reachable by its Services."

func (c *checker) checkPeering(ns *corev1.Namespace) {
	p := c.Home.Peering
	if p.Spec.Borrow == nil || v1alpha1.TunnelModeOf(p.Spec.Tunnel) != v1alpha1.TunnelModeTunnel {
		c.refuse(CausePeering, "", "Run spillway peer again, with --tunnel Tunnel.", "the Peering %s does not borrow through a tunnel", p.Name)
	} else if len(p.Spec.Borrow.DNSZones) > 0 {
		c.warn("native pods use the cloud's DNS: forward the zones %s there", strings.Join(p.Spec.Borrow.DNSZones, ", "))
	}
	if TenantNamespace(p, ns.Name) == ns.Name {
		c.refuse(CausePeering, "", "Migrate it home, and peer without --same-namespaces.",
			"the twins of namespace %s run in a tenant namespace of the same name, which cannot become an ordinary one", ns.Name)
	}
	if rule := residency.Check(ns, p); rule.Verdict != residency.Allowed {
		c.refuse(CauseResidency, "", "Change the rule, or keep the namespace at home.", "%s", rule.Message)
	} else if value := ns.Labels[v1alpha1.LabelOffload]; value == v1alpha1.OffloadDisabled || value == v1alpha1.OffloadServices {
		c.refuse(CauseResidency, "", "If it may leave, set the label to enabled.", "namespace %s has the label %s=%s", ns.Name, v1alpha1.LabelOffload, value)
	}

	if len(c.patches()) > 0 {
		c.warn("the patches of the namespace's OffloadPolicies are not copied: put their changes into the manifests for -f")
	}
}

// patches returns the patches of the OffloadPolicies that can apply to twins in the cloud.
func (c *checker) patches() (out []*v1alpha1.TwinPatch) {
	for _, o := range List[v1alpha1.OffloadPolicy](c.Home.Objects, c.Namespace) {
		for _, peer := range o.Spec.Peers {
			if peer.Patch != nil && (peer.Name == "" || peer.Name == c.record.Peering) {
				out = append(out, peer.Patch)
			}
		}
	}
	return out
}

// checkWorkloads adds the workloads to the Record.
func (c *checker) checkWorkloads() {
	for _, o := range c.Home.list(c.Namespace, workloadKinds()...) {
		if c.leaves(o) || isGenerated(o) {
			continue
		}

		w := c.workloadRecord(o)
		if w.Kind == v1alpha1.WorkloadStatefulSet {
			c.checkSplit(w, o)
		}
		if !isRolloutComplete(o, w.Replicas) || !isObserved(o) {
			c.refuse(CauseNotReady, w.String(), "Complete the rollout, and repair its pods.", "%s is in a rollout, or not all of its pods are Ready", w)
		}
		if owner := metav1.GetControllerOfNoCopy(o); owner != nil {
			c.refuse(CauseUnsupported, w.String(), remedyLeave, "%s is controlled by %s %s", w, owner.Kind, owner.Name)
		}
		c.checkGitOps(o)
		c.checkTemplate(w, o)
		c.checkGap(w, o)
		c.record.Workloads = append(c.record.Workloads, w)
	}
}

// workloadRecord returns the Record's entry for a Deployment, StatefulSet or CronJob.
func (c *checker) workloadRecord(o Object) Workload {
	w := Workload{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: o.GetName()}, Replicas: replicasOf(o)}
	switch o := o.(type) {
	case *appsv1.Deployment:
		w.Kind = v1alpha1.WorkloadDeployment
		w.StopsFirst = whyStopsFirst(o, c.hasRole(TemplateOf(o)))
	case *appsv1.StatefulSet:
		w.Kind = v1alpha1.WorkloadStatefulSet
		w.FirstOrdinal, _ = ordinalsOf(o)
		if r := o.Spec.PersistentVolumeClaimRetentionPolicy; r != nil && *r != *retainPVCs() {
			w.Retention = r
		}
	}

	return w
}

// checkSplit refuses a StatefulSet that cannot run with some of its ordinals in each cluster.
func (c *checker) checkSplit(w Workload, set Object) {
	if c.isAutoscaled(Home, w) {
		c.refuse(CauseCoordination, w.String(), "Delete the HPA for the time of the handover.", "an HPA would scale %s while it is split", w)
	}
	if c.hasRole(TemplateOf(set)) && w.Replicas > 1 {
		c.refuse(CauseCoordination, w.String(), "Scale it to one replica for the handover, or use its own replication.",
			"%s has a RoleBinding and several replicas, which would coordinate through two API servers", w)
	}
}

// isRolloutComplete reports whether a workload has exactly this many pods, all updated and Ready. It is false for a
// paused Deployment, and true for a CronJob, which has no rollout.
func isRolloutComplete(o Object, replicas int32) bool {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return !o.Spec.Paused && o.Status.UpdatedReplicas == replicas && o.Status.Replicas == replicas && o.Status.ReadyReplicas == replicas
	case *appsv1.StatefulSet:
		return o.Status.UpdatedReplicas == replicas && o.Status.Replicas == replicas && o.Status.ReadyReplicas == replicas
	}
	return true
}

func whyStopsFirst(d *appsv1.Deployment, usesAPI bool) string {
	switch {
	case len(translate.Claims(&d.Spec.Template.Spec)) > 0:
		return "it has a PVC"
	case d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType:
		return "its strategy is Recreate"
	case usesAPI:
		return "it has a RoleBinding, and two API servers could elect two leaders"
	}
	return ""
}

// hasRole reports whether a RoleBinding or ClusterRoleBinding names the ServiceAccount of a pod template, which
// suggests that its pods use the API server.
func (c *checker) hasRole(t *corev1.PodTemplateSpec) bool {
	name := portability.ServiceAccountName(&corev1.Pod{Spec: t.Spec})
	names := func(subjects []rbacv1.Subject, namespace string) bool {
		return slices.ContainsFunc(subjects, func(s rbacv1.Subject) bool {
			inNamespace := s.Namespace == c.Namespace || (s.Namespace == "" && namespace != "")
			return s.Kind == rbacv1.ServiceAccountKind && s.Name == name && inNamespace
		})
	}
	return slices.ContainsFunc(List[rbacv1.RoleBinding](c.Home.Objects, c.Namespace), func(b *rbacv1.RoleBinding) bool {
		return names(b.Subjects, b.Namespace)
	}) || slices.ContainsFunc(c.clusterRoleBindings, func(b *rbacv1.ClusterRoleBinding) bool { return names(b.Subjects, "") })
}

func (c *checker) checkGitOps(o Object) {
	tool := ""
	for key, name := range map[string]string{argoTrackingID: "Argo CD", "argocd.argoproj.io/instance": "Argo CD",
		"kustomize.toolkit.fluxcd.io/name": "Flux", "helm.toolkit.fluxcd.io/name": "Flux"} {
		if o.GetLabels()[key]+o.GetAnnotations()[key] != "" {
			tool = max(tool, name)
		}
	}

	if isManagedByArgoCD(o) {
		tool = "Argo CD"
	}
	if tool != "" && !c.options.GitOpsPaused {
		c.refuse(CauseGitOps, NameOf(o), "Turn off syncing and pruning for the application, in Git if a parent application manages it, and add --gitops-paused.",
			"%s manages %s, and would start it at home again", tool, NameOf(o))
	}
}

// checkTemplate refuses a workload whose pods can run in the cloud only as twins and not natively, or need an object
// that stays at home.
func (c *checker) checkTemplate(w Workload, o Object) {
	const remedy = "Give the manifests for the cloud with -f."
	manifest := c.manifestOf(o)
	if manifest != nil {
		o = manifest
	}
	spec := &TemplateOf(o).Spec

	if requiresSpillwayLabel(spec) {
		c.refuse(CauseTemplate, w.String(), remedy, "%s requires the labels of a virtual node", w)
	}
	if manifest == nil && slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool { return fit.NeedsNode(&v) }) {
		c.refuse(CauseTemplate, w.String(), remedy, "%s mounts storage of home's nodes, such as a hostPath", w)
	}
	if keys := translate.CNIAnnotations(TemplateOf(o).Annotations); manifest == nil && len(keys) > 0 {
		c.refuse(CauseTemplate, w.String(), remedy, "%s has settings of home's network plugin: %s", w, strings.Join(keys, ", "))
	}

	var mirrors []v1alpha1.ImageMirror
	if manifest == nil {
		mirrors = c.twinImageMirrors()
	}
	for _, container := range slices.Concat(spec.InitContainers, spec.Containers) {
		if mirrored := translate.MirrorImage(container.Image, mirrors); mirrored != container.Image {
			c.refuse(CauseTemplate, w.String(), remedy, "the twins of %s pull %s, but native pods would pull %s", w, mirrored, container.Image)
		}
	}

	c.checkLeftObjects(w, spec)
}

// requiresSpillwayLabel reports whether a pod's node selector or required node affinity asks for one of Spillway's labels.
func requiresSpillwayLabel(spec *corev1.PodSpec) bool {
	selection := fmt.Sprint(spec.NodeSelector)

	var terms []corev1.NodeSelectorTerm
	if a := spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		terms = a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	}
	for _, term := range terms {
		for _, r := range term.MatchExpressions {
			if r.Operator == corev1.NodeSelectorOpIn || r.Operator == corev1.NodeSelectorOpExists {
				selection += r.Key
			}
		}
	}
	return strings.Contains(selection, v1alpha1.KeyPrefix)
}

// twinImageMirrors returns the image mirrors that the Peering and the OffloadPolicies apply to twins.
func (c *checker) twinImageMirrors() []v1alpha1.ImageMirror {
	borrow := c.Home.Peering.Spec.Borrow
	if borrow == nil {
		return nil
	}

	mirrors := slices.Clone(borrow.ImageMirrors)
	for _, patch := range c.patches() {
		mirrors = append(mirrors, patch.ImageMirrors...)
	}
	return mirrors
}

// checkLeftObjects refuses a workload whose pods need a ConfigMap, Secret or PVC that --leave keeps at home.
func (c *checker) checkLeftObjects(w Workload, spec *corev1.PodSpec) {
	configMaps, secrets := translate.References(spec)
	for kind, names := range map[string][]string{"configmap/": configMaps, "secret/": secrets, "persistentvolumeclaim/": translate.Claims(spec)} {
		for _, name := range names {
			if slices.Contains(c.record.Leave, kind+name) {
				c.refuse(CauseOptions, w.String(), remedyLeave, "%s needs %s, which stays at home", w, kind+name)
			}
		}
	}
}

// checkOtherPods refuses the pods that belong to no Deployment, StatefulSet or CronJob.
func (c *checker) checkOtherPods() {
	other := func(subject, what string) {
		c.seen[subject] = true
		if !slices.Contains(c.record.Leave, subject) {
			c.refuse(CauseUnsupported, subject, remedyLeave, "%s %s", subject, what)
		}
	}

	for _, o := range List[appsv1.DaemonSet](c.Home.Objects, c.Namespace) {
		other(NameOf(o), "runs on the nodes at home")
	}

	for _, pod := range List[corev1.Pod](c.Home.Objects, c.Namespace) {
		name, found := policy.WorkloadOf(pod)
		switch owner := metav1.GetControllerOfNoCopy(pod); {
		case podstatus.IsTerminal(pod) || pod.DeletionTimestamp != nil || isGenerated(pod):
		case found && c.workload(Home, Workload{WorkloadName: name}) != nil:
		case owner == nil:
			other(NameOf(pod), "has no controller")
		case owner.Kind != "DaemonSet" && !c.isCronJobs(owner):
			other(strings.ToLower(owner.Kind)+"/"+owner.Name, "has running pods, and is no Deployment, StatefulSet or CronJob")
		}
	}
}

// isCronJobs reports whether an owner is a Job of a CronJob, such as one that kubectl create job --from has named.
func (c *checker) isCronJobs(owner *metav1.OwnerReference) bool {
	job := Get[batchv1.Job](c.Home.Objects, c.Namespace, owner.Name)
	return owner.Kind == "Job" && job != nil && slices.ContainsFunc(job.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "CronJob" })
}

func (c *checker) checkConfiguration() {
	for _, o := range c.originals(configKinds()...) {
		if residency.Disabled(o) {
			c.refuse(CauseResidency, NameOf(o), "Remove the label, or keep it and its workloads at home with --leave.",
				"%s has the label %s=%s", NameOf(o), v1alpha1.LabelOffload, o.GetLabels()[v1alpha1.LabelOffload])
		}
		if owners := o.GetOwnerReferences(); len(owners) > 0 {
			c.warn("%s is copied without its owner, %s %s: nothing renews it in the cloud", NameOf(o), owners[0].Kind, owners[0].Name)
		}
	}
}

// checkMoves refuses a namespace whose pods or volumes are moving, or can still return to an older disk.
func (c *checker) checkMoves() {
	for _, m := range List[v1alpha1.Migration](c.Home.Objects, c.Namespace) {
		ended := []v1alpha1.MigrationPhase{v1alpha1.MigrationCompleted, v1alpha1.MigrationRolledBack, v1alpha1.MigrationRefused}
		if !slices.Contains(ended, m.Status.Phase) || m.Status.ObservedGeneration < m.Generation {
			c.refuse(CauseNotMigrated, NameOf(m), "Wait for it, or roll it back.", "the Migration %s is running", m.Name)
		}
	}

	for _, t := range List[v1alpha1.VolumeTransfer](c.Home.Objects, "") {
		if phase := t.Status.Phase; t.Spec.Namespace == c.Namespace && phase != v1alpha1.TransferReleased && phase != v1alpha1.TransferAborted {
			c.refuse(CauseNotMigrated, NameOf(t), "When it has completed, run spillway migrate release volumetransfer/"+t.Name+".",
				"the VolumeTransfer %s is running, or retains a disk", t.Name)
		}
	}
}
