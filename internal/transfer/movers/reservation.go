package movers

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
)

// The receiver reserves the place of the workload's next pod. It has that pod's requests, so the target disk is provisioned
// at a node with free capacity, which an autoscaler adds if necessary. It has an init container for each image, so that node has
// pulled them. The receiver must be gone before the pod starts, and the holder keeps the node meanwhile.
// Package transfer passes the requests on to the pod.

const (
	copyContainer = "copy-self"
	programVolume = "program"
	programDir    = "/.spillway"
)

// reservationHash identifies what a mover reserves, and is "" for nothing. It covers only the template, because the pod
// comes and goes.
func reservationHash(e end, spec Spec) string {
	if e.role != mover.Receiver || !spec.Reserve {
		return ""
	}
	template := &spec.Template.Spec
	data, _ := json.Marshal([]any{ // never fails
		requestsOf(template), slices.Sorted(maps.Keys(imagesOf(template))), template.NodeSelector, template.Affinity, template.Tolerations,
	})
	return shortHash(data)
}

// imagesOf returns the pull policy of each image.
func imagesOf(spec *corev1.PodSpec) map[string]corev1.PullPolicy {
	images := map[string]corev1.PullPolicy{}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		images[c.Image] = c.ImagePullPolicy
	}
	delete(images, "")
	return images
}

// reserve adds the workload's requests and images to the receiver, with those that admission has added to its pod.
func reserve(out *corev1.PodSpec, spec Spec) {
	specs := []*corev1.PodSpec{&spec.Template.Spec}
	images := imagesOf(specs[0])
	if spec.Pod != nil {
		specs = append(specs, &spec.Pod.Spec)
		own := slices.Concat(specs[0].InitContainers, specs[0].Containers)
		for _, c := range slices.Concat(spec.Pod.Spec.InitContainers, spec.Pod.Spec.Containers) {
			if !slices.ContainsFunc(own, func(o corev1.Container) bool { return o.Name == c.Name }) {
				images[c.Image] = c.ImagePullPolicy
			}
		}
	}

	pullImages(out, images)
	resources := out.Containers[0].Resources.DeepCopy()
	for _, s := range specs {
		raise(resources.Requests, requestsOf(s))
		raise(resources.Limits, resource.PodLimits(&corev1.Pod{Spec: *s}, resource.PodResourcesOptions{}))
	}

	raise(resources.Limits, resources.Requests) // no limit may be below its request, and devices and huge pages require a limit
	out.Containers[0].Resources = *resources
}

// raise sets each resource to the larger of both quantities.
func raise(list, least corev1.ResourceList) {
	for name, q := range least {
		if q.Cmp(list[name]) > 0 {
			list[name] = q
		}
	}
}

// pullImages adds init containers that run a copy of spillwayd in each image. They mount no PVC.
func pullImages(out *corev1.PodSpec, images map[string]corev1.PullPolicy) {
	const program = programDir + "/spillwayd"
	own := &out.Containers[0]
	delete(images, own.Image)
	if len(images) == 0 {
		return
	}

	container := func(name, image string, policy corev1.PullPolicy) corev1.Container {
		security := own.SecurityContext.DeepCopy()
		security.Capabilities.Add = nil
		return corev1.Container{
			Name: name, Image: image, ImagePullPolicy: policy, Resources: own.Resources, SecurityContext: security, WorkingDir: "/",
			VolumeMounts:             []corev1.VolumeMount{{Name: programVolume, MountPath: programDir}},
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		}
	}

	first := container(copyContainer, own.Image, own.ImagePullPolicy)
	first.Args = []string{"copy-self", program}
	out.InitContainers = []corev1.Container{first}
	for i, image := range slices.Sorted(maps.Keys(images)) {
		c := container("image-"+strconv.Itoa(i), image, images[image])
		c.Command = []string{program, "version"}
		out.InitContainers = append(out.InitContainers, c)
	}

	out.Volumes = append(out.Volumes, corev1.Volume{Name: programVolume, VolumeSource: corev1.VolumeSource{
		EmptyDir: &corev1.EmptyDirVolumeSource{},
	}})
}

// reconcileHolder runs the holder beside a receiver that is ready, and removes it otherwise, because it could keep the
// disk from the next receiver. In a peer it mounts the target, which saves the pod a wait for the node's status. Nothing
// waits for the holder: some drivers cannot mount a disk twice.
func (p *pass) reconcileHolder(ctx context.Context) error {
	holder := end{p.spec.Transfer, mover.Holder}
	spec := p.spec
	pods := holder.pods(p.pods)
	spec.Pod = p.running(end{p.spec.Transfer, mover.Receiver})
	var err error
	switch {
	case !p.isReceiverReady() || !spec.Hold || hostOf(holder, spec.Pod) == "":
		if len(pods) > 0 {
			err = p.restart(ctx, holder)
		}
	case runningPod(pods) == nil || isMisplaced(holder, runningPod(pods), spec):
		template := *spec.Template
		template.Labels = map[string]string{batchv1.JobNameLabel: ""} // selects the receiver
		spec.Template = &template
		_, err = p.reconcileJob(ctx, holder, spec)
	}

	if _, ok := errors.AsType[*obstacle](err); ok {
		return nil
	}
	return err
}
