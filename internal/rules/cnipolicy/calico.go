package cnipolicy

import "strings"

const (
	calicoPrefix    = "projectcalico.org/"
	calicoNameLabel = calicoPrefix + "name"
)

// calicoPolicy is Calico's NetworkPolicy or GlobalNetworkPolicy.
type calicoPolicy struct {
	Spec struct {
		Selector, NamespaceSelector, ServiceAccountSelector string
		PreDNAT, DoNotTrack                                 bool
	}
}

func (p *calicoPolicy) selector() selector {
	if p.Spec.PreDNAT || p.Spec.DoNotTrack {
		return constant(no) // such policies apply only to host endpoints
	}
	return allOf(
		parseCalico(p.Spec.Selector, calicoPodLabel),
		parseCalico(p.Spec.NamespaceSelector, calicoNamespaceLabel),
		parseCalico(p.Spec.ServiceAccountSelector, calicoServiceAccountLabel),
	)
}

// calicoPodLabel includes the labels that Calico adds to a pod, and those inherited from its namespace and ServiceAccount.
func calicoPodLabel(s *Subject, key string) (string, result) {
	if inherited, found := strings.CutPrefix(key, "pcns."); found {
		return calicoNamespaceLabel(s, inherited)
	}
	if inherited, found := strings.CutPrefix(key, "pcsa."); found {
		return calicoServiceAccountLabel(s, inherited)
	}

	switch {
	case key == calicoPrefix+"namespace":
		return s.namespace.Name, yes
	case key == calicoPrefix+"orchestrator":
		return "k8s", yes
	case key == calicoPrefix+"serviceaccount":
		return serviceAccountName(s, key)
	case strings.HasPrefix(key, calicoPrefix):
		return "", maybe
	}
	return podLabel(s, key)
}

func calicoNamespaceLabel(s *Subject, key string) (string, result) {
	if key == calicoNameLabel {
		return s.namespace.Name, yes
	}
	return namespaceLabel(s, key)
}

// calicoServiceAccountLabel knows only the name, because the labels of ServiceAccounts are not read.
func calicoServiceAccountLabel(s *Subject, key string) (string, result) {
	if key == calicoNameLabel {
		return serviceAccountName(s, key)
	}
	return "", maybe
}
