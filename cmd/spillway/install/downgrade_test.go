package install

import (
	"os"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func TestCheckAccessSupported(t *testing.T) {
	data, err := os.ReadFile("../../../charts/spillway/files/crds/spillway.dev_peerings.yaml")
	if err != nil {
		t.Fatal(err)
	}

	current := string(data)
	older := strings.ReplaceAll(current, " revoked:\n", " other:\n")
	type fields = map[string]any
	consumer := fields{"clusterID": "id", "borrow": fields{}, "api": fields{"secretName": "peering-cloud"}}
	for name, row := range map[string]struct {
		spec              fields
		credential        string // status.credential.name
		given, received   string // the tokens in the two Secrets, in base64
		wantFromOlderCRDs string
	}{
		"a tenant with access": {spec: fields{"clusterID": "id", "share": fields{}}},
		"not joined":           {spec: fields{"share": fields{}}, wantFromOlderCRDs: "no cluster has joined cloud"},
		"revoked":              {spec: fields{"clusterID": "id", "share": fields{"revoked": true}}, wantFromOlderCRDs: "cloud is revoked"},
		"the first credential": {spec: consumer, credential: "renewal-token", given: "b2xk"},
		"a rotated credential": {spec: consumer, credential: "renewal-token-2", given: "b2xk", received: "bmV3",
			wantFromOlderCRDs: "patch secret peering-cloud"},
		"a rotated credential that was copied":     {spec: consumer, credential: "renewal-token-2", given: "bmV3", received: "bmV3"},
		"peered after the provider had rotated it": {spec: consumer, credential: "renewal-token-2", given: "bmV3"},
	} {
		t.Run(name, func(t *testing.T) {
			clusters := clustertest.New(t)
			clusters.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud",
				clustertest.Stored("", "cloud", nil, fields{"spec": row.spec, "status": fields{"credential": fields{"name": row.credential}}}))
			for secret, token := range map[string]string{"peering-cloud": row.given, "spillway-credential-cloud": row.received} {
				clusters.Home.Put("/api/v1/namespaces/spillway-system/secrets/"+secret,
					clustertest.Stored("spillway-system", secret, nil, fields{"data": fields{"token": token}}))
			}

			home := clusters.Open(t, "home")
			for _, manifest := range []string{current, ""} { // the second has no CRDs
				if err := checkAccessSupported(t.Context(), home, manifest, t.Logf); err != nil {
					t.Errorf("unexpected error: %v", err)
				}
			}

			err := checkAccessSupported(t.Context(), home, older, t.Logf)
			if (err == nil) != (row.wantFromOlderCRDs == "") || (err != nil && !strings.Contains(err.Error(), row.wantFromOlderCRDs)) {
				t.Errorf("got %v, want %q", err, row.wantFromOlderCRDs)
			}
		})
	}
}
