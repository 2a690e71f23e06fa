package explain

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

func TestReadPods_Jobs(t *testing.T) {
	responses := map[string]string{
		"/apis/batch/v1/namespaces/shop/cronjobs/report": `{"metadata": {"namespace": "shop", "uid": "report"}}`,
		"/apis/batch/v1/namespaces/shop/cronjobs/new":    `{"metadata": {"namespace": "shop", "uid": "new"}}`,
		"/apis/batch/v1/namespaces/shop/jobs/manual":     `{"metadata": {"uid": "3"}, "spec": {"selector": {"matchLabels": {"a": "b"}}}}`,
		"/apis/batch/v1/namespaces/shop/jobs": `{"items": [
			{"metadata": {"uid": "1", "ownerReferences": [{"uid": "report", "controller": true}]}},
			{"metadata": {"uid": "2", "ownerReferences": [{"uid": "report", "controller": true}]}},
			{"metadata": {"uid": "3"}}]}`,
		"/api/v1/namespaces/shop/pods": `{"items": [
			{"metadata": {"name": "report-1", "labels": {"batch.kubernetes.io/controller-uid": "1"}}},
			{"metadata": {"name": "report-2", "labels": {"batch.kubernetes.io/controller-uid": "2"}}},
			{"metadata": {"name": "manual", "labels": {"batch.kubernetes.io/controller-uid": "3"}, "ownerReferences": [{"uid": "3", "controller": true}]}}]}`,
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, responses[r.URL.Path])
	}))
	defer server.Close()

	c := &cluster.Cluster{Kube: kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})}
	for _, tc := range []struct {
		kind, name string
		want       []string
	}{{"cronjobs.batch", "report", []string{"report-1", "report-2"}}, {"cj", "new", nil}, {"job", "manual", []string{"manual"}}} {
		t.Run(tc.kind+" "+tc.name, func(t *testing.T) {
			pods, err := (&workloadReport{Kind: parseKind(tc.kind), Namespace: "shop", Name: tc.name}).readPods(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, pod := range pods {
				got = append(got, pod.Name)
			}

			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("pods of %s/%s (-want +got):\n%s", tc.kind, tc.name, diff)
			}
		})
	}
}
