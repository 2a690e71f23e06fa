package residency

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

func TestCheck(t *testing.T) {
	peering := &metav1.ObjectMeta{Name: "cloud", Labels: map[string]string{"region": "eu", "example.com/tier": "gold"}}
	if got := Check(&metav1.ObjectMeta{Name: "shop"}, peering); got != (Rule{}) {
		t.Errorf("without the annotation: %+v", got)
	}

	for selector, want := range map[string]Verdict{
		"region=eu": Allowed, " region == eu , example.com/tier in (gold, silver)": Allowed, "!public": Allowed,
		"region notin (us)": Allowed,
		"region=us":         Excluded, "region!=eu": Excluded, "public": Excluded, "region=eu,example.com/tier=silver": Excluded,
		"": Invalid, " ": Invalid, "region=": Invalid, "region: eu": Invalid, "region in (eu": Invalid,
		"region in ()": Invalid, "cpus>1": Invalid,
		"region=eu\n": Invalid, strings.Repeat("region=eu,", 103) + "region=eu": Invalid, strings.Repeat("a", 254) + "/b": Invalid,
	} {
		t.Run(selector, func(t *testing.T) {
			got := Check(&metav1.ObjectMeta{Name: "shop", Annotations: map[string]string{Annotation: selector}}, peering)
			if got.Verdict != want || (got.Message == "") != (want == Allowed) {
				t.Errorf("%q: %+v, want verdict %d", selector, got, want)
			}
		})
	}
}

// The controller must be able to parse every selector that the admission policy accepts.
func TestPattern_IsASubsetOfLabelSelectors(t *testing.T) {
	tokens := []string{"a", "b.c/d", "in", "notin", " in ", " notin ", "(", ")", ",", "=", "==", "!=", "!", " ", "-"}
	random := rand.New(rand.NewPCG(1, 2))
	matched := 0
	for range 100_000 {
		var selector string
		for range 1 + random.IntN(8) {
			selector += tokens[random.IntN(len(tokens))]
		}

		if pattern().MatchString(selector) {
			matched++
			if _, err := labels.Parse(selector); err != nil {
				t.Fatalf("%q: %v", selector, err)
			}
		}
	}

	if matched < 1000 {
		t.Errorf("only %d selectors matched", matched)
	}
}

func TestDecide(t *testing.T) {
	var (
		closed    = Grant{}
		open      = Grant{Pods: true}
		all       = Grant{Pods: true, All: map[string]bool{"secret": true}}
		services  = Grant{Services: true, All: all.All}
		excluded  = Grant{Pods: true, All: all.All, Rule: Rule{Verdict: Excluded}}
		invalid   = Grant{Pods: true, All: all.All, Rule: Rule{Verdict: Invalid}}
		uncertain = Grant{Pods: true, Uncertain: true}
	)

	for name, row := range map[string]struct {
		grant  Grant
		object Object
		want   Action
	}{
		"a Secret of an allowed pod":            {open, Object{Kind: Secret, Wanted: true}, Sync},
		"a Secret that no pod refers to":        {open, Object{Kind: Secret}, Remove},
		"all Secrets":                           {all, Object{Kind: Secret}, Sync},
		"all Secrets but ServiceAccount tokens": {all, Object{Kind: Secret, OnlyIfWanted: true}, Remove},
		"all Secrets but disabled ones":         {all, Object{Kind: Secret, Wanted: true, Disabled: true}, Remove},
		"a disabled Secret of a running pod":    {open, Object{Kind: Secret, InUse: true, Disabled: true}, Retain},
		"a pod that needs a disabled Secret":    {open, Object{Kind: Pod, Wanted: true, Disabled: true}, Remove},
		"a Secret of a closed namespace":        {closed, Object{Kind: Secret, Wanted: true, Present: true}, Remove},
		"a running pod's Secret after closing":  {closed, Object{Kind: Secret, InUse: true}, Sync},
		"a Service of a closed namespace":       {closed, Object{Kind: Service, Present: true}, Remove},
		"Services only: a Service":              {services, Object{Kind: Service}, Sync},
		"Services only: a Secret":               {services, Object{Kind: Secret}, Remove},
		"Services only: an Ingress":             {services, Object{Kind: Ingress}, Remove},
		"an idle peer of an old Peering":        {Grant{ServicesIfActive: true}.WithActive(false), Object{Kind: Traffic}, Remove},
		"an active peer of an old Peering":      {Grant{ServicesIfActive: true}.WithActive(true), Object{Kind: Traffic}, Sync},
		"a kind that is turned off": {Grant{Pods: true, None: map[string]bool{"service": true}},
			Object{Kind: Service, InUse: true}, Remove},
		"excluded: a pod":                         {excluded, Object{Kind: Pod, Wanted: true}, Remove},
		"excluded: the tenant namespace":          {excluded, Object{Kind: Namespace, Present: true}, Remove},
		"excluded: a running pod's Secret":        {excluded, Object{Kind: Secret, InUse: true}, Retain},
		"excluded: a running pod's token":         {excluded, Object{Kind: Token, InUse: true}, Sync},
		"excluded: a running pod's endpoints":     {excluded, Object{Kind: EndpointSlice, InUse: true}, Sync},
		"excluded: a PVC":                         {excluded, Object{Kind: PersistentVolumeClaim, Present: true}, Retain},
		"invalid: a pod":                          {invalid, Object{Kind: Pod, Wanted: true}, Retain},
		"invalid: a Secret":                       {invalid, Object{Kind: Secret, Present: true}, Retain},
		"invalid: a new Service":                  {invalid, Object{Kind: Service}, Retain},
		"invalid: existing endpoints":             {invalid, Object{Kind: EndpointSlice, Present: true}, Sync},
		"unknown labels: a new tenant namespace":  {uncertain, Object{Kind: Namespace}, Retain},
		"unknown labels: an old tenant namespace": {uncertain, Object{Kind: Namespace, Present: true}, Sync},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Decide(row.grant, row.object); got != row.want {
				t.Errorf("%s: %d, want %d", name, got, row.want)
			}
		})
	}
}

func TestInventory_FitsIntoAConfigMap(t *testing.T) {
	const namespaces = 20_000
	var in Inventory
	for i := range namespaces {
		in.Namespaces = append(in.Namespaces,
			NamespaceInventory{Namespace: fmt.Sprint("shop-", i), Objects: map[Kind]int{Pod: 1, Secret: 2}})
	}

	in.Namespaces[namespaces-1].Violations = []Violation{{Kind: Pod, Count: 1}}
	encoded, err := in.Encode()
	if err != nil {
		t.Fatal(err)
	}

	var out Inventory
	if err := json.Unmarshal(encoded, &out); err != nil {
		t.Fatal(err)
	}
	if len(encoded) > 1<<20 || out.Omitted == 0 || len(out.Namespaces)+out.Omitted != namespaces {
		t.Errorf("%d bytes, %d namespaces, %d omitted", len(encoded), len(out.Namespaces), out.Omitted)
	}
	if last := out.Namespaces[len(out.Namespaces)-1]; len(last.Violations) != 1 {
		t.Errorf("the violation is omitted; the last namespace is %s", last.Namespace)
	}
}
