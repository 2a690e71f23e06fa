package podnet

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"k8s.io/client-go/rest"
)

func TestListIPPools(t *testing.T) {
	const pools = `{"apiVersion": "crd.projectcalico.org/v1", "kind": "IPPoolList",
		"items": [{"spec": {"cidr": "10.233.64.0/18"}}, {"spec": {}}]}`
	for name, row := range map[string]struct {
		status     int
		body, want string
		fails      bool
	}{
		"Calico":        {http.StatusOK, pools, "[10.233.64.0/18]", false},
		"another CNI":   {http.StatusNotFound, "", "[]", false},
		"no permission": {http.StatusForbidden, "", "[]", false},
		"an outage":     {http.StatusInternalServerError, "", "[]", true},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(row.status)
				fmt.Fprint(w, row.body)
			}))
			defer server.Close()

			got, err := ListIPPools(t.Context(), &rest.Config{Host: server.URL})
			if fmt.Sprint(got) != row.want || (err != nil) != row.fails {
				t.Errorf("got %v and the error %v, want %s", got, err, row.want)
			}
		})
	}
}
