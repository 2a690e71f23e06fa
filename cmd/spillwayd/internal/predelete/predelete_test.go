package predelete

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

type listResponse struct {
	items []v1alpha1.Peering
	err   error
}

// scriptedPeerings answers List with each response in turn, and repeats the last.
type scriptedPeerings struct {
	peeringclient.Peerings
	responses []listResponse
}

func (s *scriptedPeerings) List(context.Context, metav1.ListOptions) (*v1alpha1.PeeringList, error) {
	next := s.responses[0]
	if len(s.responses) > 1 {
		s.responses = s.responses[1:]
	}
	return &v1alpha1.PeeringList{Items: next.items}, next.err
}

func TestCheck(t *testing.T) {
	active := v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}}
	deleting := v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "edge", DeletionTimestamp: &metav1.Time{}}}
	list := func(items ...v1alpha1.Peering) listResponse { return listResponse{items: items} }
	down := listResponse{err: errors.New("connection refused")}
	for name, row := range map[string]struct {
		responses []listResponse
		want      string // empty: the release may be deleted
	}{
		"no Peering":               {[]listResponse{list()}, ""},
		"no CRD":                   {[]listResponse{{err: apierrors.NewNotFound(schema.GroupResource{}, "")}}, ""},
		"an active Peering":        {[]listResponse{list(active, deleting), list()}, "has Peerings: cloud, edge"},
		"a deletion that finishes": {[]listResponse{list(deleting), list()}, ""},
		"a deletion that is stuck": {[]listResponse{list(deleting)}, "has not finished after 1m0s"},
		"a short outage":           {[]listResponse{down, list()}, ""},
		"a long outage":            {[]listResponse{down}, "connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := Check(t.Context(), &scriptedPeerings{responses: row.responses}, time.Minute)
				if (err == nil) != (row.want == "") {
					t.Fatalf("error %v, want %q", err, row.want)
				}
				if err != nil && (!strings.Contains(err.Error(), row.want) || !strings.Contains(err.Error(), "spillway uninstall")) {
					t.Errorf("error %v, want %q and what to do", err, row.want)
				}
			})
		})
	}
}
