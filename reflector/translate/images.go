package translate

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// MirrorImage returns the image with its longest matching prefix replaced, from the first list that has one. It returns
// image itself if none matches.
func MirrorImage(image string, lists ...[]v1alpha1.ImageMirror) string {
	for _, mirrors := range lists {
		name := fullImageName(image)
		longest := 0
		out := ""
		for _, m := range mirrors {
			rest, matches := strings.CutPrefix(name, m.Prefix)
			atTagOrDigest := strings.HasPrefix(rest, ":") || strings.HasPrefix(rest, "@")
			hasRepository := strings.Contains(m.Prefix, "/") // after a bare registry, a colon would start a port and not a tag
			atBoundary := rest == "" || rest[0] == '/' || (atTagOrDigest && hasRepository)
			if matches && atBoundary && len(m.Prefix) > longest {
				longest = len(m.Prefix)
				out = m.Replacement + rest
			}
		}

		if out != "" {
			return out
		}
	}

	return image
}

// fullImageName adds the registry and the namespace that the kubelet assumes for a short name.
func fullImageName(image string) string {
	const hub = "docker.io"
	registry, path, found := strings.Cut(image, "/")
	if !found || (!strings.ContainsAny(registry, ".:") && registry != "localhost") {
		registry = hub
		path = image
	}
	if registry != hub && registry != "index."+hub {
		return image
	}
	if !strings.Contains(path, "/") {
		path = "library/" + path
	}

	return hub + "/" + path
}

// image returns the image that the twin uses for an image of its pod.
func (e Env) image(local string) string {
	if e.Image == nil {
		return local
	}
	return e.Image(local)
}

// mirrorImages rewrites the images of containers and volumes. It modifies spec in place.
func mirrorImages(spec *corev1.PodSpec, env Env) {
	eachContainer(spec, func(c *corev1.Container) { c.Image = env.image(c.Image) })
	for _, v := range spec.Volumes {
		if v.Image != nil {
			v.Image.Reference = env.image(v.Image.Reference)
		}
	}
}
