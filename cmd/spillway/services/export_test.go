package services

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"
)

// fakeExports returns the next revision on each Get, and then repeats the last.
type fakeExports struct {
	mcsclient.ServiceExportInterface
	next []*mcs.ServiceExport
}

func (r *fakeExports) Get(context.Context, string, metav1.GetOptions) (*mcs.ServiceExport, error) {
	export := r.next[0]
	if len(r.next) > 1 {
		r.next = r.next[1:]
	}
	return export, nil
}

func TestWaitForExport_IgnoresStaleStatus(t *testing.T) {
	revision := func(version string, ready metav1.ConditionStatus, message string) *mcs.ServiceExport {
		return &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{ResourceVersion: version}, Status: mcs.ServiceExportStatus{
			Conditions: []metav1.Condition{{Type: string(mcs.ServiceExportConditionReady), Status: ready, Message: message}},
		}}
	}

	synctest.Test(t, func(t *testing.T) {
		old := revision("1", metav1.ConditionTrue, "exported to cloud")
		opts := exportOptions{timeout: time.Minute}
		_, err := waitForExport(t.Context(),
			&fakeExports{next: []*mcs.ServiceExport{old, revision("2", metav1.ConditionFalse, "not exported to any peer")}}, opts, "1")
		if err == nil || !strings.Contains(err.Error(), "not exported to any peer") {
			t.Errorf("after the status changed: %v", err)
		}
		if _, err := waitForExport(t.Context(), &fakeExports{next: []*mcs.ServiceExport{old}}, opts, "1"); err != nil {
			t.Errorf("with an unchanged status: %v", err)
		}
	})
}
