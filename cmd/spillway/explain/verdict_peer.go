package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// This file holds the rules for a pod on a virtual node, in the order in which diagnosePod applies them.

// diagnoseNotAllowed applies if the pod is on a virtual node but may not be offloaded.
func diagnoseNotAllowed(f podFacts) *verdict {
	c := podstatus.Condition(f.pod, conditionOffloaded)
	reported := c != nil && c.Status == corev1.ConditionFalse && c.Reason == reasonNotAllowed
	allowed, known := f.namespaceAllowsOffload()
	if !reported && (!known || allowed || hasRun(f.pod)) {
		return nil
	}

	v := &verdict{text: fmt.Sprintf("is bound to the virtual node %s but may not be offloaded", f.pod.Spec.NodeName)}
	if reported && (allowed || !known) {
		v.text += ": " + c.Message
	}
	if known && !allowed {
		v.text += ": " + f.namespaceClosedReason()
		v.advice = append(v.advice, "To allow it: "+f.labelNamespaceCommand())
	}
	if owner := metav1.GetControllerOf(f.pod); owner != nil && owner.Kind == "DaemonSet" {
		return v // the condition's message says what to change
	}

	v.advice = append(v.advice, fmt.Sprintf("To keep it here: remove the toleration of %s from the pod's template, then %s",
		v1alpha1.TaintVirtualNode,
		f.kubectl("delete pod", f.pod.Name)))
	return v
}

// diagnosePeerLost applies if the peer is unreachable, which makes the pod's status stale.
func diagnosePeerLost(f podFacts) *verdict {
	prefix := fmt.Sprintf("belongs to the peer %s, but ", f.peerName())
	if f.peering == nil && f.peeringsListed {
		return &verdict{text: prefix + "there is no Peering of that name that borrows",
			advice: []string{"The virtual node is orphaned; check the Peerings: " + f.ref().Spillway("status")}}
	}

	var since string
	if f.node != nil {
		_, ready := nodeutil.GetNodeCondition(&f.node.Status, corev1.NodeReady)
		if ready != nil && ready.Status == corev1.ConditionTrue {
			return nil
		}
		if ready != nil && !ready.LastTransitionTime.IsZero() {
			since = fmt.Sprintf(" (node %s has not been Ready for %s)", f.node.Name,
				duration.HumanDuration(f.now.Sub(ready.LastTransitionTime.Time)))
		}
	} else if f.peering == nil || peerings.IsConditionTrue(f.peering, v1alpha1.ConditionNodeReady) {
		return nil
	}

	v := &verdict{text: prefix + "the peer is unreachable" + since + "; the pod keeps its last known status and may still be running"}
	if f.controllerDown != "" {
		v.text = prefix + "no spillwayd controller is running here" + since + ": " + f.controllerDown
		v.advice = []string{f.controllerAdvice()}
		return v
	}
	if after := f.policyVerdict().RecreateAfter; after > 0 {
		v.text += fmt.Sprintf("; OffloadPolicy %s recreates it elsewhere once the peer has been unreachable for %s",
			f.policyVerdict().Policy, after)
	}

	why, advice := peerings.ExplainNotReady(f.flags, f.peering, []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady})
	v.advice = []string{console.Sentence(why) + " " + advice}
	if f.pod.DeletionTimestamp != nil {
		v.advice = append(v.advice, "The pod is being deleted; it is removed once the peer is back and its twin has terminated.")
	}
	return v
}

func (f podFacts) controllerAdvice() string {
	return "Pods in peers keep running without it, but no changes are synced. Check its logs: " + f.ref().ControllerLogs()
}

// diagnoseTerminating applies if the pod is being deleted.
func diagnoseTerminating(f podFacts) *verdict {
	if f.pod.DeletionTimestamp == nil {
		return nil
	}

	v := &verdict{text: "is being deleted; it is removed when its twin in the peer " + f.peerName() + " has terminated",
		ok: f.now.Before(f.pod.DeletionTimestamp.Time)}
	if !v.ok {
		v.text += fmt.Sprintf(", which was due %s ago", duration.HumanDuration(f.now.Sub(f.pod.DeletionTimestamp.Time)))
		v.advice = []string{"Check for finalizers here and at the provider, and check the twin's node."}
	}
	if f.controllerDown != "" {
		v.ok = false
		v.advice = append(v.advice, f.controllerAdvice())
	}

	return v
}

// diagnoseControllerDown applies if no controller is running to sync the twin.
func diagnoseControllerDown(f podFacts) *verdict {
	if f.controllerDown == "" {
		return nil
	}
	return &verdict{text: fmt.Sprintf("belongs to the peer %s, but no spillwayd controller is running here: %s",
		f.peerName(), f.controllerDown),
		advice: []string{f.controllerAdvice()}}
}

// diagnoseRejected applies if the provider rejects the twin or cannot schedule it.
func diagnoseRejected(f podFacts) *verdict {
	c := podstatus.Condition(f.pod, conditionOffloaded)
	if c == nil || c.Status != corev1.ConditionFalse {
		return nil
	}

	const retryNote = "Spillway retries every 30 s."
	peer := f.peerName()
	message := c.Message
	switch c.Reason {
	case reasonUnschedulable:
		return &verdict{text: fmt.Sprintf("has a twin in the peer %s for which the scheduler there finds no node: %s", peer, message),
			advice: []string{"Ask the provider which of its nodes have capacity and which taints they have; " +
				f.flags.Spillway("status") + " shows the total that it offers. The twin starts " +
				"automatically when there is capacity."}}
	case v1alpha1.ReasonTwinCannotStart:
		v := cmp.Or(diagnoseDependencies(f), diagnoseContainers(f), &verdict{text: fmt.Sprintf("cannot start in the peer %s: %s", peer, message)})
		v.advice = append(v.advice, takeBack)
		return v
	case reasonVolumeLost, reasonVolumeRetained, reasonVolumeUnavailable:
		return &verdict{text: fmt.Sprintf("cannot start in the peer %s: %s", peer, message)}
	case reasonPoolRemoved:
		return &verdict{text: fmt.Sprintf("cannot start in the peer %s: %s", peer, message),
			advice: []string{"If it has a controller and no PVC, Spillway replaces it after 30 s. To see the pools: " +
				f.ref().Spillway("status", peer)}}
	case reasonLimitExceeded: // the limit is this cluster's, and the message says how to raise it
		return &verdict{text: fmt.Sprintf("is not sent to the peer %s: %s", peer, message)}
	case reasonDelayed:
		return &verdict{text: fmt.Sprintf("is waiting for the peer %s: %s", peer, message),
			advice: []string{"Spillway keeps retrying. If this lasts, ask the administrators of " + peer + "."}}
	case reasonNameTaken:
		return &verdict{text: fmt.Sprintf("cannot be created in the peer %s: %s", peer, message),
			advice: []string{"Another object in the tenant namespace has this name; rename yours, or ask the provider who owns it. " + retryNote}}
	}

	return &verdict{text: fmt.Sprintf("was refused by the peer %s: %s", peer, message),
		advice: []string{rejectionAdvice(peer, message) + " " + retryNote}}
}

// rejectionAdvice returns advice for an admission error of the provider's API server. All admission errors share one
// reason, so it matches on the Kubernetes error text; an unknown text only makes the advice generic.
func rejectionAdvice(peer, message string) string {
	switch {
	case strings.Contains(message, "exceeded quota"):
		return fmt.Sprintf("The requests exceed what %s lends: delete pods there, lower their requests, or ask the provider to share more (spillway peer --share, "+
			"--share-resources).", peer)
	case strings.Contains(message, "violates PodSecurity"):
		return fmt.Sprintf("Reduce the pod's privileges (securityContext, host namespaces, volumes), or ask %s to allow more (spillway peer --pod-security).", peer)
	case strings.Contains(message, "admission webhook"):
		return fmt.Sprintf("An admission webhook of %s forbids such pods: change the pod, or ask the administrators there.", peer)
	}
	return fmt.Sprintf("Fix the problem in the message, or ask the administrators of %s.", peer)
}

// diagnoseDependencies applies if a required ConfigMap, Secret or PVC is missing.
func diagnoseDependencies(f podFacts) *verdict {
	if podstatus.IsReady(f.pod) {
		return nil
	}

	for _, n := range f.dependencies {
		object := n.Kind + " " + n.Name
		switch {
		case n.Optional:
		case n.Home == presenceMissing:
			return &verdict{text: "waits for " + object + ", which does not exist in namespace " + f.pod.Namespace,
				advice: []string{"Create " + object + ": it follows the pod, which then starts automatically."}}
		case n.Provider == PresenceForeign:
			return &verdict{text: fmt.Sprintf("needs %s, but the namespace %s of the provider has a different object of that name",
				object, f.twin.namespace),
				advice: []string{"Rename yours, or ask the provider who owns it."}}
		case n.Home == PresenceFound && n.Provider == presenceMissing && f.twin.pod == nil && n.Kind == kindPVC:
			return &verdict{text: fmt.Sprintf("waits for %s to reach the peer %s", object, f.peerName()),
				advice: []string{"Only PVCs of a Spillway StorageClass follow a pod, and only to the peer of their first pod. Check the PVC's Events: " +
					f.kubectl("describe pvc", n.Name)}}
		case n.Home == PresenceFound && n.Provider == presenceMissing && f.twin.pod == nil:
			return &verdict{text: fmt.Sprintf("waits for %s to reach the peer %s", object, f.peerName()),
				advice: []string{"Wait a few seconds. Tokens of ServiceAccounts (type kubernetes.io/service-account-token) never leave the cluster: do not mount them."}}
		}
	}

	return nil
}

// diagnoseContainers applies if a container is waiting for an abnormal reason.
func diagnoseContainers(f podFacts) *verdict {
	message := waitingMessage(f.pod)
	if message == "" {
		return nil
	}

	next := f.kubectl("logs", f.pod.Name+" --all-containers")
	switch {
	case strings.Contains(message, "ImagePull"), strings.Contains(message, "ErrImage"):
		next = fmt.Sprintf("Check the image's name and that the nodes of %s can pull it; pull Secrets named in the pod follow it.", f.peerName())
	case strings.Contains(message, "CreateContainerConfigError"):
		next = "Create or correct what the message names: a ConfigMap, a Secret or a key in one."
	}
	return &verdict{text: fmt.Sprintf("is in the peer %s, but is not healthy: %s", f.peerName(), message), advice: []string{next}}
}

// waitingMessage describes the containers that are waiting, ignoring normal startup. It returns "" if there are none.
func waitingMessage(pod *corev1.Pod) string {
	var messages []string
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		w := c.State.Waiting
		if w == nil || w.Reason == "" || w.Reason == "ContainerCreating" || w.Reason == "PodInitializing" {
			continue
		}
		text := fmt.Sprintf("container %s waits (%s)", c.Name, w.Reason)
		if w.Message != "" {
			text += ": " + w.Message
		}
		messages = append(messages, text)
	}

	return strings.Join(messages, "; ")
}

// diagnoseMissingTwin applies if the provider was inspected and has no twin of the pod.
func diagnoseMissingTwin(f podFacts) *verdict {
	switch {
	case !f.twin.inspected || f.twin.errMessage != "" || f.twin.pod != nil:
		return nil
	case f.twin.namespace == "":
		return &verdict{text: fmt.Sprintf("waits for the peer %s to create a namespace for %s", f.peerName(), f.pod.Namespace),
			advice: []string{"Wait a few seconds; if this persists, check the Peering there: " +
				f.twin.flags.WithContext(f.twin.context).Spillway("status")}}
	case f.twin.foreign:
		return &verdict{text: fmt.Sprintf("has no twin yet: the pod %s/%s already exists in the provider", f.twin.namespace, f.pod.Name),
			advice: []string{"The twin of an earlier pod of this name must terminate first. If Spillway did not create that pod, ask the provider who owns it."}}
	}

	return &verdict{text: fmt.Sprintf("has no twin in the peer %s yet", f.peerName()),
		advice: []string{"Wait a few seconds; if this persists: " + f.ref().ControllerLogs()}}
}

// diagnoseRunning returns the verdict for an offloaded pod to which no other rule applies.
func diagnoseRunning(f podFacts) verdict {
	text := "runs in the peer " + f.peerName()
	if f.twin.pod != nil && f.twin.pod.Spec.NodeName != "" {
		text += ", on node " + f.twin.pod.Spec.NodeName + " there"
	}

	switch c := podstatus.Condition(f.pod, corev1.PodReady); {
	case podstatus.IsReady(f.pod):
		return verdict{text: text, ok: true}
	case podstatus.LacksNetwork(f.pod):
		return verdict{text: text + ", but is not Ready: " + c.Message, advice: []string{f.flags.Spillway("doctor", f.peerName())}}
	case f.pod.Status.Phase != corev1.PodRunning:
		return f.diagnoseStarting()
	case c != nil && c.Message != "":
		return verdict{text: text + ", but is not Ready: " + c.Message, advice: []string{f.kubectl("logs", f.pod.Name+" --all-containers")}}
	}

	return verdict{text: text + ", but is not Ready", advice: []string{f.kubectl("logs", f.pod.Name+" --all-containers")}}
}

// slowStartThreshold is how long a pod may take to start before that counts as a problem. Pulling a large image takes
// about this long.
const slowStartThreshold = 2 * time.Minute

// diagnoseStarting returns the verdict for a pod that the peer has accepted but not yet started.
func (f podFacts) diagnoseStarting() verdict {
	v := verdict{text: fmt.Sprintf("was sent to the peer %s and has not started yet", f.peerName()), ok: true}
	boundAt := f.pod.CreationTimestamp
	if c := podstatus.Condition(f.pod, corev1.PodScheduled); c != nil && !c.LastTransitionTime.IsZero() {
		boundAt = c.LastTransitionTime
	}

	if age := f.now.Sub(boundAt.Time); !boundAt.IsZero() && age > slowStartThreshold {
		v.ok = false
		v.text += fmt.Sprintf(", %s after it was bound", duration.HumanDuration(age))
		v.advice = []string{"The recent events below may show what it waits for."}
		if !f.twin.inspected {
			v.advice = append(v.advice, "To see the provider's Events and conditions, add --remote-context.")
		}
	}

	return v
}
