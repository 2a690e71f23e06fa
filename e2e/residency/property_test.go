package residency

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestDataGoesOnlyWhereAllowed randomly changes namespaces, policies, data residency rules and pods. After each change,
// every peer must have all required objects and no forbidden ones, except those that running pods retain.
func TestDataGoesOnlyWhereAllowed(t *testing.T) {
	const (
		seeds   = 12
		changes = 50
	)
	cases := map[string]int{}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 1))
				c := &clusters{T: t}
				c.model = randomModel(r)
				defer c.start()()

				c.settle()
				c.checkWrites()
				had := c.checkObjects(nil, cases)
				for i := 0; i < changes && !t.Failed(); i++ {
					t.Log(c.change(r))
					c.settle()
					c.checkWrites()
					c.checkPods(cases)
					had = c.checkObjects(had, cases)
				}
			})
		})
	}

	for _, name := range []string{"refused pod", "running pod", "running against a rule", "granted", "kept",
		"retained under an invalid rule", "withheld"} {
		if cases[name] < 20 {
			t.Errorf("the case %q occurred only %d times", name, cases[name])
		}
	}
}

func randomModel(r *rand.Rand) model {
	m := model{peers: map[string]*modelPeer{}, namespaces: map[string]*modelNamespace{}}
	for _, name := range peerNames {
		m.peers[name] = &modelPeer{region: pick(r, "eu", "us", "asia"), allServices: r.IntN(3) == 0}
	}
	for _, name := range namespaceNames {
		m.namespaces[name] = &modelNamespace{label: pick(r, "", "enabled"), policies: randomPolicies(r), disabled: map[string]bool{}}
	}
	return m
}

func randomPolicies(r *rand.Rand) (policies []modelPolicy) {
	for range r.IntN(3) {
		policies = append(policies, modelPolicy{app: pick(r, "", "", "web", "db"), never: r.IntN(6) == 0,
			reflectAll: r.IntN(3) == 0, peers: some(r, peerNames)})
	}
	return policies
}

// change makes one change at home, and describes it.
func (c *clusters) change(r *rand.Rand) string {
	name := pick(r, namespaceNames...)
	n := c.namespaces[name]
	switch choice := r.IntN(12); {
	case choice == 0:
		n.label = pick(r, "", "", "enabled", "disabled", "services")
		c.writeNamespace(name)
	case choice <= 2:
		n.selector = pick(r, append(slices.Sorted(maps.Keys(selectors)), "", "", invalidSelector)...)
		c.writeNamespace(name)
	case choice == 3:
		n.policies = randomPolicies(r)
		c.writeRules()
	case choice == 4:
		peer := pick(r, peerNames...)
		c.peers[peer] = &modelPeer{region: pick(r, "eu", "us", "asia"), allServices: r.IntN(3) == 0}
		c.writeRules()
		return fmt.Sprintf("peer %s: %+v", peer, *c.peers[peer])
	case choice <= 6:
		object := pick(r, dataNames...)
		n.disabled[object] = r.IntN(3) == 0
		c.writeData(name, object)
	case choice == 7 && len(c.pods) > 0:
		pod := pick(r, c.pods...)
		c.pods = slices.DeleteFunc(c.pods, func(p *modelPod) bool { return p == pod })
		c.check(c.server.Tracker().Delete(resourceOf("pods"), pod.namespace, pod.name))
		return "delete pod " + pod.name
	default:
		pod := &modelPod{namespace: name, name: fmt.Sprint("pod-", c.version), app: pick(r, "web", "db"),
			peer: pick(r, peerNames...), uses: some(r, dataNames)}
		c.pods = append(c.pods, pod)
		c.writePod(pod)
		return fmt.Sprintf("create pod %+v", *pod)
	}

	return fmt.Sprintf("namespace %s: %+v", name, *n)
}

// checkWrites detects data that was written to a peer against a rule, even briefly.
func (c *clusters) checkWrites() {
	for peer, remote := range c.remotes {
		for _, a := range remote.Actions() {
			write, ok := a.(clienttesting.CreateAction) // updates too
			if !ok {
				continue
			}

			resource := a.GetResource().Resource
			object := resource + "/" + write.GetObject().(metav1.Object).GetName()
			data := resource == "pods" || resource == "ingresses" || slices.Contains(dataNames, object)
			if data && (!c.allows(a.GetNamespace(), peer) || c.namespaces[a.GetNamespace()].disabled[object]) {
				c.Errorf("%s %s of %s in %s", a.GetVerb(), object, a.GetNamespace(), peer)
			}
		}
		remote.ClearActions()
	}
}

// checkPods checks that a pod has a twin and a token exactly if it is allowed now or was running before.
func (c *clusters) checkPods(cases map[string]int) {
	for _, pod := range c.pods {
		present := c.objectsAt(pod.peer, pod.namespace)
		allowed := c.selected(pod) && c.allows(pod.namespace, pod.peer)
		pod.running = pod.running || allowed
		for _, object := range []string{"pods/" + pod.name, "secrets/" + tokenOf(pod)} {
			if has := slices.Contains(present, object); has != pod.running {
				c.Errorf("%s has %s of %s: %t, want %t", pod.peer, object, pod.namespace, has, pod.running)
			}
		}

		switch {
		case allowed:
			cases["running pod"]++
		case pod.running:
			cases["running against a rule"]++
		default:
			cases["refused pod"]++
		}
	}
}

func tokenOf(pod *modelPod) string {
	return v1alpha1.TokenSecretPrefix + pod.namespace + "-" + pod.name
}

// checkObjects compares all other objects with the model, and returns which of them exist.
func (c *clusters) checkObjects(had map[string]bool, cases map[string]int) map[string]bool {
	has := map[string]bool{}
	for _, peer := range peerNames {
		access, _ := c.pairs[peer].Access()
		for _, namespace := range namespaceNames {
			present := c.objectsAt(peer, namespace)
			for _, object := range append([]string{"services/web", "endpointslices/web", "networkpolicies/web",
				"ingresses/web", rootCA}, dataNames...) {
				id := fmt.Sprintf("%s of %s in %s", object, namespace, peer)
				has[id] = slices.Contains(present, object)
				c.compare(id, has[id], c.mustHave(namespace, peer, object, had[id]), c.mayHave(namespace, peer, object))
				cases[c.caseOf(namespace, peer, object, has[id])]++
				present = slices.DeleteFunc(present, func(o string) bool { return o == object })
			}

			for _, object := range present {
				_, name, _ := strings.Cut(object, "/")
				if !c.anyPod(namespace, peer,
					func(pod *modelPod) bool { return pod.running && (name == pod.name || name == tokenOf(pod)) }) {
					c.Errorf("%s has %s of %s", peer, object, namespace)
				}
			}

			may := c.mayHave(namespace, peer, "services/web")
			must := c.mustHave(namespace, peer, "services/web", false) || c.kept(namespace, peer, "services/web")
			c.compare("the tenant namespace of "+namespace+" in "+peer, slices.Contains(access.Tenant, namespace), must, may)
			c.compare("the packet filter's permission for "+namespace+" in "+peer, access.Reachable[namespace], must, may)
		}
	}

	return has
}

func (c *clusters) compare(what string, has, must, may bool) {
	if has && !may {
		c.Errorf("%s exists, but is not allowed", what)
	}
	if !has && must {
		c.Errorf("%s is missing", what)
	}
}

func (c *clusters) caseOf(namespace, peer, object string, has bool) string {
	granted := c.granted(namespace, peer, object)
	switch {
	case !has:
		return "withheld"
	case granted && c.allows(namespace, peer):
		return "granted"
	case c.kept(namespace, peer, object):
		return "kept"
	}
	return "retained under an invalid rule"
}
