package informer

import (
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

// watchRetryDelay is how long client-go waits before it retries a watch request internally.
const watchRetryDelay = time.Second

// outageDetector forces a relist after a watch failed to start, because the API server may have been restored from a
// backup. A resumed watch would then see no events until the resource version catches up, and objects that the backup
// lacks would stay cached forever. The zero value is ready to use.
type outageDetector struct {
	failed atomic.Bool
	slow   atomic.Bool // the previous watch was slow to start and caused a relist
}

// startWatch starts a watch. After an outage it returns an Expired error instead, which makes the Reflector relist.
func (d *outageDetector) startWatch(o metav1.ListOptions,
	start func(metav1.ListOptions) (watch.Interface, error)) (watch.Interface, error) {
	if o.SendInitialEvents != nil || o.ResourceVersion == "" || o.ResourceVersion == "0" {
		requestMostRecent(&o) // this watch starts with a list
		return start(o)
	}
	if d.failed.Swap(false) {
		return nil, errRelist()
	}

	started := time.Now()
	w, err := start(o)
	if err != nil {
		d.failed.Store(true)
		return nil, err
	}

	// A slow start may hide an outage that client-go retried through. Two in a row mean that the API server is just
	// slow.
	if slow := time.Since(started) >= watchRetryDelay; !slow {
		d.slow.Store(false)
	} else if !d.slow.Swap(true) {
		w.Stop()
		return nil, errRelist()
	}
	return w, nil
}

func errRelist() error {
	return apierrors.NewResourceExpired("relist after an API server outage")
}

// requestMostRecent turns a "not older than" list into a "most recent" one. An API server that was restored from a
// backup would otherwise not respond until it reaches that resource version, which may take days.
func requestMostRecent(o *metav1.ListOptions) {
	if o.ResourceVersion != "" && o.ResourceVersion != "0" && o.ResourceVersionMatch != metav1.ResourceVersionMatchExact {
		o.ResourceVersion = ""
		if o.SendInitialEvents == nil {
			o.ResourceVersionMatch = ""
		}
	}
}
