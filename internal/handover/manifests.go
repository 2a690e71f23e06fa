package handover

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
)

// ManifestUse says what a handover does with each of the user's manifests. The entries are KIND/NAME.
type ManifestUse struct {
	// Replaced are created in the cloud instead of home's version.
	Replaced []string `json:"replaced,omitempty"`
	// Added match nothing at home, and are created in the cloud.
	Added []string `json:"added,omitempty"`
	// Unmatched are workloads and PVCs that match nothing that is handed over. They are not created.
	Unmatched []string `json:"unmatched,omitempty"`
	// Ignored stay at home, exist in the cloud already, or are PVCs, which the handover derives from their disks.
	Ignored []string `json:"ignored,omitempty"`
	// KeptSecrets keep home's data, which differs from that of their manifests.
	KeptSecrets []string `json:"keptSecrets,omitempty"`
}

// UseOfManifests returns what a handover does with f.Manifests, which must not be nil.
func UseOfManifests(f Facts, r *Record) ManifestUse {
	p := newPlanner(f, r, Start)

	var use ManifestUse
	for _, manifest := range p.Manifests.list(p.Namespace, CopiedKinds()...) {
		name := NameOf(manifest)
		native := p.Cloud.Find(manifest)
		_, isPVC := manifest.(*corev1.PersistentVolumeClaim)
		existsInCloud := native != nil && !isMirror(native) && !isPristine(native)

		switch {
		case p.leaves(manifest) || isGenerated(manifest) || existsInCloud:
			use.Ignored = append(use.Ignored, name)
		case isPVC && slices.Contains(r.pvcNames(), manifest.GetName()):
			use.Ignored = append(use.Ignored, name)
		case slices.ContainsFunc(r.Workloads, func(w Workload) bool { return w.String() == name }):
			use.Replaced = append(use.Replaced, name)
		case isPVC || TemplateOf(manifest) != nil:
			use.Unmatched = append(use.Unmatched, name)
		case p.Home.Find(manifest) == nil:
			use.Added = append(use.Added, name)
		case !equality.Semantic.DeepEqual(contentOf(manifest), contentOf(p.manifestOf(manifest))):
			use.KeptSecrets = append(use.KeptSecrets, name)
		default:
			use.Replaced = append(use.Replaced, name)
		}
	}
	return use
}

// manifestOf returns what the user's manifests put in place of an object, or nil.
//
// A Secret keeps home's data unless the user has named it, and only gains the keys that home lacks. Many charts generate
// a password each time they are rendered, and the database on the disk knows only the old one.
func (p *planner) manifestOf(o Object) Object {
	if p.Manifests == nil {
		return nil
	}

	manifest := p.Manifests.Find(o)
	home, isSecret := p.Home.Find(o).(*corev1.Secret)
	if manifest == nil || !isSecret || slices.Contains(p.record.ReplaceSecrets, home.Name) {
		return manifest
	}

	secret := manifest.(*corev1.Secret).DeepCopy()
	secret.Type = home.Type
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	maps.Copy(secret.Data, home.Data)
	return secret
}

// checkReplaceSecrets refuses a name in Options.ReplaceSecrets that the manifests lack.
func (c *checker) checkReplaceSecrets() {
	for _, name := range c.record.ReplaceSecrets {
		if c.Manifests == nil || Get[corev1.Secret](c.Manifests, c.Namespace, name) == nil {
			c.refuse(CauseOptions, "secret/"+name, "Correct --replace-secret.", "the manifests (-f) have no secret/%s", name)
		}
	}
}
